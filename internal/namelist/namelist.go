// Package namelist words the lists of names and the counts in messages.
package namelist

import (
	"fmt"
	"strings"
)

// Some joins the first names, at most shown of them, and counts the rest: "a, b and 3 more".
func Some(names []string, shown int) string {
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}

// Plural returns the number with the form that agrees with it: "1 worker" or "2 workers".
func Plural(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", n, many)
}
