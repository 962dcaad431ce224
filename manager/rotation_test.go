package manager

import (
	"testing"
	"time"

	"warden"
	"warden/api"
)

// A root rotation waits until its deadline, or beyond it with ON_DEADLINE_WAIT. A node that may
// still come gets rotationGrace more, counted from the deadline or from a new leader's start.
func TestRotationWaits(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		name          string
		on            api.OnDeadline
		overdue, led  time.Duration
		mayCome, want bool
	}{
		{"before the deadline", api.OnDeadline_ON_DEADLINE_EXPEL, -time.Second, time.Hour, false, true},
		{"for a node that is down", api.OnDeadline_ON_DEADLINE_RE_ENROL, 0, time.Hour, false, false},
		{"as it was told to", api.OnDeadline_ON_DEADLINE_WAIT, time.Hour, time.Hour, false, true},
		{"for a slow node", api.OnDeadline_ON_DEADLINE_EXPEL, time.Second, time.Hour, true, true},
		{"for a node that never renews", api.OnDeadline_ON_DEADLINE_EXPEL, rotationGrace, time.Hour, true, false},
		{"after the cluster was off", api.OnDeadline_ON_DEADLINE_EXPEL, time.Hour, time.Second, true, true},
	} {
		rotation := &api.RootRotation{OnDeadline: c.on, DeadlineNs: now.Add(-c.overdue).UnixNano()}
		if got := waits(rotation, c.mayCome, &overtime{now.Add(-c.led)}, now); got != c.want {
			t.Errorf("waits(%s) = %t, want %t", c.name, got, c.want)
		}
	}
}

// A leader that has missed the deadline itself hands leadership over, so that the next leader can
// expel it.
func TestLateLeaderHandsOver(t *testing.T) {
	c := newCluster(t)
	m := c.first.m
	operator := m.control.As(&api.Actor{Kind: "uid", Name: "0", Via: c.first.id})
	second := c.join(api.Role_ROLE_MANAGER, "second")
	await(t, "a rotation has begun", func() bool {
		_, err := operator.RotateCA(t.Context(), &api.RotateCARequest{Place: api.RootPlace_ROOT_PLACE_STATE, OnDeadline: api.OnDeadline_ON_DEADLINE_EXPEL})
		return err == nil && m.store.View().Cluster().GetRootRotation().UnderWay()
	})
	await(t, "the late leader hands leadership over", func() bool {
		c.leads(c.first, second)
		err := m.expel(t.Context(), m.store.View().Cluster().GetRootRotation(), []*api.Node{c.record(c.first)})
		return warden.CodeOf(err) == warden.CodeNotLeader && !m.store.IsLeader()
	})
}
