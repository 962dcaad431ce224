package state

import (
	"testing"
	"unicode"

	"golang.org/x/text/unicode/rangetable"
)

// When a Go release with a newer Unicode fails this test, add the new letters to foldedLater.
func TestHostNamesFoldAsInUnicode15(t *testing.T) {
	assigned := rangetable.Assigned("15.0.0")
	// Unicode 15.1 paired each of these letters with an older one.
	pairedLater := rangetable.New(0x1fd3, 0x1fe3, 0xfb06)
	folds := func(r rune) bool { return unicode.Is(assigned, r) && !unicode.Is(pairedLater, r) }
	for r := range unicode.MaxRune + 1 {
		for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
			if got, want := sameHostname(string(r), string(other)), folds(r) && folds(other); got != want {
				t.Errorf("sameHostname(%U, %U) = %v, want %v", r, other, got, want)
			}
		}
	}
}
