// Package namelist keeps the lists of names in messages short.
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
