package rules

import (
	"slices"

	"github.com/google/nftables"
)

// An inet table sees both families, and may refuse them at different spots. An accept rule at one
// family's spot could then let the other family skip the operator's rules. So this file traces each
// family on its own, and Warden's rules name a family unless both spots are the same.

// These constants say which packets a table or a rule applies to.
const (
	forIPv4 = nftables.TableFamilyIPv4
	forIPv6 = nftables.TableFamilyIPv6
	forBoth = nftables.TableFamilyINet
)

// A gap is a spot at which Warden's rules accept the packets of one family, or of both.
type gap struct {
	spot
	family nftables.TableFamily
}

// families returns the families of the tasks' packets that the table sees.
func (t *foreignTable) families() (all []nftables.TableFamily) {
	if t.Family != forIPv6 {
		all = append(all, forIPv4)
	}
	if t.Family != forIPv4 && t.hasIPv6 {
		all = append(all, forIPv6)
	}
	return all
}

// gaps returns the gaps through which the packets of tasks pass the chain base.
func (t *foreignTable) gaps(base *foreignChain) (all []gap) {
	for _, family := range t.families() {
		chains := t.seenBy(family)
		at, refuses := chains.catchAll(chains[base.name])
		if !refuses {
			continue
		}
		at.chain = t.chains[at.chain.name]
		// Without IPv6, Warden's own table drops that family, so the rules need not name one.
		if isShared := slices.Contains(all, gap{at, forIPv4}); isShared || !t.hasIPv6 {
			return []gap{{at, t.Family}}
		}
		all = append(all, gap{at, family})
	}
	return all
}

// isOpen reports whether Warden's rules are at a gap of the chain base, or the firewall has rules
// of its own for Warden's devices in all families of the gap.
func (t *foreignTable) isOpen(base *foreignChain, at gap) bool {
	lacksRules := func(family nftables.TableFamily) bool {
		chains := t.seenBy(family)
		return (at.family == family || at.family == forBoth) && !chains.nameOurs(chains[base.name])
	}
	return slices.ContainsFunc(t.placed, func(p placed) bool { return p.gap == at }) || !slices.ContainsFunc(t.families(), lacksRules)
}

// seenBy returns a copy of the chains as the packets of one family meet them. All rules keep their
// indexes.
func (t *foreignTable) seenBy(family nftables.TableFamily) foreignChains {
	seen := foreignChains{}
	for name, c := range t.chains {
		// A chain that refuses IPv6 but not IPv4 bans a protocol, as `meta l4proto udp drop` does.
		mayBanIPv6 := t.Family == forBoth && !slices.ContainsFunc(c.rules, func(r foreignRule) bool {
			return r.family == forIPv4 && t.chains.refusesAll(r)
		})
		rules := slices.Clone(c.rules)
		for i, r := range rules {
			switch isOthers := r.family != family && r.family != forBoth; {
			case isOthers && t.hasIPv6:
				rules[i] = foreignRule{}
			case isOthers: // Warden's rules name no family, so they stay behind this rule.
				rules[i].scope = scopeSome
			case r.family == forIPv6 && mayBanIPv6 && t.chains.refusesAll(r):
				rules[i].scope = scopeGeneric
			}
		}
		seen[name] = &foreignChain{name: name, policyDrops: c.policyDrops, rules: rules}
	}
	return seen
}

// refusesAll reports whether r refuses all packets of its family, either itself or through a chain
// that picks out no packets.
func (all foreignChains) refusesAll(r foreignRule) bool {
	refuses := func(r foreignRule) bool {
		return r.scope == scopeAll && (r.verdict == verdictDrop || r.verdict == verdictReject)
	}
	picks := func(r foreignRule) bool { return r.scope == scopeSome || r.verdict == verdictAccept }
	called := all[r.target]
	return refuses(r) || (r.scope == scopeAll && all.reach(refuses, called) && !all.reach(picks, called))
}
