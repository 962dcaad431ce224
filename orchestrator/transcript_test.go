package orchestrator_test

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/api"
)

var rewrite = flag.Bool("rewrite", false, "write testdata/updates.txt anew from what happens")

// The possible fates of the tasks of a new version.
const (
	good    = "works"
	crashes = "crashes"           // a second after each start
	second  = "crashes in slot 2" // only in that slot
	silent  = "never starts"
)

// TestUpdates plays updates of a service with three tasks, and compares each with its transcript in
// testdata/updates.txt. That file explains the notation.
func TestUpdates(t *testing.T) {
	const file = "testdata/updates.txt"
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	intro, rest, _ := strings.Cut(string(b), "\n== ")
	want := map[string]string{}
	for block := range strings.SplitSeq(rest, "\n== ") {
		name, lines, _ := strings.Cut(block, "\n")
		want[name] = strings.TrimRight(lines, "\n") + "\n"
	}
	out := intro
	for _, order := range []api.UpdateOrder{api.UpdateOrder_UPDATE_ORDER_STOP_FIRST, api.UpdateOrder_UPDATE_ORDER_START_FIRST} {
		for _, action := range []api.FailureAction{api.FailureAction_FAILURE_ACTION_PAUSE, api.FailureAction_FAILURE_ACTION_CONTINUE, api.FailureAction_FAILURE_ACTION_ROLLBACK} {
			for _, fate := range []string{good, crashes, second, silent} {
				for _, ratio := range []float64{0, 0.4} {
					if ratio > 0 && (fate != second || action == api.FailureAction_FAILURE_ACTION_CONTINUE) || fate == good && action != api.FailureAction_FAILURE_ACTION_PAUSE {
						continue
					}
					name := fmt.Sprintf("%s, %s, the new version %s", order.Word(), action.Word(), fate)
					if ratio > 0 {
						name += fmt.Sprintf(", %v may fail", ratio)
					}
					got := play(t, &api.UpdatePolicy{Parallelism: 1, Order: order, FailureAction: action, MaxFailureRatio: ratio}, fate)
					out += "\n== " + name + "\n" + got
					if got != want[name] && !*rewrite {
						t.Errorf("%s:\n%swant:\n%s", name, got, want[name])
					}
				}
			}
		}
	}
	if *rewrite {
		if err := os.WriteFile(file, []byte(out), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// play updates a service to a version with the given fate. It returns the transcript until half a
// minute after the update has ended or paused.
func play(t *testing.T, policy *api.UpdatePolicy, fate string) string {
	b := newBed(t)
	web := three(b, func(s *api.Service) { s.Spec.Update = policy })
	b.update(web)
	start, ended, last, out := b.now, b.now, "", ""
	for b.now.Sub(ended) < 30*time.Second {
		b.settle()
		now := b.look(web)
		if now != last {
			out += fmt.Sprintf("%5ds  %s\n", int(b.now.Sub(start).Seconds()), now)
			last = now
		}
		if b.status(web).State.Ongoing() {
			ended = b.now
		}
		if b.now.Sub(start) > time.Hour {
			t.Fatalf("the update does not end:\n%s", out)
		}
		b.act(web, fate)
		b.now = b.now.Add(time.Second)
		// Skip ahead while nothing happens before the update's deadline.
		if fate == silent && b.status(web).State == api.UpdateState_UPDATE_UPDATING && now == last && b.now.Sub(start) > 5*time.Second && b.now.Sub(start)%(10*time.Minute) > 5*time.Second {
			b.now = start.Add(b.now.Sub(start).Truncate(10*time.Minute) + 10*time.Minute)
			ended = b.now
		}
	}
	return out
}

// act simulates one second of the nodes' work on the service's tasks.
func (b *bed) act(service, fate string) {
	b.t.Helper()
	for _, x := range b.s.View().TasksByService(service) {
		isNew := len(x.Spec.Env) > 0
		bad := isNew && (fate == crashes || fate == second && x.Slot == 2)
		switch {
		case !x.Holds():
		case x.DesiredState == api.TaskState_TASK_SHUTDOWN:
			b.report(x, api.TaskState_TASK_SHUTDOWN)
		case x.Status.State < api.TaskState_TASK_RUNNING && !(isNew && fate == silent):
			b.report(x, api.TaskState_TASK_RUNNING)
		case bad && x.Status.State == api.TaskState_TASK_RUNNING && b.now.UnixNano()-x.RunningNs >= int64(time.Second):
			b.report(x, api.TaskState_TASK_FAILED)
		}
	}
}

// look formats the tasks of each slot and the state of the update as one line of a transcript.
func (b *bed) look(service string) string {
	slots := map[uint64]string{}
	tasks := b.s.View().TasksByService(service)
	slices.SortFunc(tasks, func(a, b *api.Task) int { return int(a.Meta.CreatedNs - b.Meta.CreatedNs) })
	for _, x := range tasks {
		mark := map[bool]string{false: "A", true: "B"}[len(x.Spec.Env) > 0]
		switch {
		case x.Status.State.Ended() && x.DesiredState == api.TaskState_TASK_SHUTDOWN:
			continue
		case x.DesiredState == api.TaskState_TASK_SHUTDOWN:
			mark = "-"
		case !x.Serves():
			mark = strings.ToLower(mark)
		}
		slots[x.Slot] += mark
	}
	st := b.status(service)
	line := fmt.Sprintf("%-3s %-3s %-3s %s", slots[1], slots[2], slots[3], st.State.Word())
	if st.Message != "" {
		line += ": " + st.Message
	}
	return line
}
