// Package policy makes authorisation decisions: whether a subject may perform an action, whether an
// operator's grants give a right in a zone, whether a secret may enter a zone, and whether a task
// may run on a node. It returns each decision with its reason, and leaves enforcement to the
// caller.
//
// It does not admit nodes (package tokens), issue certificates (package ca) or check records. The
// caller has already authenticated the subject and looked up its record (I4). The package is pure:
// it has no I/O, clock or state.
//
// Invariants:
//   - Everything that the table does not allow is denied, including unknown actions and zones
//     (I11).
//   - Every denial has a reason.
package policy

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"warden"
	"warden/api"
)

// Kinds of subjects.
const (
	// a local user, identified by the kernel (SO_PEERCRED); Name is the decimal uid
	KindUID      = "uid"
	KindNode     = "node"     // Name is the node ID in the leaf
	KindSystem   = "system"   // a part of a manager that acts on its own
	KindOperator = "operator" // Name is the name in the operator's record
)

// Subject is an authenticated caller. Name is never empty (I12).
type Subject struct{ Kind, Name string }

// SystemViews is the part of a manager that computes the views of zones.
var SystemViews = Subject{KindSystem, "views"}

// String returns "kind:name".
func (s Subject) String() string { return s.Kind + ":" + s.Name }

// Decision says whether something is allowed, and why.
type Decision struct {
	Allow  bool
	Reason string
}

// Err returns nil if the decision allows the action. Otherwise it returns a CodeDenied error with
// op and the reason.
func (d Decision) Err(op string) error {
	if d.Allow {
		return nil
	}
	return warden.Errorf(warden.CodeDenied, op, "%s", d.Reason)
}

func allow(format string, args ...any) Decision { return Decision{true, fmt.Sprintf(format, args...)} }
func deny(format string, args ...any) Decision  { return Decision{false, fmt.Sprintf(format, args...)} }

// Actions returns all known actions, sorted.
func Actions() []string { return slices.Sorted(maps.Keys(table())) }

// Decide decides whether s may perform action, such as "/warden.v1.Control/CreateSecret", on
// resource. resource is a reference to an object, or empty. It only appears in the reason. Decide
// knows no grants, so it denies every operator: use Permit for them.
func Decide(s Subject, action, resource string) Decision {
	_, known := table()[action]
	switch {
	case !known:
		return deny("the action %q is unknown", warden.Clip(action))
	case s.Kind == KindUID && !validUID(s.Name):
		return deny("the caller is not identified")
	case s.Kind == KindUID:
		return allow("%s may %s%s: it has access to the local socket", s, action, of(resource))
	case s == SystemViews && action == api.Control_List_FullMethodName:
		return allow("%s may %s%s: the views of zones say which nodes are up", s, action, of(resource))
	case s.Kind == KindSystem && s != SystemViews && action == api.Control_RemoveNode_FullMethodName:
		return allow("%s may %s%s: a root rotation expels the nodes that miss its deadline", s, action, of(resource))
	case s.Kind == KindNode:
		return deny("a node may not %s%s: nodes may not use the control API", action, of(resource))
	case s.Kind == KindOperator:
		return deny("an operator may not %s%s without a grant", action, of(resource))
	}
	return deny("subjects of kind %q may not %s", warden.Clip(s.Kind), action)
}

func validUID(s string) bool {
	n, err := strconv.ParseUint(s, 10, 32)
	return err == nil && strconv.FormatUint(n, 10) == s
}

func of(resource string) string {
	if resource == "" {
		return ""
	}
	return fmt.Sprintf(" %q", warden.Clip(resource))
}

// SecretMayEnter decides whether a secret that is restricted to secretZones may enter nodeZone.
// Empty secretZones allow every zone. known reports whether a zone is declared. The decision is a
// denial if any of the zones is undeclared, or if known is nil (I6, I11).
func SecretMayEnter(secretZones []string, nodeZone string, known func(zone string) bool) Decision {
	if d := declared(nodeZone, "the node's", known); !d.Allow {
		return d
	}
	for _, z := range secretZones {
		if d := declared(z, "the secret's", known); !d.Allow {
			return d
		}
	}
	switch {
	case len(secretZones) == 0:
		return allow("it may enter any zone")
	case slices.Contains(secretZones, nodeZone):
		return allow("it may enter zone %q", nodeZone)
	case len(secretZones) == 1:
		return deny("it may enter zone %q only, not %q", secretZones[0], nodeZone)
	}
	return deny("zone %q is not among the %d zones that it may enter", nodeZone, len(secretZones))
}

// TaskMayRun decides whether a task in taskZone may run on a node in nodeZone. The zones must be
// equal and declared.
func TaskMayRun(taskZone, nodeZone string, known func(zone string) bool) Decision {
	if d := declared(taskZone, "the task's", known); !d.Allow {
		return d
	}
	if d := declared(nodeZone, "the node's", known); !d.Allow {
		return d
	}
	if taskZone != nodeZone {
		return deny("the task is in zone %q, the node in zone %q", taskZone, nodeZone)
	}
	return allow("task and node are in zone %q", nodeZone)
}

func declared(zone, whose string, known func(string) bool) Decision {
	switch {
	case zone == "":
		return deny("%s zone is not set", whose)
	case known == nil:
		return deny("the list of declared zones is missing")
	case !known(zone):
		return deny("%s zone %q is not declared", whose, warden.Clip(zone))
	}
	return allow("")
}
