// Package lazy compiles regular expressions at their first use. Every command of wardenctl and
// every child of the daemon initializes all packages of its program, but uses few of their
// patterns. Other costly values of a package use sync.OnceValue for the same reason.
package lazy

import (
	"os"
	"regexp"
	"strings"
	"sync"
)

// Regexp returns a function that returns the compiled pattern, and panics if the pattern is
// invalid. A test binary compiles the pattern at once, so that any test finds an invalid one.
func Regexp(pattern string) func() *regexp.Regexp {
	compiled := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
	if len(os.Args) > 0 && strings.HasSuffix(os.Args[0], ".test") {
		compiled()
	}
	return compiled
}
