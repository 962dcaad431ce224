package policy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"

	"warden"
	"warden/api"
	"warden/internal/access/callrule"
)

// table has the rule of each action. An action is the full gRPC method name of a call of Control or
// Local. A local user may perform all of them, and is authorised by having access to the socket,
// which the socket's file mode and group control. Nodes may not call anything (I5).
var table = sync.OnceValue(func() map[string]*callrule.Rule { return callrule.Of(api.File_control_proto, api.File_local_proto) })

// Permit returns nil if the grants let the named operator make the call. For a call that concerns
// zones, this is only the first check: see Require. zone is the zone that the request names, or
// empty, and only appears in the refusal. Errors: CodeDenied.
func Permit(name string, grants []*api.Grant, action, zone string) error {
	n, known := table()[action]
	right := Right(strings.ToLower(n.GetRight().String()))
	switch {
	case !known:
		return warden.Errorf(warden.CodeDenied, "", "the action %q is unknown", warden.Clip(action))
	case n.Scope == callrule.Rule_AT_SOCKET:
		return warden.Hint(warden.Errorf(warden.CodeDenied, "", "only a user at the node's own socket may %s", n.May),
			"run the command on the node, or add `--host ssh://NODE`")
	case n.Scope == callrule.Rule_ANY_OPERATOR:
		return nil
	case Holds(grants, right, ""): // in the whole cluster
		return nil
	case n.Scope == callrule.Rule_IN_CLUSTER:
		return Refuse(name, n.May, right, "")
	case n.Scope == callrule.Rule_IN_ZONE && len(ZonesWith(grants, right)) > 0:
		return nil // The call must still require the right in each zone that it touches.
	}
	if warden.CheckName("zone", zone) != nil {
		zone = ""
	}
	if own := ZonesWith(grants, View); zone == "" && len(own) == 1 {
		zone = own[0]
	}
	return Refuse(name, n.May, right, cmp.Or(zone, "ZONE"))
}

// Require returns nil if the grants give the named operator the right in the zone. An empty
// zone asks for the right in the whole cluster. The refusal names the missing grant.
// Errors: CodeDenied.
func Require(name string, grants []*api.Grant, right Right, zone string) error {
	if Holds(grants, right, zone) {
		return nil
	}
	what := map[Right]string{View: "view", Logs: "read logs", Read: "read variables and config data, or attach to tasks", Deploy: "deploy",
		Drain: "drain or remove nodes", Maintain: "maintain nodes", Audit: "read the audit log"}[right]
	switch {
	case what == "":
		what = "do this"
	case right == Audit:
	case zone == "":
		what += " in all zones"
	default:
		what += " in zone " + warden.Clip(zone)
	}
	return Refuse(name, what, right, warden.Clip(zone))
}

// Refuse returns the refusal for an operator who lacks the right in the zone. what completes the
// sentence "alice may not …". The refusal names the least powerful role that would help.
func Refuse(name, what string, right Right, zone string) error {
	grant := LeastGrant(right, zone)
	err := warden.Errorf(warden.CodeDenied, "", "%s may not %s: the grant %s is missing", name, what, grant.Text())
	// People paste hints, and an operator may stand for a whole team. So no hint makes an admin,
	// or gives a grant for good.
	if grant.Role == Admin {
		return warden.Hint(err, "ask an admin to do this for you")
	}
	return warden.Hint(err, fmt.Sprintf("ask somebody who has that grant. An admin can also lend it to everybody who logs in as %s: "+
		"`wardenctl operator update %[1]s --grant-add %s --for 1h`", name, grant.Text()))
}

// LeastGrant returns the grant of the least powerful role that gives the right in the zone. An
// empty zone asks for the right in the whole cluster.
func LeastGrant(right Right, zone string) *api.Grant {
	switch i := slices.IndexFunc(roles, func(r Role) bool { return slices.Contains(r.Rights, right) && (zone != "" || !r.Zoned) }); {
	case i < 0:
		return &api.Grant{Role: Admin}
	case roles[i].Zoned:
		return &api.Grant{Role: roles[i].Name, Zones: []string{zone}}
	default:
		return &api.Grant{Role: roles[i].Name}
	}
}

// ZonesWith returns the zones that the grants name together with the right, sorted and distinct.
// Grants for the whole cluster name no zones.
func ZonesWith(grants []*api.Grant, right Right) (zones []string) {
	for _, g := range grants {
		if r, _ := RoleNamed(g.GetRole()); r.Zoned && slices.Contains(r.Rights, right) {
			zones = append(zones, g.GetZones()...)
		}
	}
	slices.Sort(zones)
	return slices.Compact(zones)
}

// OwnZone returns the zone for a new object whose request names none. That is the only zone in
// which the grants give the right. It returns "" if they give the right in all zones, so that the
// usual default applies. If they give the right in no zone, it prefers a zone that the operator
// sees, so that the refusal names a grant that would help. The caller must check the right.
// Errors: CodeInvalid if the grants give the right in several zones.
func OwnZone(grants []*api.Grant, right Right) (string, error) {
	switch zones := ZonesWith(grants, right); {
	case Holds(grants, right, ""):
		return "", nil
	case len(zones) == 0:
		if seen := ZonesWith(grants, View); len(seen) > 0 && !Holds(grants, View, warden.DefaultZone) {
			return seen[0], nil
		}
		return "", nil
	case len(zones) == 1:
		return zones[0], nil
	default:
		return "", warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the zone is missing, and you have grants for several"),
			"add --zone with one of these: "+strings.Join(zones, ", "))
	}
}
