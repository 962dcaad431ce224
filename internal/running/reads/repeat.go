package reads

import (
	"bytes"
	"slices"
	"time"

	"warden/internal/chans"
)

// This file notices a signal that a program has missed. HAProxy, for example, ignores its signal
// while it reloads, and the steps of a rotation can follow each other within seconds. If the last
// step is missed, the program keeps trusting a CA that has left the bundle.

// repeatsMax limits the repeats of the signal for one SVID and bundle. The first repeat comes after
// promptGrace, and each further pause is twice as long.
const repeatsMax = 4

// repeat records when to check for a missed signal, and how often the signal was sent again.
type repeat struct {
	content [kinds][]byte // what the signal is about
	at      time.Time     // zero if no check is planned
	count   int
	isOwed  bool // the caller has yet to publish the files again
}

// Signalled calls Prompted, and plans a check that the program has read v. A program can miss a
// signal, and does not confirm it.
func (t *Task) Signalled(v *Version) {
	t.Prompted(v)
	t.w.mu.Lock()
	defer t.w.mu.Unlock()
	if v == nil || v != t.offered {
		return
	}
	if !slices.EqualFunc(t.repeat.content[:], v.content[:], bytes.Equal) {
		t.repeat = repeat{content: v.content}
	}
	if t.repeat.count < repeatsMax {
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
	isMissed = !t.blind && (t.hasMissed(svid) || t.hasMissed(bundle))
	if isMissed {
		t.repeat.count++
		t.repeat.isOwed = true
	}
	return isMissed, time.Time{}
}

// hasMissed reports whether the task last read other content than that of the offered version.
// Unlike lacks, it also counts a bundle with a CA too many. A program that has never reloaded this
// kind of file may ignore every signal, so it does not count.
func (t *Task) hasMissed(k kind) bool {
	r := t.Read[k]
	isOutdated := r.number < t.offered.number && !bytes.Equal(r.Content, t.offered.content[k])
	return r.Reloaded && isOutdated
}
