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
	"warden/store/storetest"
)

// A node's report on reloading is cut, and reaches the leader only when all managers know the
// field.
func TestReloadingIsBoundedAndWaitsForTheManagers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mine := task('a', strings.Repeat("n", warden.IDLength))
		mine.Status = &api.TaskStatus{State: api.TaskState_TASK_RUNNING}
		before := storetest.Cluster(warden.NewID())
		before.ApplyVersion = warden.ReloadVersion - 1
		m := newManager(t, store.Wrap(mine), store.Wrap(before))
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
		if got := m.taken(); len(got) != 1 || got[0].GetReport().GetStatus().GetReloading() != nil {
			t.Errorf("before version %d, there are %d reports, want one without the field", warden.ReloadVersion, len(got))
		}
		cluster := api.Clone(m.store.View().Cluster())
		cluster.ApplyVersion = warden.ReloadVersion
		storetest.Propose(t, m.store, store.Put(cluster, cluster.Meta.Version))
		time.Sleep(time.Minute)
		all := m.taken()
		if size := proto.Size(all[len(all)-1].GetReport().GetStatus().GetReloading()); size == 0 || size > 1<<10 {
			t.Errorf("the field has %d bytes in the last report, want 1 to 1024", size)
		}
	})
}
