package rules

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"iter"
	"strings"
	"time"

	"github.com/google/nftables"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
	"warden/internal/netdump"
)

// Reading large sets from the kernel is slow, so verifying them may take only a fraction of the
// time.
const (
	large = 5_000 // a set with more elements is large
	part  = 100   // slow checks take at most 1/part of the time
)

// mend calls load if the kernel's ruleset differs from the expected one. Otherwise it updates
// Warden's rules in other firewalls. If no rule on the host has changed since the last successful
// check, mend costs one short netlink request.
func (f *filter) mend(e *elements, load func() error) error {
	if e.isPending() || f.hasWrongOwner() {
		return load()
	}
	generation, err := f.now()
	if err != nil || generation == f.generation {
		return err
	}
	all := time.Now().After(f.nextLarge)
	same, err := netdump.Whole(func() (bool, error) { return f.isIntact(e, all) })
	// If another program keeps changing its rules, the kernel may interrupt every dump. mend then
	// treats the ruleset as changed and reloads it, which is safe even if the ruleset was intact.
	if err = ignore(err, nl.ErrDumpInterrupted); err != nil {
		return err
	}
	if !same {
		return load()
	}
	if f.openNeighbours() && all {
		f.generation = generation
	}
	return nil
}

// isIntact reports whether the kernel still has the loaded ruleset and the expected elements. It
// skips large sets unless all is true.
func (f *filter) isIntact(e *elements, all bool) (bool, error) {
	sum, _, err := f.digest()
	if err != nil || sum != f.sum {
		return false, err
	}
	begun := time.Now()
	for _, v := range f.families() {
		for _, s := range v.sets() {
			if len(e.has[s.content()]) > large && !all {
				continue
			}
			if same, err := f.hasElements(&s, e); err != nil || !same {
				return false, err
			}
		}
	}
	if all {
		f.nextLarge = time.Now().Add(part * time.Since(begun))
	}
	return true, nil
}

// remember stores the digest of the ruleset that was just loaded. If another program has deleted
// rules in the meantime, it stores a zero digest, so that the next isIntact returns false.
func (f *filter) remember() error {
	rules := 0
	sum, err := netdump.Whole(func() (sum [sha256.Size]byte, err error) {
		sum, rules, err = f.digest()
		return sum, err
	})
	if err != nil || rules != f.rules {
		sum = [sha256.Size]byte{}
	}
	f.sum, f.generation, f.nextLarge = sum, 0, time.Time{}
	// An interrupted dump means that another program changed a rule, maybe in another table.
	return ignore(err, nl.ErrDumpInterrupted)
}

// hasElements reports whether the kernel's set s holds exactly its elements in e.
func (f *filter) hasElements(s *set, e *elements) (bool, error) {
	if s.isWide() {
		return f.hasWide(s, e.wide[s.id])
	}
	want, found, wrong := e.has[s.content()], 0, 0
	err := f.read(s, func(k key, v value) {
		if w, ok := want[k]; !ok || w != v && s.chain == nil {
			wrong++
		}
		found++
	})
	return err == nil && wrong == 0 && found == len(want), err
}

// read calls take for each element of the kernel's set s.
func (f *filter) read(s *set, take func(key, value)) error {
	return f.readRaw(s, func(el []byte) { take(s.decode(el)) })
}

// readRaw calls take with the attributes of each element of the kernel's set s.
func (f *filter) readRaw(s *set, take func(el []byte)) error {
	table := s.family.table()
	ask := append(textAttribute(unix.NFTA_SET_ELEM_LIST_TABLE, table.Name), textAttribute(unix.NFTA_SET_ELEM_LIST_SET, s.name)...)
	return f.dump(unix.NFT_MSG_GETSETELEM, byte(table.Family), ask, func(m []byte) {
		for kind, list := range attributes(m) {
			if kind == unix.NFTA_SET_ELEM_LIST_ELEMENTS {
				for _, el := range attributes(list) {
					take(el)
				}
			}
		}
	})
}

// decode is the inverse of batch.element. It does not decode the chain of a verdict.
func (s *set) decode(el []byte) (k key, v value) {
	for kind, data := range attributes(el) {
		switch kind {
		case unix.NFTA_SET_ELEM_KEY:
			for _, b := range attributes(data) {
				decode(s.key, b, k[:])
			}
		case unix.NFTA_SET_ELEM_DATA:
			for _, b := range attributes(data) {
				if s.chain == nil {
					decode(s.value, b, v[:])
				}
			}
		case nftables.NFTA_SET_ELEM_KEY_END:
			var end key
			for _, b := range attributes(data) {
				decode(s.key, b, end[:])
			}
			v = value{end[0], end[2]}
		case unix.NFTA_SET_ELEM_FLAGS:
			if s.isRanges && binary.BigEndian.Uint32(data)&unix.NFT_SET_ELEM_INTERVAL_END != 0 {
				k[1] = 1
			}
		}
	}
	return k, v
}

// decode is the inverse of encode.
func decode(kinds []kind, b []byte, parts []uint32) {
	for i, k := range kinds {
		size := 4
		if k == kindDevice || k == kindAddress6 {
			size = 16
		}
		if len(b) < min(size, 2) {
			return
		}
		switch {
		case k == kindProtocol:
			parts[i] = uint32(b[0])
		case k == kindPort:
			parts[i] = uint32(binary.BigEndian.Uint16(b))
		case len(b) < size:
			return
		case k == kindNumber || k == kindNetwork || k == kindIndex:
			parts[i] = binary.NativeEndian.Uint32(b)
		case k == kindAddress6:
			parts[i] = of4(plainAddress(b[:size]))
		case k == kindDevice:
			_, _ = fmt.Sscanf(string(b[:size]), tasks[:3]+"%08x", &parts[i])
		default:
			parts[i] = binary.BigEndian.Uint32(b)
		}
		b = b[min(size, len(b)):]
	}
}

