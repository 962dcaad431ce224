package admission

import (
	"cmp"
	"context"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/access/idtoken"
	"warden/internal/access/oidcrule"
)

// This file completes the claims of an ID token with the provider's answers to the manager.

// gaps says why a login's mail address and groups match no binding. Each field may be nil. The
// bindings of other claims still match.
type gaps struct{ email, groups error }

// claims returns a copy of the token's claims, with the groups that the token leaves out, and
// without an unproven mail address.
func (o *OIDC) claims(ctx context.Context, issuer *api.OIDCIssuer, token *idtoken.Verified, accessToken string) (oidcrule.Claims, gaps) {
	var (
		info    oidcrule.Claims
		failure error
		missing gaps
	)
	forEmail := token.Browser && token.Claims.NeedsUserinfo()
	forGroups := token.Browser && token.Claims.LacksGroups() && oidcrule.WantsGroups(o.Registrar.cfg.Store.View().Operators(), issuer)
	if forEmail || forGroups {
		info, failure = o.Verifier.Userinfo(ctx, issuer, token, accessToken)
		failure = o.withoutCause(issuer, "userinfo", failure)
	}
	claims := token.Claims.WithUserinfo(info)
	missing.email = oidcrule.CheckEmail(issuer, claims, info)
	if missing.email != nil {
		delete(claims, "email")
		if forEmail {
			missing.email = cmp.Or(failure, missing.email)
		}
	}
	switch {
	case forGroups && failure != nil:
		missing.groups = failure
	case forGroups:
		groups, err := o.Verifier.Groups(ctx, issuer, token, accessToken, info)
		claims.AddGroups(groups)
		missing.groups = o.withoutCause(issuer, "groups", err)
	}
	return claims, missing
}

// withoutCause moves the cause of a failed request from the error to the log. The cause can name
// hosts of the managers' network, and the caller may be a stranger.
func (o *OIDC) withoutCause(issuer *api.OIDCIssuer, asked string, err error) error {
	if warden.CodeOf(err) != warden.CodeUnavailable {
		return err
	}
	o.Registrar.cfg.Logger.Warn("failed to ask an OIDC issuer about a person", "issuer", issuer.Name, "for", asked, "error", err)
	return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "this manager's request for the provider's %s has failed", asked),
		"try again. The manager's log tells an admin why")
}

// explain extends a refusal with the gaps, and with the result of oidcrule.Advice. It does not tell
// whether an unproven address is bound.
func (g gaps) explain(refusal error, advice string) error {
	if warden.CodeOf(refusal) != warden.CodeDenied {
		return refusal
	}
	text := refusal.Error()
	var hints []string
	if g.email != nil {
		text += "; its mail address is not proven, because " + g.email.Error()
		hints = append(hints, "if the address is bound, verify it at the provider")
	}
	if g.groups != nil {
		text += "; its groups are unknown, because " + g.groups.Error()
	}
	if advice != "" {
		hints = append(hints, advice)
	}
	cause := cmp.Or(g.groups, g.email)
	return warden.Hint(warden.Errorf(warden.CodeOf(cmp.Or(cause, refusal)), "", "%s", text),
		cmp.Or(warden.HintOf(cause), strings.Join(append(hints, warden.HintOf(refusal)), ". Otherwise ")))
}
