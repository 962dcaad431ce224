package orchestrator_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store/storetest"
)

// step is what a node reports of a task, that long after the step before.
type step struct {
	after time.Duration
	to    api.TaskState
}

// life returns the steps of a task that a node gets, starts, and then sees end.
func life(end ...step) []step {
	return append([]step{{0, api.TaskState_TASK_ACCEPTED}, {time.Millisecond, api.TaskState_TASK_PREPARING}, {time.Millisecond, api.TaskState_TASK_STARTING}}, end...)
}

// play has nodes report the tasks of the service. The first task of a slot has the first of the lives, and so on in turns. What the nodes
// report at one time goes into one command, as with package dispatcher; each commit takes no time, so that no more than that shares a command.
func (r *rig) play(service string, lives ...[]step) {
	ctx, reports := r.t.Context(), make(chan *api.Operation, 1000)
	w := r.store.Watch(api.Kind_KIND_TASK)
	go func() {
		defer w.Close()
		known, runs := map[string]bool{}, map[uint64]int{}
		for err := error(nil); err == nil; _, err = w.Next(ctx) {
			for _, x := range r.store.View().TasksByService(service) {
				if x.NodeId == "" || known[x.Id] {
					continue
				}
				life := lives[runs[x.Slot]%len(lives)]
				known[x.Id] = true
				runs[x.Slot]++
				go func() {
					for _, s := range life {
						if !warden.Sleep(ctx, s.after) {
							return
						}
						reports <- storetest.Report(x, s.to)
					}
				}()
			}
		}
	}()
	go func() {
		for {
			select {
			case op := <-reports:
				time.Sleep(time.Microsecond)
				ops := []*api.Operation{op}
				for len(reports) > 0 {
					ops = append(ops, <-reports)
				}
				if _, err := r.store.Store.Propose(ctx, storetest.Command(ops...)); err != nil && ctx.Err() == nil {
					r.t.Error(err)
				}
			case <-ctx.Done():
				return
			}
		}
	}()
}

// A service whose tasks end again and again costs the log few entries in an hour: at most seven for each start, and the starts become rare.
// Three tasks that end together cost no more than one. docs/services.md has these bounds.
func TestCrashLoopsCostTheLogLittle(t *testing.T) {
	const ms, complete = time.Millisecond, api.TaskState_TASK_COMPLETE
	crashes, works := life(step{ms, running}, step{ms, failed}), life(step{ms, running}, step{warden.UpdateMonitor, complete})
	noImage := []step{{0, api.TaskState_TASK_ACCEPTED}, {ms, api.TaskState_TASK_PREPARING}, {ms, failed}}
	for _, c := range []struct {
		name  string
		delay time.Duration // 0: the default; 1: the smallest
		lives [][]step
		most  uint64
	}{
		{"crashes", 0, [][]step{crashes}, 300},
		{"crashes, smallest delay", 1, [][]step{crashes}, 300},
		{"exits with 0 at once", 1, [][]step{life(step{ms, running}, step{ms, complete})}, 300},
		{"its image does not exist", 1, [][]step{noImage}, 300},
		{"is never healthy", 1, [][]step{life(step{3 * ms, failed})}, 300},
		{"is healthy for a moment", 1, [][]step{life(step{3 * ms, running}, step{3 * ms, failed})}, 300},
		{"crashes after minutes", 1, [][]step{life(step{ms, running}, step{warden.RestartDelayMax + ms, failed})}, 300},
		{"does its work in 5 s", 1, [][]step{works}, 5500},
		{"does its work once in a while", 1, append([][]step{works}, slices.Repeat([][]step{crashes}, 30)...), 5500},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.node("a")
				r.node("b")
				web := r.service("web", 3, func(s *api.Service) { s.Spec.Task.RestartDelayNs = int64(c.delay) })
				before := r.store.View().Index()
				r.play(web, c.lives...)
				time.Sleep(time.Hour)
				synctest.Wait()
				if got := r.store.View().Index() - before; got > c.most || got < 100 { // fewer: it was given up
					t.Errorf("an hour took %d entries, want 100 to %d", got, c.most)
				}
			})
		})
	}
}
