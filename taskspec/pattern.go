package taskspec

import (
	"regexp"
	"sync"
)

// lazyPattern compiles a pattern at its first use. The executors' helper imports this package and
// starts twice for each task, but needs few of the patterns.
func lazyPattern(text string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(text) })
}
