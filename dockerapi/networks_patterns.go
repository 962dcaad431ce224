package dockerapi

import (
	"net/http"
	"regexp"
	"regexp/syntax"
	"slices"
)

// patternsMax bounds the regular expressions of one filter together: both their bytes and their
// patternSize. A short expression can compile to a program of hundreds of megabytes, because the
// compiler writes out a repetition such as {1000}.
const patternsMax = 8 << 10

var errPatternsTooLarge = dockerError(http.StatusBadRequest,
	"invalid filter: the patterns are too large; they may have %d characters together, with repetitions written out", patternsMax)

// patterns returns the test for a filter whose values are regular expressions. As in Docker, an
// invalid expression matches nothing.
func patterns(values []string) (func(string) bool, error) {
	var compiled []*regexp.Regexp
	total := 0
	for _, v := range values {
		if total += len(v); total > patternsMax {
			return nil, errPatternsTooLarge
		}
		tree, err := syntax.Parse(v, syntax.Perl)
		if err != nil {
			continue
		}
		if total += max(0, patternSize(tree)-len(v)); total > patternsMax {
			return nil, errPatternsTooLarge
		}
		if re, err := regexp.Compile(v); err == nil {
			compiled = append(compiled, re)
		}
	}
	return func(text string) bool {
		return len(values) == 0 || slices.ContainsFunc(compiled, func(re *regexp.Regexp) bool { return re.MatchString(text) })
	}, nil
}

// patternSize estimates the size of an expression with its repetitions written out. Any result
// above patternsMax means only that the expression is too large.
func patternSize(re *syntax.Regexp) int {
	size := max(1, len(re.Rune))
	for _, sub := range re.Sub {
		size += patternSize(sub)
	}
	return min(size*max(1, re.Min, re.Max), patternsMax+1)
}
