package yamlfile

import (
	"iter"
	"math"
	"strconv"
	"strings"

	"warden"
)

// Printable quotes s only if a terminal would not show it as it is.
func Printable(s string) string {
	if q := strconv.Quote(warden.Clip(s)); strings.ReplaceAll(q[1:len(q)-1], `\\`, `\`) != s {
		return q
	}
	return s
}

// Nearest returns the known word of which word is probably a misspelling, or "".
func Nearest(word string, known iter.Seq[string]) string {
	best, least := "", min(len(word)/3+1, 3)+1
	for candidate := range known {
		if d := Distance(strings.ToLower(word), strings.ToLower(candidate)); d < least || d == least && best != "" && candidate < best {
			best, least = candidate, d
		}
	}
	return best
}

// Distance returns the number of edits that turn a into b, or a large number for long texts.
func Distance(a, b string) int {
	if len(a) > 64 || len(b) > 64 {
		return math.MaxInt
	}
	var row [65]int
	for j := range len(b) + 1 {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0]++
		for j := range len(b) {
			if a[i] != b[j] {
				diagonal++
			}
			diagonal, row[j+1] = row[j+1], min(diagonal, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
