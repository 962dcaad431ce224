package ledger

import (
	"warden"
	"warden/api"
	"warden/guard"
)

// Receiver collects what one manager sends, until the parts make a whole charter. Safe for
// concurrent use.
type Receiver struct {
	l *Ledger
	// The fields below are guarded by Ledger.changing.
	base    *guard.Charter // the charter that was in force when pending began
	pending *guard.Charter
	entries []*api.SignedEntry // lead from base to pending
}

// Receiver returns a receiver for one session.
func (l *Ledger) Receiver() *Receiver { return &Receiver{l: l} }

// Take adds a part, and puts the result in force if the result is a whole charter. After an error,
// the receiver forgets the parts that are not in force. Errors: those of guard.Charter.Append.
func (r *Receiver) Take(part *api.CharterPart) (*api.CharterProgress, error) {
	l := r.l
	l.changing.Lock()
	defer l.changing.Unlock()
	l.mu.Lock()
	current, pin, also, damaged := l.charter, l.pin, l.also, l.damage != nil
	l.mu.Unlock()
	if damaged {
		return nil, l.Trouble()
	}
	if r.base != current {
		r.base, r.pending, r.entries = current, current.Clone(), nil
	}
	if err := r.pending.Take(part); err != nil {
		r.base = nil
		// Anybody can sign a chain that lacks the pin. An unknown line in such a chain therefore
		// does not show that this build is too old.
		if warden.CodeOf(err) == warden.CodeUnsupported && r.pending.Contains(pin) {
			l.mu.Lock()
			l.tooOld = err
			l.mu.Unlock()
		}
		return nil, err
	}
	r.entries = append(r.entries, part.GetEntries()...)
	progress := r.pending.Progress()
	if len(r.entries) == 0 {
		return progress, nil
	}
	whole := len(progress.MissingSpecs) == 0 && r.pending.Contains(pin) && containsAll(r.pending, also)
	if !whole {
		return progress, nil
	}
	r.base = nil // The next part must not change the charter that comes into force.
	if err := l.store(current, r.pending, r.entries); err != nil {
		return nil, warden.Wrap("storing the charter", err)
	}
	l.mu.Lock()
	l.charter, l.tooOld, r.entries = r.pending, nil, nil
	l.mu.Unlock()
	l.notify()
	return progress, nil
}
