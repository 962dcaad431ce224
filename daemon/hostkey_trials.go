package daemon

import (
	"cmp"
	"time"

	"warden"
	"warden/autolock"
	"warden/autolock/program"
)

// trialEvery is how often a hostKeyLoop has the program unwrap the host key, so that a broken
// program shows before a restart needs it. Tests shorten it.
var trialEvery = 10 * time.Minute

// trialTicksMax is the longest pause between two trials, in units of trialEvery.
const trialTicksMax = 16

// trials schedules the trials of a host key that has worked. Each consecutive failure doubles the
// pause. Nobody watches a trial, and quick retries could lock a token whose PIN has changed before
// an operator sees the first failure.
//
// A failed trial replaces no key. The cause may pass, and a key that is wrapped under today's
// conditions, such as the values of PCRs, may fail at the next boot.
type trials struct {
	key     *autolock.HostKey
	ticks   int   // ticks since the last trial
	pause   int   // ticks between the last trial and the next one
	failure error // of the last trial, with a hint
}

// tick notes that trialEvery has passed.
func (t *trials) tick() { t.ticks++ }

// run has w unwrap the key if a trial is due, and reports whether it did. Another key than in the
// previous call starts the schedule anew.
func (t *trials) run(key *autolock.HostKey, w autolock.Wrapper) (ran bool) {
	if key != t.key {
		*t = trials{key: key, pause: 1}
	}
	if key == nil || t.ticks < t.pause {
		return false
	}
	err := key.Check(w)
	if t.failure != nil && err != nil {
		t.pause = min(2*t.pause, trialTicksMax)
	} else {
		t.pause = 1
	}
	t.ticks = 0
	t.failure = warden.Hint(err, cmp.Or(warden.HintOf(err), "remove the cause")+". The manager tries again within "+
		warden.FormatSpan(time.Duration(t.pause)*trialEvery)+". If you have given the program another key, run `wardenctl swarm rotate-dek`")
	if program.Final(err) {
		t.failure = withRemedy(err)
	}
	return true
}

// try runs a trial of the proven host key if one is due. It returns the failure of the last trial.
func (h *hostKeyLoop) try() error {
	switch {
	case !h.trials.run(h.proven, h.program) || h.ctx.Err() != nil:
	case h.trials.failure == nil:
		h.health.noteSuccess()
	default:
		h.logger.Warn("the unlock program failed a trial", "error", h.trials.failure, "hint", warden.HintOf(h.trials.failure))
	}
	return h.trials.failure
}
