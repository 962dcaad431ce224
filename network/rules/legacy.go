package rules

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
	"warden/api"
	"warden/internal/hostprog"
)

// legacy returns a finding if legacy iptables rules refuse the packets of Warden's devices. Docker
// and ufw create such rules on hosts that use iptables-legacy. Warden leaves the fix to the
// operator, because the kernel can replace a legacy table only as a whole.
func (f *filter) legacy() (*api.NetworkFinding, error) {
	var commands []string
	var failed error
	for _, k := range f.legacyKinds() {
		chains, err := k.read(f.netns)
		commands, failed = append(commands, k.commands(chains)...), errors.Join(failed, err)
	}
	if commands == nil {
		return nil, failed
	}
	return &api.NetworkFinding{
		Class: "firewall",
		Text:  "the legacy iptables rules of this host drop the packets of tasks",
		Hint:  "run " + strings.Join(commands, " and "),
	}, nil
}

// commands returns the commands that let the packets of tasks pass the chains.
func (k legacyKind) commands(chains foreignChains) (commands []string) {
	for _, base := range chains.bases() {
		at, refuses := chains.catchAll(base)
		if !refuses || chains.nameOurs(base) {
			continue
		}
		place := "-A " + at.chain.name
		if at.index < len(at.chain.rules) {
			place = fmt.Sprintf("-I %s %d", at.chain.name, at.index+1)
		}
		for _, o := range base.openings {
			command := fmt.Sprintf("`%s %s %s %s -j ACCEPT`", hostprog.InAnyShell(k.name+"tables-legacy"),
				place, [...]string{incoming: "-i", outgoing: "-o"}[o], oursWildcard)
			if !slices.Contains(commands, command) {
				commands = append(commands, command)
			}
		}
	}
	return commands
}

// read returns the chains of the legacy table "filter", or nil if there is no such table.
func (k legacyKind) read(netns string) (foreignChains, error) {
	var chains foreignChains
	err := inside(netns, func() error {
		names, err := os.ReadFile("/proc/thread-self/net/" + k.name + "_tables_names")
		// Check first that the table exists, because querying it would create it.
		if err != nil || !slices.Contains(strings.Fields(string(names)), "filter") {
			return ignore(err, os.ErrNotExist)
		}
		chains, err = k.chains()
		return ignore(err, unix.EAGAIN) // another program is changing the table
	})
	return chains, err
}

// These constants describe the kernel's interface to legacy iptables; see
// linux/netfilter_ipv4/ip_tables.h. They also hold for linux/netfilter_ipv6/ip6_tables.h.
const (
	getInfo    = 64 // struct ipt_getinfo
	getEntries = 65 // struct ipt_get_entries
	nameSize   = 32
	hookStarts = nameSize + 4     // in ipt_getinfo: the offsets of each hook's chain
	hookEnds   = hookStarts + 5*4 // in ipt_getinfo: the offsets of each hook's policy
	infoSize   = hookEnds + 5*4 + 4 + 4
	targetSize = 32 // struct xt_entry_target, in front of the verdict
)

// A legacyKind describes what differs between legacy iptables and ip6tables.
type legacyKind struct {
	name          string // ip or ip6
	domain, level int    // of the socket and its options
	// An entry begins with two addresses and their masks, two devices and their masks, and a
	// protocol. The next fields are offsets in an entry.
	devices int
	flags   int // followed by the flags that invert conditions
	sizes   int // the offsets of the target and of the next entry
	matches int
	// flagGoto marks a goto, and flagProtocol a rule that names a protocol.
	flagGoto, flagProtocol byte
}

var (
	legacyIPv4 = legacyKind{
		name: "ip", domain: unix.AF_INET, level: unix.SOL_IP,
		devices: 16, flags: 82, sizes: 88, matches: 112, flagGoto: 2,
	}
	legacyIPv6 = legacyKind{
		name: "ip6", domain: unix.AF_INET6, level: unix.SOL_IPV6,
		devices: 64, flags: 131, sizes: 140, matches: 168, flagGoto: 4, flagProtocol: 1,
	}
)

// legacyKinds returns the kinds of legacy tables that the packets of tasks must pass.
func (f *filter) legacyKinds() []legacyKind {
	if f.hasIPv6 {
		return []legacyKind{legacyIPv4, legacyIPv6}
	}
	return []legacyKind{legacyIPv4}
}

var legacyVerdicts = map[int32]verdict{-1: verdictDrop, -2: verdictAccept, -5: verdictReturn}

