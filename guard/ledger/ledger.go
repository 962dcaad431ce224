// Package ledger keeps the charter of a guarded node. The daemon stores the pin and the zone keys,
// and the ledger stores the chain and the specs.
//
// Invariants:
//   - The node acts only on a whole charter: the chain contains the node's pin, and each listed
//     order has its spec. Anything less counts as held back, and the older charter stays in force.
//     Otherwise a manager could withhold one spec, and the node would pass that service's name to
//     an outside resolver.
//   - A charter is on disk before the node acts on it.
//   - No manager can shorten the chain or move the node to another branch.
package ledger

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"warden"
	"warden/api"
	"warden/guard"
)

// Ledger is the charter of one node. Safe for concurrent use.
type Ledger struct {
	dir string
	// changing is held across each change and the calls of the watchers. It guards the next two
	// fields, and is locked before mu.
	changing sync.Mutex
	segments int // the number of files of the chain
	watchers map[*func()]bool

	mu      sync.Mutex // guards the fields below
	pin     guard.Hash
	also    []guard.Hash // the further pins that a whole charter has; see Expect
	keys    *guard.Keys
	charter *guard.Charter
	damage  error // why the stored chain cannot be read
	tooOld  error // why this build cannot follow the chain
	refusal string
	refused int64
}

// Open reads the charter in dir. If the files are damaged, the node has no charter and takes none
// until Repin is called, because a manager could otherwise bring back removed orders.
func Open(dir string, pin guard.Hash, keys *guard.Keys) *Ledger {
	l := &Ledger{dir: dir, keys: keys, watchers: map[*func()]bool{}}
	l.load(pin)
	return l
}

// load makes the stored charter the current one, provided that its chain contains the pin.
func (l *Ledger) load(pin guard.Hash) {
	zone := l.Keys().Zone()
	c, err := l.replay(zone)
	if err != nil || !c.Contains(pin) {
		c = guard.New(zone)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pin, l.also, l.charter, l.damage, l.tooOld = pin, nil, c, err, nil
}

// Expect makes the node wait for a chain that contains these pins as well as the node's own pin and
// its stored entries. The pins can only take the node further along its chain. Repin ends the wait.
func (l *Ledger) Expect(pins ...guard.Hash) {
	l.changing.Lock()
	defer l.changing.Unlock()
	l.mu.Lock()
	if c := l.charter; !containsAll(c, pins) {
		if c.Length() > 0 {
			l.also = append(l.also, c.Pin())
		}
		l.also, l.charter = append(l.also, pins...), guard.New(c.Zone())
	}
	l.mu.Unlock()
	l.notify()
}

func containsAll(c *guard.Charter, pins []guard.Hash) bool {
	return !slices.ContainsFunc(pins, func(pin guard.Hash) bool { return !c.Contains(pin) })
}

// Charter returns the charter in force, which the caller must not change. The charter is empty
// until the node has a whole one.
func (l *Ledger) Charter() *guard.Charter {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.charter
}

// Keys returns the node's zone keys.
func (l *Ledger) Keys() *guard.Keys {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.keys
}

// SetKeys replaces the node's zone keys by other keys of the same zone.
func (l *Ledger) SetKeys(keys *guard.Keys) {
	l.changing.Lock()
	defer l.changing.Unlock()
	l.mu.Lock()
	l.keys = keys
	l.mu.Unlock()
	l.notify()
}

// Repin gives the node another pin. Unless the stored chain contains the pin, the node has no
// charter until a manager sends a chain that does. That chain may also replace damaged files.
func (l *Ledger) Repin(pin guard.Hash) {
	l.changing.Lock()
	defer l.changing.Unlock()
	l.load(pin)
	l.mu.Lock()
	l.damage = nil
	l.mu.Unlock()
	l.notify()
}

// Watch calls f at once, and after each change of the charter or the keys, until stop is called. A
// change waits for f, so f must not make a change itself.
func (l *Ledger) Watch(f func()) (stop func()) {
	l.changing.Lock()
	defer l.changing.Unlock()
	l.watchers[&f] = true
	f()
	return func() {
		l.changing.Lock()
		defer l.changing.Unlock()
		delete(l.watchers, &f)
	}
}

func (l *Ledger) notify() {
	for f := range l.watchers {
		(*f)()
	}
}

// Trouble returns why the node must start no task, or nil.
func (l *Ledger) Trouble() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch key := l.charter.Rules().GetKey(); {
	case l.damage != nil:
		return warden.Hint(warden.Recode(warden.CodeCorrupt, "reading the node's charter", l.damage), "run `wardenctl swarm guard PIN` on the node, with the newest pin")
	case l.tooOld != nil:
		return l.tooOld
	case key == nil && len(l.also) > 0:
		err := warden.Errorf(warden.CodeUnavailable, "",
			"no manager has sent the node a charter that continues its own chain and contains the pin %s of its join", l.also[len(l.also)-1].Short())
		return warden.Hint(err, "let a signer run `wardenctl zone push "+l.keys.Zone()+
			"`, or run `wardenctl swarm guard PIN` on the node with the owners' newest pin")
	case key == nil:
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "no manager has sent the node a charter that contains its pin %s", l.pin.Short()),
			"let a signer run `wardenctl zone push "+l.keys.Zone()+"`, or correct the pin with `wardenctl swarm guard PIN` on the node")
	case !l.keys.Has(key):
		_, err := l.keys.Tunnel(key)
		return err
	}
	return nil
}

// IsRefusal reports whether err means that the node has rejected a manager's request. It is false
// for a failed system call, as on a full disk, because that is no sign of a hostile manager.
func IsRefusal(err error) bool {
	_, isOwn := errors.AsType[syscall.Errno](err)
	return err != nil && !isOwn
}

// Refused notes what the node has refused to do for a manager.
func (l *Ledger) Refused(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Managers store each changed report, so a repeated refusal is noted only once a minute.
	if text, now := oneLine(err.Error()), time.Now().UnixNano(); text != l.refusal || now-l.refused > int64(time.Minute) {
		l.refusal, l.refused = text, now
	}
}

// Report describes the ledger.
func (l *Ledger) Report() *api.GuardReport {
	r := &api.GuardReport{}
	if err := l.Trouble(); err != nil {
		r.Trouble = oneLine(err.Error() + "; " + warden.HintOf(err))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	r.Length, r.Refusal, r.RefusedNs = l.charter.Length(), l.refusal, l.refused
	if r.Length > 0 {
		r.Pin = l.charter.Pin().Bytes()
	}
	return r
}

// oneLine makes a text fit for a node's description.
func oneLine(text string) string {
	return warden.Cut(strings.Map(func(r rune) rune {
		if !warden.Printable(string(r)) {
			return ' '
		}
		return r
	}, text), warden.LabelValueMax)
}
