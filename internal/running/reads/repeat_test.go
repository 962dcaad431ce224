package reads

import (
	"testing"
	"time"
)

// isRepeated ends the pause after a signal, and reports whether the task wants the signal again.
func (f *folder) isRepeated() bool {
	f.w.mu.Lock()
	if !f.repeat.at.IsZero() {
		f.repeat.at = time.Now()
	}
	f.w.mu.Unlock()
	before := f.agains
	f.look()
	return f.agains > before && f.Unsure()
}

// reloaded returns a task whose program has loaded the SVID s1 and the CAs a and b after a signal.
func reloaded(t *testing.T) *folder {
	f := start(t)
	f.reads("combined.pem", "bundle.pem")
	f.Signalled(f.publish("s1", "ab"))
	f.reads("combined.pem", "bundle.pem")
	return f
}

func TestWhenASignalIsRepeated(t *testing.T) {
	for name, c := range map[string]struct {
		then func(*folder)
		want bool
	}{
		"the program has reloaded": {func(*folder) {}, false},
		"only a token is new":      {func(f *folder) { f.Signalled(f.publish("s1", "ab")) }, false},
		"a command has succeeded":  {func(f *folder) { f.Prompted(f.publish("s2", "b")) }, false},
		"a new SVID is unread":     {func(f *folder) { f.Signalled(f.publish("s2", "ab")) }, true},
		"a CA has left unnoticed":  {func(f *folder) { f.Signalled(f.publish("s1", "b")) }, true},
		"a running reload has found only the new SVID": {func(f *folder) {
			f.Signalled(f.publish("s2", "b"))
			f.reads("combined.pem")
		}, true},
		"the daemon has restarted before the signal": {func(f *folder) {
			f.restart()
			f.Signalled(f.publish("s1", "b"))
		}, true},
	} {
		f := reloaded(t)
		c.then(f)
		if got := f.isRepeated(); got != c.want {
			t.Errorf("%s: the signal is repeated: %t, want %t", name, got, c.want)
		}
	}
}

func TestAProgramThatHasNeverReloadedGetsNoRepeat(t *testing.T) {
	f := start(t)
	f.reads("combined.pem", "bundle.pem")
	f.Signalled(f.publish("s1", "ab"))
	if f.isRepeated() {
		t.Error("the signal is repeated")
	}
}

// TestRepeatsEnd has a program that reads its SVID at each signal, but not the new bundles.
func TestRepeatsEnd(t *testing.T) {
	f := reloaded(t)
	for _, cas := range []string{"b", "c"} {
		f.Signalled(f.publish("s1", cas))
		next, _ := f.Look(t.Context(), f, func(Report) {}, func() {})
		if next.IsZero() {
			t.Error("Look() plans no check of the signal")
		}
		repeats := 0
		for ; repeats <= repeatsMax && f.isRepeated(); repeats++ {
			f.Signalled(f.publish("s1", cas))
			f.reads("combined.pem")
		}
		if repeats != repeatsMax || f.Unsure() {
			t.Errorf("the CAs %s: %d repeats, and Unsure() = %t; want %d and false", cas, repeats, f.Unsure(), repeatsMax)
		}
	}
}
