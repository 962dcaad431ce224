package restore

import (
	"slices"
	"strings"

	"warden/api"
	"warden/internal/access/oidcrule"
	"warden/store"
)

// repeatIssuerRemovals removes the issuers of ID tokens that are gone at the end of the export, or
// have another URL there. The store removes their bindings with them.
func (r *restorer) repeatIssuerRemovals() error {
	c := api.Clone(r.seed.View().Cluster())
	f := r.Later.of(api.Kind_KIND_CLUSTER, c.Id)
	if !f.touched("oidc_issuers") {
		return nil
	}
	remaining := map[string]bool{}
	for _, text := range f.fields["oidc_issuers"] {
		nameAndURL, _, _ := strings.Cut(text, " ")
		remaining[nameAndURL] = true
	}
	var kept []*api.OIDCIssuer
	for _, issuer := range c.OidcIssuers {
		if remaining[issuer.Name+"="+issuer.Url] {
			kept = append(kept, issuer)
		} else {
			r.Repeated = append(r.Repeated, "removed the OIDC issuer "+issuer.Name)
		}
	}
	if len(kept) == len(c.OidcIssuers) {
		return nil
	}
	c.OidcIssuers = kept
	return r.seed.Apply(action, store.Put(c, c.Meta.Version))
}

// lockOperatorsOut removes all keys, bound subjects and bindings of claims, because any of them may
// have been taken away after the backup.
func (r *restorer) lockOperatorsOut() error {
	var ops []*api.Operation
	for _, o := range r.seed.View().Operators() {
		next := api.Clone(o)
		next.Keys, next.Subjects, next.OidcBindings = nil, nil, nil
		if bindings := r.Later.remainingBindings(o); len(bindings) > 0 {
			r.Warnings = append(r.Warnings, "operator "+o.Name+" has lost its OIDC bindings. The cluster's file brings them back. "+
				"If you have none, check the issuers in `wardenctl oidc ls`, "+
				"and add the bindings that still hold with `wardenctl operator update "+o.Name+" --oidc-add`: "+strings.Join(bindings, "; "))
			if slices.ContainsFunc(bindings, func(b string) bool { return oidcrule.WouldWiden(o, b) }) {
				r.Warnings = append(r.Warnings, "operator "+o.Name+" had bindings from release 0.4. "+
					"Unlike those, a new binding "+oidcrule.Widening)
			}
		}
		ops = append(ops, store.Put(next, o.Meta.Version))
	}
	r.Operators = len(ops)
	return r.applyAll(ops)
}

// remainingBindings returns the operator's bindings without those that the export shows as removed.
func (l *Later) remainingBindings(o *api.Operator) []string {
	f := l.of(api.Kind_KIND_OPERATOR, o.Id)
	return slices.DeleteFunc(slices.Clone(o.OidcBindings), func(binding string) bool {
		return f.touched("oidc_bindings") && !slices.Contains(f.fields["oidc_bindings"], binding)
	})
}
