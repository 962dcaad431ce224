package state

import (
	"strings"
	"unicode"
)

// A host name may have any letters, and each Go release brings its own version of Unicode. All
// replicas must compare host names alike, so the rules ignore case exactly as Unicode 15.0 does.

// foldedLater covers at least one letter of each case pair that Unicode added after 15.0. These
// letters match only themselves.
var foldedLater = &unicode.RangeTable{
	R16: []unicode.Range16{
		{Lo: 0x1c89, Hi: 0x1c8a, Stride: 1},
		{Lo: 0x1fd3, Hi: 0x1fe3, Stride: 0x10},
		{Lo: 0xa7cb, Hi: 0xa7cf, Stride: 1},
		{Lo: 0xa7d2, Hi: 0xa7d4, Stride: 2},
		{Lo: 0xa7da, Hi: 0xa7dc, Stride: 1},
		{Lo: 0xfb05, Hi: 0xfb06, Stride: 1},
	},
	R32: []unicode.Range32{
		{Lo: 0x10d50, Hi: 0x10d85, Stride: 1},
		{Lo: 0x16ea0, Hi: 0x16ed3, Stride: 1},
	},
}

// foldedKey returns a key that two names share exactly if they differ only in case.
func foldedKey(name string) string {
	return strings.Map(leastCase, name)
}

// leastCase returns the smallest of the letters that differ from r only in case.
func leastCase(r rune) rune {
	if unicode.Is(foldedLater, r) {
		return r
	}
	least := r
	for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
		if !unicode.Is(foldedLater, other) {
			least = min(least, other)
		}
	}
	return least
}

// sameHostname reports whether two host names differ at most in case.
func sameHostname(a, b string) bool {
	return foldedKey(a) == foldedKey(b)
}
