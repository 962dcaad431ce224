package rules

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
	"warden/api"
)

// table is Warden's nftables table. Only neighbours.go changes the tables of other firewalls.
var table = &nftables.Table{Family: nftables.TableFamilyIPv4, Name: "warden"}

// ipv6Table is the table for IPv6. If tasks have no IPv6, only a kernel that cannot run
// latchProgram has this table, and it drops the IPv6 packets of Warden's devices.
var ipv6Table = &nftables.Table{Family: nftables.TableFamilyIPv6, Name: "warden"}

// egressTable is the table that older releases use instead of egressProgram. Loading the filter
// removes it.
var egressTable = &nftables.Table{Family: nftables.TableFamilyNetdev, Name: "warden"}

// filter manages the kernel's packet filter in one network namespace.
type filter struct {
	netns    string
	isSigned bool // see Config.Signed
	socket   int  // the netlink socket that owns the table; 0 if none is open
	// The next fields describe the kernel's features. The first load detects them.
	flags      uint32 // the table flags that the kernel supports
	isBlind    bool   // the kernel cannot run egressProgram
	isZoneless bool   // conntrack has no zones
	// hasIPv6 is true if the zone allows IPv6, and the host can give it to tasks.
	hasIPv6 bool
	// The next fields describe the expected state, which mend compares with the kernel's.
	loadedFlags uint32
	saved       savedRules
	rules       int
	sum         [sha256.Size]byte // the digest of the ruleset as it was loaded
	generation  uint32            // the ruleset's generation when the table was last correct
	nextLarge   time.Time         // when large sets are next verified
	// The next fields concern other firewalls.
	firewalld     *firewalld
	blocked       []*api.NetworkFinding // the problems that openNeighbours could not fix
	engineBridges []string              // the bridges that the rules of a Docker Engine name
}

func newFilter(netns string, isBlind bool) filter {
	f := filter{netns: netns, flags: tableOwner | tablePersist, isBlind: isBlind, firewalld: &firewalld{isElsewhere: netns != ""}}
	if netns == "" { // the files of this host say nothing about another namespace
		f.saved.patterns = bootFiles
	}
	return f
}

// send commits a batch. It opens the socket if necessary.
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

// close closes the socket, which leaves the table without an owner.
func (f *filter) close() {
	if f.socket != 0 {
		unix.Close(f.socket)
		f.socket = 0
	}
}

// load replaces Warden's tables completely. If the kernel rejects them, load retries without the
// table flags and without conntrack zones.
func (f *filter) load(own [4]byte, e *elements) error {
	if !f.isBlind {
		if err := inside(f.netns, func() error {
			attached, err := attachEgress()
			f.isBlind = err == nil && !attached
			return err
		}); err != nil {
			return fmt.Errorf("loading the packet filter: %w", err)
		}
	}
	flags, isZoneless := f.flags, f.isZoneless
	for {
		err := f.loadAs(own, e)
		switch {
		case err == nil:
			e.settle()
			e.isNew = false
			if err := f.dropIPv6(); err != nil {
				return fmt.Errorf("loading the packet filter for IPv6: %w", err)
			}
			return f.remember()
		case !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.ENOENT):
		case f.flags != 0:
			f.flags = 0
			continue
		case !f.isZoneless:
			f.flags, f.isZoneless = flags, true
			continue
		}
		f.flags, f.isZoneless = flags, isZoneless // these features were not the cause of the error
		return fmt.Errorf("loading the packet filter: %w", err)
	}
}

// families returns the families that tasks have.
func (f *filter) families() []family {
	if f.hasIPv6 {
		return bothFamilies
	}
	return bothFamilies[:1]
}

func (f *filter) loadAs(own [4]byte, e *elements) error {
	t := newBatch()
	flags := f.wantedFlags()
	f.rules = 0
	for _, v := range f.families() {
		chains := v.ruleset(netip.AddrFrom4(own), f.isBlind, f.isZoneless)
		if f.isSigned {
			chains = v.signedRuleset(chains)
		}
		rules, err := t.table(v, flags, chains, e)
		if err != nil {
			return err
		}
		f.rules += rules
	}
	if !f.hasIPv6 && !f.isBlind {
		if err := f.delete(t, ipv6Table); err != nil {
			return err
		}
	}
	if err := f.delete(t, egressTable); err != nil {
		return err
	}
	if err := f.send(t); err != nil {
		return err
	}
	f.loadedFlags = flags
	return nil
}

