package api

import (
	"slices"
	"strings"
	"testing"
)

func TestCutCommand(t *testing.T) {
	most, long := slices.Repeat([]string{"a"}, imageCommandWordsMax), strings.Repeat("a", imageCommandBytesMax)
	for _, c := range [][2][]string{
		{nil, nil},
		{{"sh", "", "a\xff"}, {"sh", "", "a?"}},
		{most, most},
		{slices.Concat(most, most), slices.Concat(most, []string{"..."})},
		{{long}, {long}},
		{{"a", long, "b"}, {"a", long[1:], "..."}},
		{{long[1:] + "é"}, {long[1:], "..."}},
	} {
		for _, words := range c {
			if got := CutCommand(words); !slices.Equal(got, c[1]) {
				t.Errorf("CutCommand(%q) = %q, want %q", words, got, c[1])
			}
		}
	}
}
