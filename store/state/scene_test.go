package state

import (
	"fmt"
	"testing"
	"time"

	"warden"
	"warden/api"
)

// A scene tests one decision at a time. It is a small state that no rule has checked, so a test can
// change a single fact and ask the rule again.
type scene struct {
	t        *testing.T
	cluster  *api.Cluster
	zone     *api.Zone          // team
	node     *api.Node          // a worker in the zone
	service  *api.Service       // db
	task     *api.Task          // of the service, running on the node
	secret   *api.Secret        // of the zone
	value    *api.SecretVersion // the current version of the secret
	operator *api.Operator      // a maintainer of the zone
	others   []Record
	cmd      *api.Command // by the leader
}

const (
	sceneNow = int64(1000 * time.Hour) // the time of the command
	accepted = warden.Code("")
)

// A variant changes the scene, and names the result that the decision must then have. A nil change
// leaves the scene as it is.
type variant struct {
	name   string
	want   any
	change func()
}

// try builds the scene anew for each variant. It calls setUp, the variant's change, and decide.
func (s *scene) try(call string, setUp func(), decide func() any, variants []variant) {
	s.t.Helper()
	for _, v := range variants {
		s.reset()
		for _, step := range []func(){setUp, v.change} {
			if step != nil {
				step()
			}
		}
		if got := decide(); fmt.Sprint(got) != fmt.Sprint(v.want) {
			s.t.Errorf("%s(%s) = %q, want %q", call, v.name, fmt.Sprint(got), fmt.Sprint(v.want))
		}
	}
}

func (s *scene) reset() {
	spec := &api.TaskSpec{Image: "host", Command: []string{"sleep"}, Zone: "team", Restart: api.RestartCondition_RESTART_NONE}
	*s = scene{
		t:       s.t,
		cluster: &api.Cluster{Id: "cluster", ApplyVersion: warden.ApplyVersion},
		zone:    &api.Zone{Id: "zone", Name: "team"},
		node: &api.Node{Id: "node", Hostname: "w1", Zone: "team", Role: api.Role_ROLE_WORKER, DesiredRole: api.Role_ROLE_WORKER,
			Description: &api.NodeDescription{Hostname: "w1"}},
		service: &api.Service{Id: "service", Meta: createdAt(10), Spec: &api.ServiceSpec{Name: "db", Replicas: 1, Task: spec}},
		task: &api.Task{Id: "task", ServiceId: "service", ServiceName: "db", Slot: 1, NodeId: "node", Spec: spec,
			DesiredState: api.TaskState_TASK_RUNNING, Status: &api.TaskStatus{State: api.TaskState_TASK_RUNNING}},
		secret: &api.Secret{Id: "secret", Name: "password", Zones: []string{"team"}, CurrentVersion: 1},
		value:  &api.SecretVersion{Id: SecretVersionID("secret", 1), Meta: createdAt(20), SecretId: "secret", Version: 1},
		operator: &api.Operator{Id: "alice", Name: "alice", Grants: []*api.Grant{{Role: "maintainer", Zones: []string{"team"}}},
			Keys: []*api.OperatorKey{{Id: "key", ExpiresNs: 2 * sceneNow}}},
		cmd: &api.Command{Actor: &api.Actor{Kind: "system"}},
	}
}

// begin stores the scene's records, and returns the transaction of its command.
func (s *scene) begin() *tx {
	s.t.Helper()
	state := New()
	to := newRestorer(state)
	all := []Record{s.cluster, s.zone, s.node, s.service, s.task, s.secret, s.value, s.operator}
	for _, r := range append(all, s.others...) {
		if !r.ProtoReflect().IsValid() {
			continue // The variant has set the record to nil.
		}
		if err := to.object(Wrap(r)); err != nil {
			s.t.Fatal(err)
		}
	}
	state.db = to.txn.commit()
	return newTx(state, state.db.edit(), 2, sceneNow, s.cmd)
}

func (s *scene) add(records ...Record) { s.others = append(s.others, records...) }

// byOperator makes the operator the actor of the command.
func (s *scene) byOperator() { s.cmd.Actor = &api.Actor{Kind: "operator", Id: "alice", KeyId: "key"} }

// before returns a change that puts the cluster at the last apply version before the given one.
func (s *scene) before(version uint32) func() {
	return func() { s.cluster.ApplyVersion = version - 1 }
}

// protect makes the zone protect the service.
func (s *scene) protect() {
	s.zone.TaskPolicy = &api.TaskPolicy{ProtectedServices: []*api.ProtectedService{{Name: "db"}}}
}

// useSecret lets the service and its task use the current version of the secret.
func (s *scene) useSecret() {
	s.service.Spec.Task.Secrets = []*api.SecretReference{{SecretId: "secret", SecretName: "password", Target: "password", Mode: 0o400}}
}

// makeSecret turns the service into the job that makes the secret.
func (s *scene) makeSecret() {
	s.service.Spec.Task.Makes = &api.Making{Secrets: []string{"password"}, Seed: "seed"}
	s.service.Rounds = &api.Rounds{}
}

// otherService adds a copy of the service with another ID and name.
func (s *scene) otherService(name string) *api.Service {
	other := api.Clone(s.service)
	other.Id, other.Spec.Name = name, name
	s.add(other)
	return other
}

func createdAt(ns int64) *api.Meta { return &api.Meta{Version: 1, CreatedNs: ns} }

func viewOf(x *tx) *View { return x.s.View() }