// chains reads the legacy table "filter" in the calling thread's namespace.
func (k legacyKind) chains() (foreignChains, error) {
	s, err := unix.Socket(k.domain, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return nil, err
	}
	defer unix.Close(s)
	info := make([]byte, infoSize)
	copy(info, "filter")
	if err := getsockopt(s, k.level, getInfo, info); err != nil {
		return nil, err
	}
	size := binary.NativeEndian.Uint32(info[infoSize-4:])
	all := make([]byte, nameSize+8+size)
	copy(all, "filter")
	binary.NativeEndian.PutUint32(all[nameSize:], size)
	if err := getsockopt(s, k.level, getEntries, all); err != nil {
		return nil, err
	}
	return k.parse(info, all[nameSize+8:]), nil
}

// parse groups the entries of a table into chains. The kernel has already validated their sizes.
func (k legacyKind) parse(info, entries []byte) foreignChains {
	offset := func(list, hook int) int { return int(binary.NativeEndian.Uint32(info[list+4*hook:])) }
	starts, policies := map[int]*foreignChain{}, map[int]bool{}
	for hook, c := range map[int]*foreignChain{
		unix.NF_INET_LOCAL_IN:  {name: "INPUT", openings: inputOpenings},
		unix.NF_INET_FORWARD:   {name: "FORWARD", openings: forwardOpenings},
		unix.NF_INET_LOCAL_OUT: {name: "OUTPUT"},
	} {
		starts[offset(hookStarts, hook)], policies[offset(hookEnds, hook)] = c, true
	}
	// each calls take with each entry, its target, and the offset of the next entry.
	each := func(take func(at, next int, entry, target []byte)) {
		for at := 0; at+k.matches <= len(entries); {
			sizes := entries[at+k.sizes:]
			target, size := int(binary.NativeEndian.Uint16(sizes)), int(binary.NativeEndian.Uint16(sizes[2:]))
			take(at, at+size, entries[at:at+target], entries[at+target:at+size])
			at += size
		}
	}
	// A user-defined chain begins after an entry with the target ERROR, which holds the chain's
	// name.
	isHead := func(target []byte) bool { return unix.ByteSliceToString(target[2:targetSize-1]) == "ERROR" }
	each(func(_, next int, _, target []byte) {
		if isHead(target) && next < len(entries) {
			starts[next] = &foreignChain{name: unix.ByteSliceToString(target[targetSize:])}
		}
	})
	chains, c := foreignChains{}, &foreignChain{}
	each(func(at, _ int, entry, target []byte) {
		if starts[at] != nil {
			c = starts[at]
			chains[c.name] = c
		}
		switch {
		case isHead(target):
		case policies[at]:
			c.policyDrops = k.rule(entry, target, starts).verdict == verdictDrop
		default:
			c.rules = append(c.rules, k.rule(entry, target, starts))
		}
	})
	return chains
}

// rule parses a struct ipt_entry or ip6t_entry with its matches, and its target.
func (k legacyKind) rule(entry, target []byte, starts map[int]*foreignChain) foreignRule {
	var p ruleParser
	in, out := entry[k.devices:][:unix.IFNAMSIZ], entry[k.devices+unix.IFNAMSIZ:][:unix.IFNAMSIZ]
	protocolAt, flags := k.devices+4*unix.IFNAMSIZ, entry[k.flags]
	if flags&^(k.flagGoto|k.flagProtocol) != 0 || slices.ContainsFunc(entry[:protocolAt], func(b byte) bool { return b != 0 }) {
		p.narrow(scopeSome)
	}
	if binary.NativeEndian.Uint16(entry[protocolAt:]) != 0 {
		p.narrow(scopeGeneric)
	}
	if inverted := entry[k.flags+1]; inverted == 0 {
		p.outDevice = unix.ByteSliceToString(out)
	}
	p.namesOurs = unix.ByteSliceToString(in) == oursWildcard || unix.ByteSliceToString(out) == oursWildcard
	for matches := entry[k.matches:]; len(matches) >= targetSize; matches = matches[binary.NativeEndian.Uint16(matches):] {
		p.match(unix.ByteSliceToString(matches[2 : targetSize-1]))
	}
	if name := unix.ByteSliceToString(target[2 : targetSize-1]); name != "" {
		p.extension(name)
		return p.foreignRule
	}
	code := int32(binary.NativeEndian.Uint32(target[targetSize:]))
	p.verdict = legacyVerdicts[code]
	if next := starts[int(code)]; next != nil {
		if p.verdict, p.target = verdictJump, next.name; flags&k.flagGoto != 0 {
			p.verdict = verdictGoto
		}
	}
	return p.foreignRule
}

func getsockopt(s, level, option int, b []byte) error {
	size := uint32(len(b))
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(s), uintptr(level), uintptr(option),
		uintptr(unsafe.Pointer(&b[0])), uintptr(unsafe.Pointer(&size)), 0)
	runtime.KeepAlive(b)
	if errno != 0 {
		return errno
	}
	return nil
}
