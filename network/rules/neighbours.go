package rules

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
	"warden/api"
	"warden/internal/hostprog"
)

// This file maintains Warden's accept rules in the nftables of other firewalls, at the spots that
// catchall.go finds. These rules match only on device names, because the iptables program fails to
// list more complex nftables rules. In an inet table, which iptables never lists, they may also
// name a family.

// openNeighbours adds, moves and deletes Warden's rules in foreign chains. It returns true if all
// rules were already in place. Instead of returning errors, it stores findings for the operator in
// f.blocked.
func (f *filter) openNeighbours() (isSettled bool) {
	a, err := f.arrange((*foreignTable).wanted)
	if isOvertaken(err) {
		return false
	}
	f.blocked = nil
	if err != nil {
		f.blocked = append(f.blocked, &api.NetworkFinding{
			Class: "firewall",
			Text:  fmt.Sprintf("the rules of other firewalls on this host cannot be read, and may drop the packets of tasks: %v", err),
			Hint: "run `" + hostprog.InAnyShell("nft") + " list ruleset` on the host, " +
				"and check that its input and forward chains accept the devices \"wd*\"",
		})
		return false
	}
	f.firewalld.see(a.tables)
	f.engineBridges = nil
	for _, t := range a.tables {
		f.engineBridges = append(f.engineBridges, t.chains.engineBridges()...)
		if t.refusal != nil && !t.isFirewalld() {
			f.blocked = append(f.blocked, t.findings()...)
		}
	}
	return !a.isChanged
}

// closeNeighbours removes Warden's rules from foreign chains, and Warden's devices from firewalld's
// zone.
func (f *filter) closeNeighbours() error {
	a, err := f.arrange(func(*foreignTable) []placed { return nil })
	for _, t := range a.tables {
		if t.refusal != nil && !t.isOwned {
			err = errors.Join(err, fmt.Errorf("table %s: %w", t, t.refusal))
		}
	}
	f.firewalld.leave(a.tables)
	f.blocked = nil
	return err
}

// errOwned is the refusal recorded for an owned table, which Warden does not try to change.
var errOwned = errors.New("another program owns the table")

// isOvertaken reports whether err means that another program changed the ruleset concurrently.
func isOvertaken(err error) bool {
	return errors.Is(err, unix.ERESTART) || errors.Is(err, nl.ErrDumpInterrupted)
}

// arrange makes Warden's rules in each foreign table equal to the result of want. It uses one
// transaction per table, so that a failure in one table does not affect the others.
func (f *filter) arrange(want func(*foreignTable) []placed) (a arrangement, err error) {
	for range 5 {
		if a, err = f.arrangeOnce(want); !isOvertaken(err) {
			break
		}
	}
	return a, err
}

// arrangement is the result of arrange: the foreign tables, and whether any of them was changed.
type arrangement struct {
	tables    []*foreignTable
	isChanged bool
}

func (f *filter) arrangeOnce(want func(*foreignTable) []placed) (a arrangement, err error) {
	generation, err := f.now()
	if err != nil {
		return a, err
	}
	if a.tables, err = f.foreignTables(); err != nil {
		return a, err
	}
	for _, t := range a.tables {
		// A reloaded firewall reuses its rule handles. Without the generation check, the batch
		// might delete one of the operator's rules.
		b := newBatchAt(generation)
		if !t.change(b, want(t)) {
			continue
		}
		if t.refusal = errOwned; !t.isOwned {
			t.refusal = f.send(b)
		}
		if isOvertaken(t.refusal) {
			return a, t.refusal
		}
		if t.refusal == nil {
			a.isChanged = true
			generation++
		}
	}
	return a, nil
}

