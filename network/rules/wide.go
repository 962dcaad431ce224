package rules

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
)

// A host's IPv6 address or the name of its device does not fit into a key, and larger keys would
// cost memory for every task. The few sets with such keys are therefore kept in the kernel's
// format. They are small and seldom change, so each change rewrites the whole set.

// wideElement is an element of such a set.
type wideElement struct {
	key   string
	end   string // see set.hasEnds
	isEnd bool   // see set.isRanges
}

type wideSet map[wideElement]bool

// wideKey returns the key for an address, with an optional protocol and port.
func wideKey(a netip.Addr, protocolAndPort ...uint32) string {
	kinds := []kind{kindProtocol, kindPort}[:len(protocolAndPort)]
	return string(encode(a.AsSlice(), kinds, protocolAndPort))
}

func (s wideSet) add(a netip.Addr, protocolAndPort ...uint32) {
	s[wideElement{key: wideKey(a, protocolAndPort...)}] = true
}

// wideRanges returns the elements of an interval set that holds the prefixes.
func wideRanges(prefixes []netip.Prefix) wideSet {
	s := wideSet{}
	for first, behind := range ranges(prefixes) {
		s.add(first)
		if behind.IsValid() {
			s[wideElement{key: wideKey(behind), isEnd: true}] = true
		}
	}
	return s
}

// replaceWide sets the whole content of such a set.
func (e *elements) replaceWide(set int, next wideSet) {
	if !maps.Equal(e.wide[set], next) {
		e.wide[set] = next
		e.changedWide[set] = true
	}
}

// allWide adds all elements of a set. It sorts them, because the end of a range must follow its
// start.
func (t *batch) allWide(s *set, has wideSet) {
	sorted := slices.SortedFunc(maps.Keys(has), func(a, b wideElement) int { return strings.Compare(a.key, b.key) })
	t.list(unix.NFT_MSG_NEWSETELEM, s, len(sorted), func(i int) {
		e := sorted[i]
		if e.isEnd {
			t.number(unix.NFTA_SET_ELEM_FLAGS, unix.NFT_SET_ELEM_INTERVAL_END)
		}
		t.nest(unix.NFTA_SET_ELEM_KEY|nested, func() { t.attribute(unix.NFTA_DATA_VALUE, []byte(e.key)) })
		if s.hasEnds {
			t.nest(nftables.NFTA_SET_ELEM_KEY_END|nested, func() { t.attribute(unix.NFTA_DATA_VALUE, []byte(e.end)) })
		}
	})
}

// hasWide reports whether the kernel's set s holds exactly the elements in want.
func (f *filter) hasWide(s *set, want wideSet) (bool, error) {
	found := wideSet{}
	err := f.readRaw(s, func(el []byte) {
		part := func(kind uint16) string { return string(attribute(attribute(el, kind), unix.NFTA_DATA_VALUE)) }
		isEnd := numberOf(el, unix.NFTA_SET_ELEM_FLAGS)&unix.NFT_SET_ELEM_INTERVAL_END != 0
		found[wideElement{part(unix.NFTA_SET_ELEM_KEY), part(nftables.NFTA_SET_ELEM_KEY_END), isEnd}] = true
	})
	return err == nil && maps.Equal(found, want), err
}
