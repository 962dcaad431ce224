package rules

import (
	"maps"
	"slices"

	"github.com/google/nftables"
)

// A packet has to pass every firewall on the host: Warden's rules, and those of dockerd, ufw,
// firewalld or the operator. Many firewalls end in a catch-all that refuses unknown traffic, either
// as a chain's policy or as a last rule that matches all packets. Warden inserts rules that accept
// the packets of its devices just before the catch-all, and filters those packets in its own table.
// All other rules of the firewall stay in effect.
//
// This file finds the insertion point. It does no I/O, and works for both nftables and legacy
// iptables. It looks at one family at a time; see gaps.go.

// scope says which packets of its family a rule matches.
type scope int

const (
	scopeAll     scope = iota
	scopeGeneric       // the rule looks only at the protocol, the type of packet or a rate
	scopeSome          // the rule has any other condition, including unknown ones
)

// verdict is what a rule does with the packets that it matches.
type verdict int

const (
	verdictNone verdict = iota
	verdictAccept
	verdictDrop
	verdictReject
	verdictReturn
	verdictJump
	verdictGoto
)

// foreignRule summarizes a rule of another firewall.
type foreignRule struct {
	family    nftables.TableFamily // that of its table, unless the rule names one
	scope     scope
	verdict   verdict
	target    string // the chain of a jump or a goto
	outDevice string // the output device that the rule requires, if any
	logs      bool
	namesOurs bool // the rule matches Warden's devices by their common prefix
	handle    uint64
}

// foreignChain is a chain of another firewall, without the rules that Warden has inserted.
type foreignChain struct {
	name string
	// openings lists the rules that Warden must insert if the chain has a catch-all. Only input and
	// forward chains have openings.
	openings    []opening
	policyDrops bool
	rules       []foreignRule
}

// An opening is one of the two rules that Warden inserts into a foreign chain. One rule accepts
// packets that arrive on Warden's devices, and the other accepts packets that leave through them.
type opening int

const (
	incoming opening = iota
	outgoing
)

var inputOpenings, forwardOpenings = []opening{incoming}, []opening{incoming, outgoing}

// foreignChains are the chains of one table, by name.
type foreignChains map[string]*foreignChain

// A spot is the position before the rule with the given index in a chain. An index past the last
// rule means the end of the chain.
type spot struct {
	chain *foreignChain
	index int
}

// catchAll returns the spot for Warden's rules: after all conditional rules, and before the
// catch-all that would refuse the packet. It returns false if the base chain accepts unknown
// traffic.
func (all foreignChains) catchAll(base *foreignChain) (spot, bool) {
	w := walk{chains: all}
	end := w.through(base, 0)
	return w.best, end == verdictDrop || end == verdictReturn && base.policyDrops
}

// A walk traces a packet that matches no conditional rule through the chains.
type walk struct {
	chains foreignChains
	// best is the spot for Warden's rules: after the last conditional rule, and before the
	// catch-all. An outer chain is preferred, since other rules may also jump to an inner chain.
	best  spot
	depth int
	// isLate is true once the walk has reached the catch-all, which may begin with a log rule.
	isLate bool
}

// maxDepth is the kernel's limit on nested jumps between nftables chains.
const maxDepth = 16

// through traces the packet through chain c, and returns how it leaves the chain: with
// verdictAccept, verdictDrop or verdictReturn.
func (w *walk) through(c *foreignChain, depth int) verdict {
	for i := 0; ; i++ {
		if w.best.chain == nil || !w.isLate && depth <= w.depth {
			w.best, w.depth = spot{c, i}, depth
		}
		if i == len(c.rules) {
			return verdictReturn
		}
		r := c.rules[i]
		next := w.chains[r.target]
		switch {
		case r.scope == scopeGeneric && (r.verdict == verdictReject || r.verdict == verdictNone):
			// A rule such as `-p tcp -j REJECT --reject-with tcp-reset` is part of the catch-all.
			// It only chooses how packets are refused.
			w.isLate = true
		case r.scope != scopeAll, r.verdict == verdictJump && next.isGuard():
			w.best, w.isLate = spot{}, false
		case r.verdict == verdictNone:
			w.isLate = w.isLate || r.logs
		case r.verdict == verdictJump || r.verdict == verdictGoto:
			if next == nil || depth == maxDepth {
				return verdictAccept // the outcome is unknown, so insert no rule
			}
			before := *w
			end := w.through(next, depth+1)
			if end == verdictDrop && w.chains.isSharedRefusal(next) {
				*w = before
			}
			if end != verdictReturn || r.verdict == verdictGoto {
				return end
			}
		case r.verdict == verdictReject:
			return verdictDrop
		default:
			return r.verdict
		}
	}
}

// isGuard reports whether a chain has a conditional return. If the chain refuses all other packets,
// it is an allow list. A jump to it then counts as a conditional rule, like `ip saddr != X drop`.
func (c *foreignChain) isGuard() bool {
	return c != nil && slices.ContainsFunc(c.rules, func(r foreignRule) bool { return r.verdict == verdictReturn && r.scope != scopeAll })
}

// isSharedRefusal reports whether chain c accepts no packet and is the target of a conditional
// rule, as in `ip daddr X jump deny`. An accept rule inside such a chain would defeat the
// conditional rule.
func (all foreignChains) isSharedRefusal(c *foreignChain) bool {
	if all.reach(func(r foreignRule) bool { return r.verdict == verdictAccept }, c) {
		return false
	}
	var called []*foreignChain
	for _, caller := range all {
		for _, r := range caller.rules {
			if r.scope != scopeAll && r.target != "" {
				called = append(called, all[r.target])
			}
		}
	}
	return slices.Contains(called, c) || all.reach(func(r foreignRule) bool { return r.target == c.name }, called...)
}

// nameOurs reports whether the firewall has its own rule for Warden's devices in the chain base or
// in a chain that base calls.
func (all foreignChains) nameOurs(base *foreignChain) bool {
	return all.reach(func(r foreignRule) bool { return r.namesOurs }, base)
}

// reach reports whether isSought is true for any rule in the chains from, or in the chains that
// they call.
func (all foreignChains) reach(isSought func(foreignRule) bool, from ...*foreignChain) bool {
	seen := map[*foreignChain]bool{nil: true}
	var search func(c *foreignChain) bool
	search = func(c *foreignChain) bool {
		if seen[c] {
			return false
		}
		seen[c] = true
		return slices.ContainsFunc(c.rules, func(r foreignRule) bool { return isSought(r) || search(all[r.target]) })
	}
	return slices.ContainsFunc(from, search)
}

// bases returns the base chains on the input and forward hooks, ordered by name.
func (all foreignChains) bases() (bases []*foreignChain) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if all[name].openings != nil {
			bases = append(bases, all[name])
		}
	}
	return bases
}
