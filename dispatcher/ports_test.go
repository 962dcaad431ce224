package dispatcher_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// TestSilentPortsAreReported: only the valid silent ports of a task reach the leader.
func TestSilentPortsAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mine := task('a', strings.Repeat("n", warden.IDLength))
		mine.Status = &api.TaskStatus{State: api.TaskState_TASK_RUNNING, Ready: true}
		m := newManager(t, store.Wrap(mine))
		https := &api.HostPort{Protocol: api.Protocol_PROTOCOL_TCP, Port: 443}
		n := &node{watch: func(s *reporter) error {
			s.Send(&api.TaskReport{TaskId: mine.Id, Status: &api.TaskStatus{State: api.TaskState_TASK_RUNNING, Ready: true,
				Silent: []*api.HostPort{https, https, {Port: 80}, {Protocol: api.Protocol_PROTOCOL_UDP, Port: 1 << 16}}}})
			<-s.Context().Done()
			return nil
		}}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() { defer close(ended); m.serve(ctx, n) }() // ends with ctx
		defer func() { cancel(); <-ended }()

		time.Sleep(time.Minute)
		all := m.taken()
		if got := all[len(all)-1].GetReport().GetStatus().GetSilent(); len(got) != 1 || !https.In(got) {
			t.Errorf("the last report has the silent ports %v, want 443/tcp", got)
		}
	})
}
