package access

import (
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/report"
	"warden/internal/access/oidcrule"
	"warden/internal/shellword"
	"warden/policy"
	"warden/store"
)

// changeBindings applies remove and then add to the bindings of claims in o. Adding a binding that
// o still has does not make it wide, so a script that repeats its commands admits nobody new.
func changeBindings(s *core.Call, v *store.View, o *api.Operator, add, remove []string) (warnings []string, err error) {
	if len(add)+len(remove) == 0 {
		return nil, nil
	}
	if max(len(add), len(remove)) > oidcrule.BindingsMax {
		return nil, warden.Errorf(warden.CodeTooLarge, "", "the request has more than %d bindings", oidcrule.BindingsMax)
	}
	next, spellings, err := withoutBindings(s, v, o, remove)
	if err != nil {
		return nil, err
	}
	for _, typed := range add {
		b, err := oidcrule.ParseBinding(typed)
		if err != nil {
			return nil, err
		}
		if b.AdmitsAnybody() {
			return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "any user of the provider can get a token that matches %s", b),
				"add a claim that names the owner, such as groups or sub for people, and repository_id or project_id for jobs")
		}
		text := b.String()
		if !slices.Contains(next, text) {
			o.WideOidcBindings = append(o.WideOidcBindings, text)
		}
		if oidcrule.WouldWiden(o, text) {
			warnings = append(warnings, fmt.Sprintf("the binding %s follows the rules of release 0.4. "+
				"You can run `wardenctl operator update %s --oidc-rm %s --oidc-add %[3]s`. The binding then %s",
				text, o.Name, shellword.Quote(text), oidcrule.Widening))
		}
		next = append(next, text)
	}
	slices.Sort(next)
	o.OidcBindings = slices.Compact(next)
	o.WideOidcBindings = oidcrule.WideBindings(o)
	return append(warnings, spellingWarnings(o, spellings)...), oidcrule.CheckBindings(v.Cluster(), o.OidcBindings)
}

// withoutBindings returns the operator's bindings without those in remove. If one spelling of a
// mail address ignores case, all its spellings are removed together, or the person would keep
// access. others has the spellings that remove does not name, whether or not they stay.
func withoutBindings(s *core.Call, v *store.View, o *api.Operator, remove []string) (kept, others []string, err error) {
	var named, gone []string
	for _, typed := range remove {
		b, err := oidcrule.ParseBinding(typed)
		if err != nil {
			return nil, nil, err
		}
		spellings, wide := oidcrule.Spellings(o, b)
		if wide {
			gone = append(gone, spellings...)
		} else if !slices.Contains(spellings, b.String()) && s.Request.Effect(v) == nil {
			return nil, nil, warden.Hint(warden.Errorf(warden.CodeNotFound, "", "the operator does not have the binding %s", b),
				fmt.Sprintf("`wardenctl operator inspect %s` shows the bindings", o.Name))
		}
		named, others = append(named, b.String()), append(others, spellings...)
	}
	isNamed := func(text string) bool { return slices.Contains(named, text) }
	kept = slices.DeleteFunc(slices.Clone(o.OidcBindings), func(text string) bool { return isNamed(text) || slices.Contains(gone, text) })
	slices.Sort(others)
	return kept, slices.DeleteFunc(slices.Compact(others), isNamed), nil
}

// spellingWarnings says what has become of the other spellings of removed mail addresses.
func spellingWarnings(o *api.Operator, spellings []string) (warnings []string) {
	for _, text := range spellings {
		if slices.Contains(o.OidcBindings, text) {
			warnings = append(warnings, fmt.Sprintf("the mail address is still bound in another spelling. To shut the person out, "+
				"run `wardenctl operator update %s --oidc-rm %s`", o.Name, shellword.Quote(text)))
		} else {
			warnings = append(warnings, fmt.Sprintf("the binding %s is removed, because it is another spelling of the same address", text))
		}
	}
	return warnings
}

// bindingWarnings warns of the new bindings that may admit strangers or nobody, and of a new admin
// grant for an operator that already had a binding for a group or a project. now is nil for a new
// operator.
func bindingWarnings(v *store.View, now, next *api.Operator) []string {
	var added, shared []string
	for _, text := range next.OidcBindings {
		if !slices.Contains(now.GetOidcBindings(), text) {
			added = append(added, text)
		} else if b, _ := oidcrule.ParseBinding(text); !b.IsPersonal() {
			shared = append(shared, text)
		}
	}
	warnings := append(oidcrule.Patterns(next.Name, added), oidcrule.Weaknesses(v.Cluster(), next.Name, added)...)
	if len(shared) > 0 && policy.Holds(next.Grants, policy.Administer, "") && !policy.Holds(now.GetGrants(), policy.Administer, "") {
		warnings = append(warnings, fmt.Sprintf("everybody who matches %s is now an admin. If you meant one person, "+
			"run `wardenctl operator update %s --grant-rm admin`, and create an operator for that person", report.Some(shared), next.Name))
	}
	return warnings
}
