// Package actorname names the author of a call in a text for people. The name of an api.Actor alone
// can be a bare number. Logs and the filters of the audit log spell an actor as KIND:NAME instead.
package actorname

import (
	"strings"

	"warden/policy"
)

// Text returns "alice" for an operator, and adds the kind for all others, as in "uid 1000". An
// operator's name has no space, so no operator can pass for another kind of actor.
func Text(kind, name string) string {
	switch {
	case kind == policy.KindOperator:
		return name
	case kind == policy.KindUID && name == "0":
		return "root (uid 0)"
	}
	return strings.TrimSpace(kind + " " + name)
}
