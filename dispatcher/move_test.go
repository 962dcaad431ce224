package dispatcher_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A node changes its zone once its last task has ended and it has confirmed the wipe, unless the
// move was cancelled meanwhile.
func TestMove(t *testing.T) {
	const wiping = 5 * time.Second
	slow := func(int) error { time.Sleep(wiping); return nil }
	for _, c := range []struct {
		name string
		// nil: the node is of an older version, which does not know the call
		wipe func(asked int) error
		back bool            // the move is taken back while the node is being wiped
		want []time.Duration // when the node moves, from the end of its task on
	}{
		{"wiped at once", func(int) error { return nil }, false, []time.Duration{0}},
		{"wiped after a while", slow, false, []time.Duration{wiping}},
		{"of an older version", nil, false, nil},
		{"failed at first", func(asked int) error {
			if asked == 1 {
				return errors.New("busy")
			}
			return nil
		}, false, []time.Duration{500 * time.Millisecond}},
		{"taken back", slow, true, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				last := task('a', strings.Repeat("n", warden.IDLength))
				m, n, asked := newManager(t, store.Wrap(last), store.Wrap(storetest.Zone("pci"))), &node{}, 0
				if c.wipe != nil {
					n.wipe = func(context.Context) error { asked++; return c.wipe(asked) }
				}
				move := func(zone string) {
					next := api.Clone(m.store.View().Node(m.nodeID))
					next.NextZone = zone
					storetest.Propose(t, m.store, store.Put(next, next.Meta.Version))
				}
				move("pci")
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				done := make(chan struct{})
				go func() { defer close(done); m.serve(ctx, n) }()
				time.Sleep(10 * time.Second)
				if asked > 0 || len(m.moved) > 0 {
					t.Errorf("asked %d times to wipe itself, and moved at %v, with a task", asked, m.moved)
				}
				ended := time.Now()
				storetest.Propose(t, m.store, storetest.Report(last, api.TaskState_TASK_SHUTDOWN))
				if c.back {
					time.Sleep(wiping / 2)
					move("")
				}
				<-done
				var moved []time.Duration
				for _, at := range m.moved {
					moved = append(moved, at.Sub(ended))
				}
				if !slices.Equal(moved, c.want) {
					t.Errorf("moved %v after the end of its last task, want %v", moved, c.want)
				}
			})
		})
	}
}
