package dispatcher_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store"
)

func TestReloadingIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mine := task('a', strings.Repeat("n", warden.IDLength))
		mine.Status = &api.TaskStatus{State: api.TaskState_TASK_RUNNING}
		m := newManager(t, store.Wrap(mine))
		long := strings.Repeat("x", 10_000)
		n := &node{watch: func(s *reporter) error {
			s.Send(&api.TaskReport{TaskId: mine.Id, Status: &api.TaskStatus{State: api.TaskState_TASK_RUNNING,
				Reloading: &api.Reloading{ReadIssuer: []byte(long), CommandFailure: long, CommandOutput: long, Unwatched: long}}})
			<-s.Context().Done()
			return nil
		}}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan struct{})
		go func() { defer close(ended); m.serve(ctx, n) }() // ends with ctx
		defer func() { cancel(); <-ended }()

		time.Sleep(time.Minute)
		all := m.taken()
		if size := proto.Size(all[len(all)-1].GetReport().GetStatus().GetReloading()); size == 0 || size > 1<<10 {
			t.Errorf("the field has %d bytes in the last report, want 1 to 1024", size)
		}
	})
}