// now returns the generation of the ruleset, which the kernel increments with every nftables
// transaction of any program.
func (f *filter) now() (generation uint32, err error) {
	err = inside(f.netns, func() error {
		socket, err := openSocket()
		if err == nil {
			defer unix.Close(socket)
			generation, err = generationOn(socket)
		}
		return err
	})
	return generation, err
}

// generationOn is like now, with a socket that serves nothing else. The guard calls it five times a
// second, so it avoids package nl, which allocates 64 KiB for each reply.
func generationOn(socket int) (uint32, error) {
	req := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_NFTABLES<<8|unix.NFT_MSG_GETGEN, 0)
	req.AddRawData([]byte{unix.AF_UNSPEC, unix.NFNETLINK_V0, 0, 0})
	if _, err := unix.Write(socket, req.Serialize()); err != nil {
		return 0, err
	}
	// The kernel has queued its reply when the write returns.
	var reply [256]byte
	n, _, err := unix.Recvfrom(socket, reply[:], unix.MSG_DONTWAIT)
	const attributes = unix.NLMSG_HDRLEN + 4
	switch {
	case err != nil:
		return 0, err
	case n < attributes:
	case binary.NativeEndian.Uint16(reply[4:]) == unix.NLMSG_ERROR:
		return 0, unix.Errno(-int32(binary.NativeEndian.Uint32(reply[unix.NLMSG_HDRLEN:])))
	default:
		if generation := numberOf(reply[attributes:n], unix.NFTA_GEN_ID); generation != 0 {
			return generation, nil
		}
	}
	return 0, errors.New("the kernel did not report the generation of its ruleset")
}

// digest returns a hash of Warden's tables, chains and rules, and the number of rules. The rules
// have no packet counters, so the hash changes only if a program modifies them.
func (f *filter) digest() (sum [sha256.Size]byte, rules int, err error) {
	all := sha256.New()
	for _, v := range bothFamilies {
		n, err := f.writeTable(all, v.table())
		if err != nil {
			return sum, 0, err
		}
		rules += n
	}
	return [sha256.Size]byte(all.Sum(nil)), rules, nil
}

// writeTable adds a table with its chains and rules to a hash, and returns the number of rules.
func (f *filter) writeTable(to hash.Hash, of *nftables.Table) (rules int, err error) {
	// Leave out the use counts of tables and chains, because they change with the elements of maps.
	for _, ask := range []struct{ kind, use uint16 }{
		{unix.NFT_MSG_GETTABLE, unix.NFTA_TABLE_USE}, {unix.NFT_MSG_GETCHAIN, unix.NFTA_CHAIN_USE}, {unix.NFT_MSG_GETRULE, 0},
	} {
		err := f.dump(ask.kind, byte(of.Family), nil, func(m []byte) {
			isOurs := false
			for kind, data := range attributes(m) {
				if kind == 1 { // attribute 1 is the table's name in all three message types
					isOurs = strings.TrimRight(string(data), "\x00") == of.Name
				}
				if isOurs && kind != ask.use {
					to.Write(data)
				}
			}
			if isOurs && ask.kind == unix.NFT_MSG_GETRULE {
				rules++
			}
		})
		if err != nil {
			return 0, err
		}
	}
	return rules, nil
}

// dump requests all nftables objects of one kind and protocol family, and calls take for each
// message of the reply. The reply arrives in pieces of 32 KiB. Dumping a large set is slow, because
// the kernel walks the set from its start for each piece.
func (f *filter) dump(kind uint16, family byte, attributes []byte, take func(m []byte)) error {
	return f.ask(kind, unix.NLM_F_DUMP, family, attributes, take)
}

func (f *filter) ask(kind uint16, flags int, family byte, attributes []byte, take func(m []byte)) error {
	req := nl.NewNetlinkRequest(unix.NFNL_SUBSYS_NFTABLES<<8|int(kind), flags)
	req.AddRawData(append([]byte{family, unix.NFNETLINK_V0, 0, 0}, attributes...))
	return inside(f.netns, func() error {
		return req.ExecuteIter(unix.NETLINK_NETFILTER, 0, func(m []byte) bool {
			take(m[4:])
			return true
		})
	})
}

func textAttribute(kind uint16, s string) []byte {
	return nl.NewRtAttr(int(kind), nl.ZeroTerminated(s)).Serialize()
}

// attributes yields the attributes of a netlink message or of an attribute.
func attributes(b []byte) iter.Seq2[uint16, []byte] {
	return func(yield func(uint16, []byte) bool) {
		for len(b) >= unix.SizeofRtAttr {
			size := int(binary.NativeEndian.Uint16(b))
			if size < unix.SizeofRtAttr || size > len(b) {
				return
			}
			if !yield(binary.NativeEndian.Uint16(b[2:])&^(unix.NLA_F_NESTED|unix.NLA_F_NET_BYTEORDER), b[unix.SizeofRtAttr:size]) {
				return
			}
			b = b[min((size+3)&^3, len(b)):]
		}
	}
}
