package rules

import (
	"maps"
	"slices"
)

// A packet has to pass the rules of everybody who filters on a host: ours, and those of dockerd, ufw,
// firewalld or the operator. Many firewalls refuse what they do not know, by a chain's policy or by a
// last rule that matches all packets. The packets of our devices are accepted just before that
// point, and our own table decides about them. Every other rule of the firewall holds.
//
// This file finds that point. It does no I/O, and serves nftables and legacy iptables alike.

// scope says which packets a rule matches.
type scope int

const (
	scopeAll     scope = iota
	scopeGeneric       // the rule looks only at the protocol, the type of packet or a rate
	scopeSome          // it looks at anything else, or we do not understand it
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

// foreignRule is as much as we need to know of a rule of another firewall.
type foreignRule struct {
	scope     scope
	verdict   verdict
	target    string // the chain of a jump or a goto
	logs      bool
	namesOurs bool // it matches our devices by their common prefix
	handle    uint64
}

// foreignChain is a chain of another firewall, without the rules that we have put there.
type foreignChain struct {
	name        string
	openings    []opening // our rules that the chain needs if it refuses; only input and forward chains have any
	policyDrops bool
	rules       []foreignRule
}

// An opening is one of our two rules. It accepts what comes in by our devices, or what leaves by them.
type opening int

const (
	incoming opening = iota
	outgoing
)

var inputOpenings, forwardOpenings = []opening{incoming}, []opening{incoming, outgoing}

// foreignChains are the chains of one table, by name.
type foreignChains map[string]*foreignChain

// A spot is the place before a rule of a chain. The index behind the last rule is the chain's end.
type spot struct {
	chain *foreignChain
	index int
}

// catchAll returns the spot where our packets have passed all rules that apply to some packets only,
// and would next be refused. It returns false if the base chain accepts what it does not know.
func (all foreignChains) catchAll(base *foreignChain) (spot, bool) {
	w := walk{chains: all}
	end := w.through(base, 0)
	return w.best, end == verdictDrop || end == verdictReturn && base.policyDrops
}

// A walk follows a packet that no rule with a condition matches.
type walk struct {
	chains foreignChains
	// best is the spot for our rules: behind the last rule with a condition, and before the
	// catch-all. An outer chain is preferred, since other rules may also jump to an inner chain.
	best  spot
	depth int
	// isLate is true once the catch-all has begun, with a log message for instance.
	isLate bool
}

// maxDepth is how deep the kernel lets nftables chains call each other.
const maxDepth = 16

// through returns how the packet leaves a chain: with verdictAccept, verdictDrop or verdictReturn.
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
			// `-p tcp -j REJECT --reject-with tcp-reset` only chooses how the catch-all answers.
			w.isLate = true
		case r.scope != scopeAll, r.verdict == verdictJump && next.isGuard():
			w.best, w.isLate = spot{}, false
		case r.verdict == verdictNone:
			w.isLate = w.isLate || r.logs
		case r.verdict == verdictJump || r.verdict == verdictGoto:
			if next == nil || depth == maxDepth {
				return verdictAccept // we cannot tell, so we add nothing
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

// isGuard reports whether a chain returns some packets to its caller. If the chain refuses the
// others, it is an allow list, and a jump to it holds like the rule `ip saddr != X drop`.
func (c *foreignChain) isGuard() bool {
	return c != nil && slices.ContainsFunc(c.rules, func(r foreignRule) bool { return r.verdict == verdictReturn && r.scope != scopeAll })
}

// isSharedRefusal reports whether a chain accepts no packet and a rule with a condition leads to it,
// as in `ip daddr X jump deny`. An opening inside such a chain would undo that rule.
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

// nameOurs reports whether a chain, or one that it calls, has a foreign rule for our devices.
func (all foreignChains) nameOurs(base *foreignChain) bool {
	return all.reach(func(r foreignRule) bool { return r.namesOurs }, base)
}

// reach reports whether the chains in from, or those that they call, have a rule that is sought.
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

// bases returns the chains on the hooks that our packets pass, ordered by name.
func (all foreignChains) bases() (bases []*foreignChain) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if all[name].openings != nil {
			bases = append(bases, all[name])
		}
	}
	return bases
}
