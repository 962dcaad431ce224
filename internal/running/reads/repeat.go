package reads

import (
	"time"

	"warden/internal/chans"
)

// This file notices a signal that a program has missed. HAProxy, for example, ignores its signal
// while it reloads, and the steps of a rotation can follow each other within seconds. If the last
// step is missed, the program keeps trusting a CA that has left the bundle.

// repeatsMax limits how often a signal is repeated until the task reads again. The first repeat
// comes after promptGrace, and each further pause is twice as long.
const repeatsMax = 4

// repeat is the state of the repeats of a signal.
type repeat struct {
	at     time.Time // when to check whether the task has read the offered version, or zero
	count  int       // the repeats since the task's last read
	isOwed bool      // the caller has yet to publish the files again
}

// Signalled is like Prompted for a signal, which has no answer and can get lost.
func (t *Task) Signalled(v *Version) {
	t.Prompted(v)
	t.w.mu.Lock()
	defer t.w.mu.Unlock()
	if v != nil && v == t.offered && t.repeat.count < repeatsMax {
		t.repeat.at = time.Now().Add(promptGrace << t.repeat.count)
		chans.Notify(t.news)
	}
}

// checkSignal reports whether the signal must be repeated now. next is the time of the next check,
// or the zero time.
func (t *Task) checkSignal(now time.Time) (isMissed bool, next time.Time) {
	t.w.mu.Lock()
	defer t.w.mu.Unlock()
	if t.repeat.at.IsZero() || now.Before(t.repeat.at) {
		return false, t.repeat.at
	}
	t.repeat.at = time.Time{}
	lastRead := max(t.Read[svid].number, t.Read[bundle].number)
	// A program that has read only its first files may never act on the signal.
	hasReloaded := lastRead > 1
	if t.blind || !hasReloaded || lastRead >= t.offered.number {
		return false, time.Time{}
	}
	t.repeat.count++
	t.repeat.isOwed = true
	return true, time.Time{}
}