// table replaces the table of a family, and returns the number of its rules.
func (t *batch) table(v family, flags uint32, chains []chain, e *elements) (rules int, err error) {
	t.replace(v.table(), flags)
	for _, c := range chains {
		t.chain(v.table(), c.Chain)
	}
	for _, s := range v.sets() {
		t.set(&s)
	}
	for _, c := range chains {
		for _, r := range c.rules {
			if err := t.rule(v.table(), c.Name, r); err != nil {
				return 0, err
			}
			rules++
		}
	}
	// Add the elements after the rules, because the kernel walks all elements of a map for each new
	// rule that uses the map.
	for _, s := range v.sets() {
		t.all(&s, e)
	}
	return rules, nil
}

// dropIPv6 loads ipv6Table for tasks without IPv6 on a kernel without BPF programs. It ignores a
// kernel that cannot filter IPv6.
func (f *filter) dropIPv6() error {
	if !f.isBlind || f.hasIPv6 {
		return nil
	}
	t := newBatch()
	t.replace(ipv6Table, 0)
	senders := hook("senders", nftables.ChainTypeFilter, nftables.ChainHookPrerouting, atDefragment-1)
	t.chain(ipv6Table, senders)
	// nft: iifname "wd*" drop
	if err := t.rule(ipv6Table, senders.Name, rule(iif(ours), drop())); err != nil {
		return err
	}
	if err := f.send(t); err != nil {
		return ignore(err, unix.EOPNOTSUPP, unix.EAFNOSUPPORT, unix.ENOENT)
	}
	f.rules++
	return nil
}

// find returns nil if the kernel has the table, and ENOENT if it does not.
func (f *filter) find(of *nftables.Table) error {
	return f.ask(unix.NFT_MSG_GETTABLE, 0, byte(of.Family), textAttribute(unix.NFTA_TABLE_NAME, of.Name), func([]byte) {})
}

// delete adds to a batch the deletion of a table, if the kernel has that table.
func (f *filter) delete(t *batch, of *nftables.Table) error {
	name := func() { t.text(unix.NFTA_TABLE_NAME, of.Name) }
	err := f.find(of)
	if err == nil {
		// Create the table first, in case another program deletes it before this batch runs.
		t.message(unix.NFT_MSG_NEWTABLE, unix.NLM_F_CREATE, of, name)
		t.message(unix.NFT_MSG_DELTABLE, 0, of, name)
	}
	return ignore(err, unix.ENOENT)
}

// all adds all elements of a set.
func (t *batch) all(s *set, e *elements) {
	if s.isWide() {
		t.allWide(s, e.wide[s.id])
		return
	}
	has := e.has[s.content()]
	part := make([]element, 0, min(len(has), perMessage))
	for k, v := range has {
		if part = append(part, element{k, v}); len(part) == perMessage && !s.isRanges {
			t.elements(unix.NFT_MSG_NEWSETELEM, s, part)
			part = part[:0]
		}
	}
	// The kernel requires the end of each range to follow its start, so all ranges are sorted
	// before they are split into messages.
	if s.isRanges {
		slices.SortFunc(part, func(a, b element) int { return slices.Compare(a.key[:], b.key[:]) })
	}
	t.elements(unix.NFT_MSG_NEWSETELEM, s, part)
}

// update writes the changed elements to the kernel in one transaction.
func (f *filter) update(e *elements) error {
	if len(e.changed)+len(e.changedWide) == 0 {
		return nil
	}
	gone, come := e.diff()
	t := newBatch()
	empty := len(t.b)
	for _, v := range f.families() {
		for i := range v.sets() {
			s := &v.sets()[i]
			t.change(s, e, gone[s.content()], come[s.content()])
		}
	}
	if len(t.b) > empty {
		if err := f.send(t); err != nil {
			return fmt.Errorf("changing the packet filter: %w", err)
		}
		f.generation++
	}
	e.settle()
	return nil
}

// change deletes and adds the changed elements of one set.
func (t *batch) change(s *set, e *elements, gone, come []element) {
	isChanged := len(gone)+len(come) > 0
	if s.isWide() {
		isChanged = e.changedWide[s.id]
	}
	switch {
	case !isChanged:
	case s.isWide(), s.isRanges, s.hasEnds: // a new range may overlap an old one
		t.flush(s)
		t.all(s, e)
	default:
		t.elements(unix.NFT_MSG_DELSETELEM, s, gone)
		t.elements(unix.NFT_MSG_NEWSETELEM, s, come)
	}
}

// remove deletes Warden's tables.
func (f *filter) remove() error {
	t := newBatch()
	err := errors.Join(f.delete(t, table), f.delete(t, ipv6Table), f.delete(t, egressTable))
	if err == nil {
		err = f.send(t)
	}
	if err != nil {
		return fmt.Errorf("removing the packet filter: %w", err)
	}
	return nil
}
