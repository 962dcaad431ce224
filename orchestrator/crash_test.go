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

// step is a state that a node reports for a task, and the delay since the previous step.
type step struct {
	after time.Duration
	to    api.TaskState
}

// life returns the steps of a task that is accepted, prepared and started, followed by the steps in
// end.
func life(end ...step) []step {
	return append([]step{{0, api.TaskState_TASK_ACCEPTED}, {time.Millisecond, api.TaskState_TASK_PREPARING}, {time.Millisecond, api.TaskState_TASK_STARTING}}, end...)
}

// play simulates the nodes' reports for the tasks of the service. The successive tasks of a slot
// cycle through the given lives. Simultaneous reports go into one command, as in package
// dispatcher. Commits take no time, so reports from different times never share a command.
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

// A crash-looping service adds few entries to the log in an hour, because each start costs at most
// seven entries and the starts become rare. Three tasks that end together cost no more entries than
// one task. The manual states these bounds.
func TestCrashLoopsCostTheLogLittle(t *testing.T) {
	const ms, complete = time.Millisecond, api.TaskState_TASK_COMPLETE
	crashes, works := life(step{ms, running}, step{ms, failed}), life(step{ms, running}, step{warden.UpdateMonitor, complete})
	noImage := []step{{0, api.TaskState_TASK_ACCEPTED}, {ms, api.TaskState_TASK_PREPARING}, {ms, failed}}
	for _, c := range []struct {
		name  string
		delay time.Duration // 0 is the default delay, and 1 the smallest possible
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
				// Fewer than 100 entries would mean that the orchestrator stopped restarting the
				// tasks.
				if got := r.store.View().Index() - before; got > c.most || got < 100 {
					t.Errorf("an hour took %d entries, want 100 to %d", got, c.most)
				}
			})
		})
	}
}
