package access

import (
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/needs"
	"warden/internal/oidcrule"
	"warden/store"
)

// changedBindings returns the operator's bindings of claims after remove and then add are applied.
func changedBindings(s *core.Call, v *store.View, o *api.Operator, add, remove []string) ([]string, error) {
	if len(add)+len(remove) == 0 {
		return o.OidcBindings, nil
	}
	if max(len(add), len(remove)) > oidcrule.BindingsMax {
		return nil, warden.Errorf(warden.CodeTooLarge, "", "the request has more than %d bindings", oidcrule.BindingsMax)
	}
	if err := needs.OIDC.Check("", v.ApplyVersion()); err != nil {
		return nil, err
	}
	next := slices.Clone(o.OidcBindings)
	for _, typed := range remove {
		b, err := oidcrule.ParseBinding(typed)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(o.OidcBindings, b.String()) && s.Request.Effect(v) == nil {
			return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, "", "the operator does not have the binding %s", b),
				fmt.Sprintf("`wardenctl operator inspect %s` shows the bindings", o.Name))
		}
		next = slices.DeleteFunc(next, func(bound string) bool { return bound == b.String() })
	}
	for _, typed := range add {
		b, err := oidcrule.ParseBinding(typed)
		if err != nil {
			return nil, err
		}
		if b.AdmitsAnybody() {
			return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "any user of the provider can get a token that matches %s", b),
				"add a claim that names the owner, such as groups, sub, repository_id or project_id")
		}
		next = append(next, b.String())
	}
	slices.Sort(next)
	next = slices.Compact(next)
	return next, oidcrule.CheckBindings(v.Cluster(), next)
}
