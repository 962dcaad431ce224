package rules

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// Our tables. Others' are not touched, but see neighbours.
var (
	table       = &nftables.Table{Family: nftables.TableFamilyIPv4, Name: "warden"}
	egressTable = &nftables.Table{Family: nftables.TableFamilyNetdev, Name: "warden"}
)

// filter is the kernel's packet filter in a namespace.
type filter struct {
	netns  string
	socket int // that our tables belong to; 0: none is open
	// What the kernel can do. The first load finds it out.
	flags      uint32 // of our tables
	isBlind    bool   // no rule sees what leaves a device
	isZoneless bool   // conntrack has no zones
	// What mend compares with.
	rules      int
	sum        [sha256.Size]byte // of the ruleset as it was loaded
	generation uint32            // of all rules of the host, when ours were as they should be
	nextLarge  time.Time         // when large sets are read again
}

func newFilter(netns string, isBlind bool) filter {
	return filter{netns: netns, flags: tableOwner | tablePersist, isBlind: isBlind}
}

// send carries out a batch.
func (f *filter) send(t *batch) error {
	if f.socket == 0 {
		if err := inside(f.netns, func() (err error) {
			f.socket, err = openSocket()
			return err
		}); err != nil {
			f.socket = 0
			return fmt.Errorf("opening a netlink socket: %w", err)
		}
	}
	err := t.send(f.socket)
	if errors.Is(err, unix.EMSGSIZE) {
		f.close() // the next socket gets a larger buffer if the operator has raised the limit
	}
	return err
}

// close leaves our tables without an owner.
func (f *filter) close() {
	if f.socket != 0 {
		unix.Close(f.socket)
		f.socket = 0
	}
}

// load replaces our tables, whatever is in them.
func (f *filter) load(own [4]byte, e *elements) error {
	flags, isBlind, isZoneless := f.flags, f.isBlind, f.isZoneless
	for {
		err := f.loadAs(own, e)
		switch {
		case err == nil:
			clear(e.changed)
			e.isNew = false
			return f.remember()
		case errors.Is(err, unix.EPERM) && !f.isBlind:
			// In a user namespace, recent kernels refuse the egress rule, which writes to packets.
			f.isBlind = true
			continue
		case !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT):
		case f.flags != 0:
			f.flags = 0
			continue
		case !f.isBlind:
			f.isBlind = true
			continue
		case !f.isZoneless:
			f.flags, f.isBlind, f.isZoneless = flags, isBlind, true
			continue
		}
		f.flags, f.isBlind, f.isZoneless = flags, isBlind, isZoneless // it is for another reason
		return fmt.Errorf("loading the packet filter: %w", err)
	}
}

func (f *filter) loadAs(own [4]byte, e *elements) error {
	t := newBatch()
	t.replace(table, f.flags)
	chains := ruleset(own, f.isBlind, f.isZoneless)
	for _, c := range chains {
		t.chain(table, c.Chain)
	}
	for i := range sets {
		t.set(&sets[i], i+1)
	}
	f.rules = 0
	for _, c := range chains {
		for _, r := range c.rules {
			if err := t.rule(table, c.Name, r); err != nil {
				return err
			}
			f.rules++
		}
	}
	for i := range sets { // after the rules: for each rule with a map the kernel goes through all that is in it
		t.all(&sets[i], e.has[i])
	}
	if !f.isBlind {
		rules, err := egress(t, f.flags)
		if err != nil {
			return err
		}
		f.rules += rules
	}
	return f.send(t)
}

// all adds all elements of a set.
func (t *batch) all(s *set, has map[key]value) {
	part := make([]element, 0, min(len(has), perMessage))
	for k, v := range has {
		if part = append(part, element{k, v}); len(part) == perMessage {
			t.elements(unix.NFT_MSG_NEWSETELEM, s, part)
			part = part[:0]
		}
	}
	if s.isRanges { // few, and the kernel wants each end behind its beginning
		slices.SortFunc(part, func(a, b element) int { return slices.Compare(a.key[:], b.key[:]) })
	}
	t.elements(unix.NFT_MSG_NEWSETELEM, s, part)
}

// egress makes the rule that sends what leaves the device for passing to the node whose number is in the packet's mark: the mark's
// bytes become the last four of the destination's MAC address. Then it clears the mark. VXLAN would look up the route of its own packet
// with it, and that route would lead back into the device.
func egress(t *batch, flags uint32) (rules int, err error) {
	t.replace(egressTable, flags)
	c := hook("egress", nftables.ChainTypeFilter, nftables.ChainHookEgress, 0)
	c.Device = passing
	t.chain(egressTable, c)
	mark := exprs{&expr.Meta{Key: expr.MetaKeyMARK, Register: r0}}
	to := exprs{&expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: r0, Base: expr.PayloadBaseLLHeader, Offset: 2, Len: 4}}
	all := []exprs{rule(mark, masked(expr.CmpOpEq, markMask, markPassed), mark, to), rule(number(0), setMark())}
	for _, r := range all {
		err = errors.Join(err, t.rule(egressTable, c.Name, r))
	}
	return len(all), err
}

// update changes the elements that differ.
func (f *filter) update(e *elements) error {
	gone, come := e.diff()
	if gone == nil && come == nil {
		clear(e.changed)
		return nil
	}
	t := newBatch()
	for i := range sets {
		t.elements(unix.NFT_MSG_DELSETELEM, &sets[i], gone[i])
		t.elements(unix.NFT_MSG_NEWSETELEM, &sets[i], come[i])
	}
	if err := f.send(t); err != nil {
		return fmt.Errorf("changing the packet filter: %w", err)
	}
	f.generation++
	clear(e.changed)
	return nil
}

// remove takes our tables away.
func (f *filter) remove() error {
	t := newBatch()
	for _, of := range []*nftables.Table{table, egressTable} {
		t.replace(of, 0)
		t.message(unix.NFT_MSG_DELTABLE, 0, of, func() { t.text(unix.NFTA_TABLE_NAME, of.Name) })
	}
	if err := f.send(t); err != nil {
		return fmt.Errorf("removing the packet filter: %w", err)
	}
	return nil
}
