package rules

import (
	"bytes"
	"encoding/binary"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	"golang.org/x/sys/unix"
)

// This file parses the nftables rules of other firewalls. A rule may contain any expression, even
// one that is newer than this program, so the parser tolerates unknown expressions. The library
// github.com/google/nftables fails on them.

// foreignTable is a table of another firewall that sees IPv4 packets, IPv6 packets, or both.
type foreignTable struct {
	nftables.Table
	isOwned bool // only the program that created the table may change it
	hasIPv6 bool // see filter.hasIPv6
	chains  foreignChains
	placed  []placed
	refusal error // why Warden's rules in the table could not be changed
}

// placed is a rule that Warden has inserted into a foreign chain.
type placed struct {
	gap
	opening opening
	handle  uint64
}

// commentText marks Warden's rules in foreign chains.
const commentText = "warden"

// foreignTables returns the tables of other programs that filter incoming or forwarded packets.
// It includes the tables for IPv6 even if tasks have none, because Warden's rules may be left
// there.
func (f *filter) foreignTables() (all []*foreignTable, err error) {
	for _, family := range []nftables.TableFamily{forIPv4, forIPv6, forBoth} {
		tables := map[string]*foreignTable{}
		var ordered []*foreignTable
		err := f.dump(unix.NFT_MSG_GETTABLE, byte(family), nil, func(m []byte) {
			name, flags := textOf(m, unix.NFTA_TABLE_NAME), numberOf(m, unix.NFTA_TABLE_FLAGS)
			isOurs := name == table.Name && family != forBoth
			if flags&unix.NFT_TABLE_F_DORMANT == 0 && !isOurs {
				tables[name] = &foreignTable{
					Family: family, Name: name, isOwned: flags&tableOwner != 0, hasIPv6: f.hasIPv6, chains: foreignChains{},
				}
				ordered = append(ordered, tables[name])
			}
		})
		if err == nil && len(tables) > 0 {
			err = f.dump(unix.NFT_MSG_GETCHAIN, byte(family), nil, func(m []byte) {
				if t := tables[textOf(m, unix.NFTA_CHAIN_TABLE)]; t != nil {
					t.addChain(m)
				}
			})
		}
		for _, t := range ordered {
			if err == nil && t.chains.bases() != nil {
				err = f.dump(unix.NFT_MSG_GETRULE, byte(family), textAttribute(unix.NFTA_RULE_TABLE, t.Name), t.addRule)
				all = append(all, t)
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (t *foreignTable) addChain(m []byte) {
	c := &foreignChain{name: textOf(m, unix.NFTA_CHAIN_NAME)}
	if hook := attribute(m, unix.NFTA_CHAIN_HOOK); hook != nil && textOf(m, unix.NFTA_CHAIN_TYPE) == string(nftables.ChainTypeFilter) {
		c.policyDrops = nftables.ChainPolicy(numberOf(m, unix.NFTA_CHAIN_POLICY)) == nftables.ChainPolicyDrop
		switch numberOf(hook, unix.NFTA_HOOK_HOOKNUM) {
		case unix.NF_INET_LOCAL_IN:
			c.openings = inputOpenings
		case unix.NF_INET_FORWARD:
			c.openings = forwardOpenings
		}
	}
	t.chains[c.name] = c
}

func (t *foreignTable) addRule(m []byte) {
	c, handle := t.chains[textOf(m, unix.NFTA_RULE_CHAIN)], attribute(m, unix.NFTA_RULE_HANDLE)
	if c == nil || len(handle) != 8 {
		return
	}
	p := ruleParser{isMarked: bytes.Equal(attribute(m, unix.NFTA_RULE_USERDATA), comment)}
	p.family, p.handle = t.Family, binary.BigEndian.Uint64(handle)
	for _, e := range attributes(attribute(m, unix.NFTA_RULE_EXPRESSIONS)) {
		p.take(textOf(e, unix.NFTA_EXPR_NAME), attribute(e, unix.NFTA_EXPR_DATA))
	}
	if p.isMarked && p.namesOurs && p.conditions == 1 && p.verdict == verdictAccept {
		t.placed = append(t.placed, placed{gap{spot{c, len(c.rules)}, p.family}, p.opening, p.handle})
	} else {
		c.rules = append(c.rules, p.foreignRule)
	}
}

// comment is commentText as the user data of a rule.
var comment = userdata.AppendString(nil, userdata.TypeComment, commentText)

// ruleParser builds a foreignRule from the expressions of a rule.
type ruleParser struct {
	foreignRule
	loaded     field // the field that the previous expression loaded into a register
	conditions int
	isMarked   bool    // the rule has Warden's comment
	opening    opening // if namesOurs is set: whether the rule matches the input or output device
}

// A field is a part of a packet that a rule compares with a value.
type field int

const (
	fieldOther field = iota
	fieldFamily
	fieldProtocol
	fieldInDevice
	fieldOutDevice
)

var metaFields = map[uint32]field{
	unix.NFT_META_NFPROTO: fieldFamily, unix.NFT_META_L4PROTO: fieldProtocol, unix.NFT_META_PKTTYPE: fieldProtocol,
	unix.NFT_META_IIFNAME: fieldInDevice, unix.NFT_META_OIFNAME: fieldOutDevice,
}

var verdicts = map[expr.VerdictKind]verdict{
	expr.VerdictAccept: verdictAccept, expr.VerdictDrop: verdictDrop, expr.VerdictReturn: verdictReturn,
	expr.VerdictJump: verdictJump, expr.VerdictGoto: verdictGoto,
}

func (p *ruleParser) take(name string, data []byte) {
	loaded := p.loaded
	p.loaded = fieldOther
	switch name {
	case "counter":
	case "log":
		p.logs = true
	case "reject":
		p.verdict = verdictReject
	case "limit":
		p.narrow(scopeGeneric)
	case "meta":
		if p.loaded = metaFields[numberOf(data, unix.NFTA_META_KEY)]; p.loaded == fieldOther || attribute(data, unix.NFTA_META_SREG) != nil {
			p.narrow(scopeSome)
		}
	case "payload":
		protocolOffset := uint32(9)
		if p.family == forIPv6 {
			protocolOffset = 6
		}
		if p.loaded = fieldProtocol; numberOf(data, unix.NFTA_PAYLOAD_BASE) != unix.NFT_PAYLOAD_NETWORK_HEADER ||
			numberOf(data, unix.NFTA_PAYLOAD_OFFSET) != protocolOffset || numberOf(data, unix.NFTA_PAYLOAD_LEN) != 1 {
			p.narrow(scopeSome)
		}
	case "cmp":
		p.compare(loaded, numberOf(data, unix.NFTA_CMP_OP) == unix.NFT_CMP_EQ, attribute(attribute(data, unix.NFTA_CMP_DATA), unix.NFTA_DATA_VALUE))
	case "immediate":
		if v := attribute(attribute(data, unix.NFTA_IMMEDIATE_DATA), unix.NFTA_DATA_VERDICT); v != nil {
			p.verdict, p.target = verdicts[expr.VerdictKind(int32(numberOf(v, unix.NFTA_VERDICT_CODE)))], textOf(v, unix.NFTA_VERDICT_CHAIN)
		}
	case "match":
		name := textOf(data, unix.NFTA_MATCH_NAME)
		// After iptables-save and iptables-restore, Warden's comment is a match expression.
		p.isMarked = p.isMarked || name == "comment" && textOf(data, unix.NFTA_MATCH_INFO) == commentText
		p.match(name)
	case "target":
		p.extension(textOf(data, unix.NFTA_TARGET_NAME))
	default:
		p.narrow(scopeSome)
	}
}

func (p *ruleParser) narrow(s scope) {
	p.scope = max(p.scope, s)
	p.conditions++
}

func (p *ruleParser) compare(f field, isEqual bool, value []byte) {
	if f == fieldOutDevice && isEqual {
		p.outDevice = unix.ByteSliceToString(value)
	}
	switch {
	// A family does not narrow the scope, because each family is traced on its own.
	case f == fieldFamily && isEqual && p.family != forIPv6 && bytes.Equal(value, []byte{unix.NFPROTO_IPV4}):
		p.family = forIPv4
	case f == fieldFamily && isEqual && p.family != forIPv4 && bytes.Equal(value, []byte{unix.NFPROTO_IPV6}):
		p.family = forIPv6
	case f == fieldProtocol:
		p.narrow(scopeGeneric)
	case (f == fieldInDevice || f == fieldOutDevice) && isEqual && string(value) == ours[:2]:
		if p.namesOurs = true; f == fieldOutDevice {
			p.opening = outgoing
		}
		fallthrough
	default:
		p.narrow(scopeSome)
	}
}

// match handles an iptables match, as in `-m limit`.
func (p *ruleParser) match(name string) {
	switch name {
	case "comment":
	case "limit", "pkttype":
		p.narrow(scopeGeneric)
	default:
		p.narrow(scopeSome)
	}
}

// extension handles an iptables target that is neither a verdict nor a chain, as in `-j LOG`.
func (p *ruleParser) extension(name string) {
	switch name {
	case "REJECT":
		p.verdict = verdictReject
	case "LOG", "NFLOG":
		p.logs = true
	default:
		p.narrow(scopeSome)
	}
}

// attribute returns the content of the first attribute of this kind in m, or nil.
func attribute(m []byte, kind uint16) []byte {
	for k, data := range attributes(m) {
		if k == kind {
			return data
		}
	}
	return nil
}

func textOf(m []byte, kind uint16) string { return unix.ByteSliceToString(attribute(m, kind)) }

// numberOf returns the value of the 32-bit attribute of this kind in m, or 0 if m has none.
func numberOf(m []byte, kind uint16) uint32 {
	if data := attribute(m, kind); len(data) == 4 {
		return binary.BigEndian.Uint32(data)
	}
	return 0
}
