package quota

import (
	"testing"

	"warden/api"
)

// reserving returns a service whose tasks each reserve the given processor time and memory.
func reserving(replicas uint64, cpus, memory int64) *api.Service {
	task := &api.TaskSpec{Zone: "team", Resources: &api.Resources{ReserveNanoCpus: cpus, ReserveMemoryBytes: memory}}
	return &api.Service{Spec: &api.ServiceSpec{Name: "web", Replicas: replicas, Task: task}}
}

func TestWhichUpdatesLeaveAPeak(t *testing.T) {
	for _, tt := range []struct {
		name      string
		old, next *api.Service
		rounds    *api.Rounds
		want      bool
	}{
		{"less memory", reserving(1, 0, 2), reserving(1, 0, 1), nil, true},
		{"more memory", reserving(1, 0, 2), reserving(1, 0, 3), nil, false},
		{"no reservation", reserving(1, 0, 0), reserving(1, 0, 0), nil, false},
		{"less memory during a round", reserving(1, 0, 2), reserving(1, 0, 1), &api.Rounds{Open: 1}, true},
		{"less memory between rounds", reserving(1, 0, 2), reserving(1, 0, 1), &api.Rounds{}, false},
	} {
		tt.next.SpecVersion, tt.next.Rounds = 1, tt.rounds
		if got := Peak(tt.old, tt.next); (got != nil) != tt.want {
			t.Errorf("Peak(%s) = %v, want a peak: %t", tt.name, got, tt.want)
		}
	}
}

// The new spec asks for less in all, but a rollback would give each new replica the old
// reservation.
func TestMoreReplicasGetNoReserve(t *testing.T) {
	old, next := reserving(1, 4, 0), reserving(2, 1, 0)
	next.Previous = &api.PreviousSpec{Spec: old.Spec}
	next.UpdateStatus = &api.UpdateStatus{State: api.UpdateState_UPDATE_UPDATING}
	if got := (Command{}).roomOfService(old, next, Rise{Zone: "team", resource: CPUs}); got != upToLimit {
		t.Errorf("roomOfService(more replicas that ask for less) = %d, want %d", got, upToLimit)
	}
}
