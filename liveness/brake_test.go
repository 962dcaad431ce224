package liveness

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"warden/api"
)

// fleet runs a brake second by second. A worker's name begins with the letter of its zone.
type fleet struct {
	brake
	now, released time.Time
	names         []string
	heard         map[string]time.Time
	cut           map[string]bool
	before        map[string]time.Time // when a worker fell silent under an earlier leader
}

func newFleet(names string) *fleet {
	f := &fleet{now: time.Unix(1e9, 0), names: strings.Fields(names), heard: map[string]time.Time{}, cut: map[string]bool{}}
	f.run(time.Second)
	return f
}

func (f *fleet) set(names string, cut bool) {
	for name := range strings.FieldsSeq(names) {
		f.cut[name] = cut
	}
}

func (f *fleet) run(d time.Duration) {
	for range d / time.Second {
		f.now = f.now.Add(time.Second)
		var workers []worker
		for _, name := range f.names {
			if !f.cut[name] {
				f.heard[name] = f.now
			}
			age := f.now.Sub(f.heard[name])
			workers = append(workers, worker{id: name, zone: name[:1], heard: f.heard[name], silent: age > 7500*time.Millisecond, down: age >= 12*time.Second})
		}
		f.judge(workers, func(w worker) catch {
			if at, known := f.before[w.id]; known {
				return catch{since: at, hasTasks: true}
			}
			return catch{since: w.heard, hasTasks: true}
		}, f.released, f.now)
	}
}

// down lists the workers that are down and have the verdict.
func (f *fleet) down(verdict api.Absence) string {
	var names []string
	for _, name := range f.names {
		if f.now.Sub(f.heard[name]) >= 12*time.Second && f.absence(name) == verdict {
			names = append(names, name)
		}
	}
	return strings.Join(names, " ")
}

func (f *fleet) wantReplaced(t interface {
	Helper()
	Fatalf(string, ...any)
}, after time.Duration, want string) {
	t.Helper()
	f.run(after)
	if got := f.down(api.Absence_ABSENCE_UNSPECIFIED); got != want {
		t.Fatalf("%s later, the brake lets %q be replaced, want %q", after, got, want)
	}
}

func TestWhomTheBrakeCatches(t *testing.T) {
	for _, c := range []struct{ workers, cut, replaced string }{
		{"a1", "a1", "a1"},
		{"a1 a2", "a1", "a1"},
		{"a1 a2", "a1 a2", ""},
		{"a1 a2 a3", "a1 a2", ""},
		{"a1 a2 a3 a4", "a1 a2", "a1 a2"},
		{"a1 a2 b1 b2 b3", "a1 a2 b1", "b1"},
		{"a1 b1", "a1", "a1"},
		{"a1 b1", "a1 b1", ""},
	} {
		t.Run(c.cut+" of "+c.workers, func(t *testing.T) {
			f := newFleet(c.workers)
			f.set(c.cut, true)
			f.wantReplaced(t, 12*time.Second, c.replaced)
		})
	}
}

func TestWorkersThatDiedLongAgoDoNotBrake(t *testing.T) {
	f := newFleet("a1 a2 a3")
	f.set("a1", true)
	f.run(time.Hour)
	f.set("a2", true)
	f.wantReplaced(t, 12*time.Second, "a1 a2")
}

func TestLateWorkerDoesNotHoldUpADeadOne(t *testing.T) {
	f := newFleet("a1 a2 a3")
	f.set("a1", true)
	f.wantReplaced(t, 12*time.Second, "a1")
	f.set("a2", true)
	f.wantReplaced(t, 20*time.Second, "a1")
	f.set("a2", false)
	f.wantReplaced(t, time.Second, "a1")
}

func TestBrakeLetsWorkersGoInSteps(t *testing.T) {
	f := newFleet("a1 a2 a3 a4 a5")
	f.set("a1 a2 a3", true)
	f.wantReplaced(t, brakeTime-time.Second, "")
	f.wantReplaced(t, time.Second, "a1")
	f.wantReplaced(t, brakeStep-time.Second, "a1")
	f.wantReplaced(t, time.Second, "a1 a2")
	f.wantReplaced(t, brakeStep, "a1 a2 a3")
}

func TestDeadWorkerIsReplacedOnceTheOthersAreBack(t *testing.T) {
	f := newFleet("a1 a2 a3")
	f.set("a1 a2 a3", true)
	f.wantReplaced(t, time.Hour, "")
	f.set("a1 a2", false)
	f.wantReplaced(t, returnTime, "")
	if got := f.down(api.Absence_ABSENCE_AWAITED); got != "a3" {
		t.Errorf("awaited: %q, want a3", got)
	}
	f.wantReplaced(t, time.Second, "a3")
}

func TestReleaseCoversOnlyThoseWhoAreSilentThen(t *testing.T) {
	f := newFleet("a1 a2 b1 b2")
	f.set("a1 a2", true)
	f.wantReplaced(t, 2*time.Minute, "")
	f.released = f.now
	f.wantReplaced(t, time.Second, "a1 a2")
	f.set("b1 b2", true)
	f.wantReplaced(t, time.Hour, "a1 a2")
}

func TestElectionRestartsNeitherTheTimeNorTheBrake(t *testing.T) {
	for name, c := range map[string]struct {
		ago      time.Duration
		released bool
		replaced string
	}{"young": {time.Minute, false, ""}, "old": {brakeTime, false, "a1"}, "released": {time.Minute, true, "a1 a2"}} {
		t.Run(name, func(t *testing.T) {
			f := newFleet("a1 a2 a3")
			f.before = map[string]time.Time{"a1": f.now.Add(-c.ago), "a2": f.now.Add(-c.ago)}
			if c.released {
				f.released = f.now.Add(-time.Second)
			}
			f.set("a1 a2", true)
			f.wantReplaced(t, 12*time.Second, c.replaced)
		})
	}
}

// If all workers are cut off, the brake never lets one be replaced. The length of the cut does not
// matter, nor does the order in which the workers fall silent and return.
func TestCutOfAllWorkersReplacesNone(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var names []string
		from, to := map[string]int{}, map[string]int{}
		length := rapid.SampledFrom([]int{9, 10, 11, 12, 15, 70, 400}).Draw(t, "seconds")
		for i := range rapid.IntRange(2, 8).Draw(t, "workers") {
			name := fmt.Sprint(rapid.SampledFrom([]string{"a", "b", "c"}).Draw(t, "zone"), i)
			names = append(names, name)
			from[name] = -rapid.IntRange(0, 3).Draw(t, "age of the last answer")
			to[name] = length + rapid.IntRange(0, 20).Draw(t, "time to dial")
		}
		f := newFleet(strings.Join(names, " "))
		for second := -3; second < length+60; second++ {
			for _, name := range names {
				f.cut[name] = from[name] <= second && second < to[name]
			}
			f.wantReplaced(t, time.Second, "")
		}
	})
}
