package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/report"
	"warden/identity"
	"warden/internal/access/idtoken"
	"warden/internal/access/oidcrule"
	"warden/internal/clients/finding"
	"warden/store"
)

// AddIssuer adds an identity provider. For an issuer that has the name and the URL, it replaces the
// settings and keeps the bindings. It refuses a new issuer whose keys the leader cannot fetch.
func AddIssuer(ctx context.Context, s *core.Call, r *api.AddIssuerRequest) (*api.ChangeReply, error) {
	op := "adding OIDC issuer " + warden.Clip(r.GetIssuer().GetName())
	added, err := r.GetIssuer(), oidcrule.CheckIssuer(r.GetIssuer())
	if err == nil && len(added.Keys) > 0 {
		_, err = idtoken.ParseKeys(added.Keys)
	}
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	added = api.Shallow(added)
	added.WantsGroups = false
	asked := added.EmailProof
	var usual, before api.EmailProof
	plan := func(c *api.Cluster) (bool, error) {
		if done, err := s.CheckBasis(op, c.Meta, r.Version); done || err != nil {
			return false, err
		}
		old := c.OIDCIssuer(added.Name)
		if old != nil && old.Url != added.Url {
			return false, warden.Hint(warden.Errorf(warden.CodeExists, op, "the name stands for %s", old.Url),
				fmt.Sprintf("choose another name, or first run `wardenctl oidc rm %s`, which removes its bindings", old.Name))
		}
		// A script that repeats the command without the setting must not weaken the issuer.
		before, added.EmailProof = oidcrule.EmailProofOf(old), cmp.Or(asked, old.GetEmailProof(), usual)
		c.OidcIssuers = append(slices.DeleteFunc(c.OidcIssuers, func(i *api.OIDCIssuer) bool { return i == old }), added)
		slices.SortFunc(c.OidcIssuers, func(a, b *api.OIDCIssuer) int { return cmp.Compare(a.Name, b.Name) })
		return !proto.Equal(old, added), cmp.Or(checkOwnIssuer(op, c), warden.Wrap(op, oidcrule.CheckIssuers(c.OidcIssuers)))
	}
	// The cheap refusals come before the request to the provider.
	v, err := s.Fresh(ctx)
	if err != nil {
		return nil, err
	}
	changed, err := plan(api.Clone(v.Cluster()))
	if err != nil {
		return nil, err
	}
	if changed && len(added.Keys) == 0 && s.IDTokens != nil {
		if err := s.IDTokens.Probe(ctx, added.Url); err != nil {
			// A transient code would make the client repeat the call at other managers.
			return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%v", err), cmp.Or(warden.HintOf(err),
				"check the URL. Managers need a route or HTTPS_PROXY to the provider, and must trust its CA; otherwise give --keys"))
		}
	}
	if changed {
		if usual, err = usualEmailProof(ctx, s, v.Cluster(), r.Issuer); err != nil {
			return nil, warden.Wrap(op, err)
		}
	}
	reply, err := Change(ctx, s, s.Rule.Action, plan)
	if err != nil {
		return nil, err
	}
	reply.Warnings = append(reply.Warnings, WeakBindings(s.Seen(), added.Name)...)
	if added.EmailProof > before {
		reply.Warnings = append(reply.Warnings, earlierMailLogins(s.Seen(), added.Name)...)
	}
	return reply, nil
}

// checkOwnIssuer refuses a cluster that would accept the tokens of its own tasks for logins. A
// deployer could otherwise start a task that logs in.
func checkOwnIssuer(op string, c *api.Cluster) error {
	for _, i := range c.GetOidcIssuers() {
		if oidcrule.SameIssuer(i.Url, identity.Issuer(c)) {
			return warden.Errorf(warden.CodeInvalid, op, "%s cannot issue both the tokens of this cluster's tasks and those for logins, "+
				"because any deployer could then log in", i.Url)
		}
	}
	return nil
}

// RemoveIssuer removes an identity provider. The store removes its bindings and their keys.
func RemoveIssuer(ctx context.Context, s *core.Call, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	reply, err := Change(ctx, s, s.Rule.Action, func(c *api.Cluster) (bool, error) {
		if done, err := s.CheckBasis("removing OIDC issuer "+warden.Clip(r.Reference), c.Meta, r.Version); done || err != nil {
			return false, err
		}
		old := c.OIDCIssuer(r.Reference)
		if old == nil && s.Request.Effect(s.Seen()) == nil {
			return false, oidcrule.NoIssuer(r.Reference)
		}
		c.OidcIssuers = slices.DeleteFunc(c.OidcIssuers, func(i *api.OIDCIssuer) bool { return i == old })
		return old != nil, nil
	})
	if err != nil {
		return nil, err
	}
	reply.SilentManagers = s.AwaitManagers(ctx, reply.Index)
	return reply, nil
}

// IssuerTroubles names the issuers whose keys this manager cannot fetch.
func IssuerTroubles(s *core.Call, c *api.Cluster) (found finding.List) {
	for _, i := range c.GetOidcIssuers() {
		if s.IDTokens == nil || len(i.Keys) > 0 {
			continue
		}
		if err := s.IDTokens.Trouble(i.Url); err != nil {
			found.Add(finding.IssuerUnreachable, i.Name, i.Url, err)
		}
	}
	return found
}

// BindingPatterns finds the bindings that take * for a wildcard.
func BindingPatterns(v *store.View) finding.List {
	var lines []string
	for _, o := range v.Operators() {
		lines = append(lines, oidcrule.Patterns(o.Name, o.OidcBindings)...)
	}
	slices.Sort(lines)
	return finding.BindingPattern.Each(report.First(lines, report.ProblemsMax, "%d more OIDC bindings have a *"))
}
