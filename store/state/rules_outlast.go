package state

import (
	"slices"

	"warden"
	"warden/api"
	"warden/policy"
)

// outlasts refuses a record with which an admin whose grant ends could keep access afterwards. Such
// an admin may take access away, but gives none.
func (g *guard) outlasts(put *api.Object) error {
	if g == nil || g.gone != nil || g.limited() || policy.Holds(g.operator.LastingGrants(), policy.Administer, "") {
		return nil
	}
	o, t := put.GetOperator(), put.GetToken()
	if o != nil && givesAccess(as[*api.Operator](g.find(api.Kind_KIND_OPERATOR, o.GetId())), o) || t.GetOperatorId() != "" && t.GetRevokedNs() == 0 {
		return warden.Hint(warden.Errorf(warden.CodeDenied, "", "%s may not give grants, subjects or invitations: the grant admin ends, and these would outlast it",
			g.operator.GetName()), "ask an admin whose grant has no end, or run the command on a manager")
	}
	return nil
}

// givesAccess reports whether next has a subject, or a role in a zone, that old lacks. A grant with
// another end counts as new.
func givesAccess(old, next *api.Operator) bool {
	within := func(all, some []string) bool {
		return !slices.ContainsFunc(some, func(s string) bool { return !slices.Contains(all, s) })
	}
	return !within(old.GetSubjects(), next.GetSubjects()) || slices.ContainsFunc(next.GetGrants(), func(g *api.Grant) bool {
		return !slices.ContainsFunc(old.GetGrants(), func(was *api.Grant) bool { return was.Compare(g) == 0 && within(was.GetZones(), g.GetZones()) })
	})
}