// wanted returns the accept rules that Warden needs in the table.
func (t *foreignTable) wanted() (all []placed) {
	if t.isFirewalld() && t.namesOurs() || strings.HasPrefix(t.Name, firewalldTable+"_") {
		// Either a zone already has Warden's devices, or this is a temporary table that blocks
		// traffic while firewalld reloads.
		return nil
	}
	for _, base := range t.chains.bases() {
		for _, at := range t.gaps(base) {
			for _, o := range base.openings {
				if p := (placed{gap: at, opening: o}); !slices.Contains(all, p) {
					all = append(all, p)
				}
			}
		}
	}
	return all
}

// change adds to b the deletions and insertions that make Warden's rules in the table equal to
// wanted. It returns false if no change is needed.
func (t *foreignTable) change(b *batch, wanted []placed) (differs bool) {
	for _, p := range t.placed {
		if i := slices.Index(wanted, placed{gap: p.gap, opening: p.opening}); i >= 0 {
			wanted = slices.Delete(wanted, i, i+1)
			continue
		}
		differs = true
		b.message(unix.NFT_MSG_DELRULE, 0, &t.Table, func() {
			b.text(unix.NFTA_RULE_TABLE, t.Name)
			b.text(unix.NFTA_RULE_CHAIN, p.chain.name)
			b.attribute(unix.NFTA_RULE_HANDLE, binary.BigEndian.AppendUint64(nil, p.handle))
		})
	}
	for _, p := range wanted {
		var before uint64
		if p.index < len(p.chain.rules) {
			before = p.chain.rules[p.index].handle
		}
		key := [...]expr.MetaKey{incoming: expr.MetaKeyIIFNAME, outgoing: expr.MetaKeyOIFNAME}[p.opening]
		var r exprs
		require := func(key expr.MetaKey, value ...byte) {
			r = append(r, &expr.Meta{Key: key, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: value})
		}
		if p.family != t.Family {
			require(expr.MetaKeyNFPROTO, byte(p.family))
		}
		require(key, []byte(ours[:2])...)
		r = append(r, &expr.Counter{}, &expr.Verdict{Kind: expr.VerdictAccept})
		// These expressions always marshal.
		_ = b.ruleBefore(&t.Table, p.chain.name, before, comment, r)
	}
	return differs || len(wanted) > 0
}

// findings tells the operator which rules to add to a table that Warden could not change.
func (t *foreignTable) findings() (all []*api.NetworkFinding) {
	for _, base := range t.chains.bases() {
		var steps []string
		for _, at := range t.gaps(base) {
			if !t.isOpen(base, at) {
				steps = append(steps, t.advice(base, at))
			}
		}
		if steps == nil {
			continue
		}
		all = append(all, &api.NetworkFinding{
			Class: "firewall",
			Text:  fmt.Sprintf("the chain %s of the nftables table %s drops the packets of tasks, and Warden cannot add its rules there: %v", base.name, t, t.refusal),
			Hint:  fmt.Sprintf("in the settings of the program that made the table, %s, before any rule that refuses all packets", strings.Join(steps, ", and ")),
		})
	}
	return all
}

// advice names the rules that the chain base needs at a gap.
func (t *foreignTable) advice(base *foreignChain, at gap) string {
	var only string
	if at.family != t.Family {
		only = map[nftables.TableFamily]string{forIPv4: "meta nfproto ipv4 ", forIPv6: "meta nfproto ipv6 "}[at.family]
	}
	var rules []string
	for _, o := range base.openings {
		rules = append(rules, fmt.Sprintf("`%s%s %q accept`", only, [...]string{incoming: "iifname", outgoing: "oifname"}[o], ours))
	}
	return fmt.Sprintf("add %s to the chain %s", strings.Join(rules, " and "), at.chain.name)
}

// String returns the table's family and name in the syntax of nft.
func (t *foreignTable) String() string {
	return map[nftables.TableFamily]string{forIPv4: "ip ", forIPv6: "ip6 ", forBoth: "inet "}[t.Family] + t.Name
}

// namesOurs reports whether the firewall has its own rules for Warden's devices in the table.
func (t *foreignTable) namesOurs() bool {
	return slices.ContainsFunc(t.chains.bases(), t.chains.nameOurs)
}
