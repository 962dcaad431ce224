package cluster

import (
	"context"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/report"
	"warden/internal/access/oidcrule"
	"warden/store"
)

// This file chooses how an issuer proves who logs in, and reports where that proof is weak.

// usualEmailProof checks the requested setting, i.EmailProof. It returns the default, which applies
// if neither the request nor the stored issuer has a setting. Errors: CodeInvalid.
func usualEmailProof(ctx context.Context, s *core.Call, c *api.Cluster, i *api.OIDCIssuer) (api.EmailProof, error) {
	if api.EmailProof_name[int32(i.EmailProof)] == "" {
		return 0, warden.Errorf(warden.CodeInvalid, "", "the setting for the proof of mail addresses is unknown")
	}
	wanted := i.EmailProof == api.EmailProof_EMAIL_PROOF_USERINFO
	isNew := c.OIDCIssuer(i.Name).GetClientId() == ""
	if (wanted || isNew) && i.ClientId != "" && len(i.Keys) == 0 && s.HasUserinfo != nil {
		switch has, err := s.HasUserinfo(ctx, i.Url); {
		case err != nil:
			// A transient code would make the client repeat the call at other managers.
			return 0, warden.Errorf(warden.CodeInvalid, "", "%v", err)
		case has:
			return api.EmailProof_EMAIL_PROOF_USERINFO, nil
		}
	}
	if wanted {
		return 0, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "managers can ask userinfo only if the provider has it, "+
			"and the issuer has --client-id and no --keys"), "give --email-proof required")
	}
	return 0, nil
}

// WeakBindings warns of the bindings that may admit strangers. An empty issuer stands for all.
func WeakBindings(v *store.View, issuer string) (lines []string) {
	for _, o := range v.Operators() {
		bindings := slices.DeleteFunc(slices.Clone(o.OidcBindings), func(b string) bool { return issuer != "" && api.IssuerOf(b) != issuer })
		lines = append(lines, oidcrule.Weaknesses(v.Cluster(), o.Name, bindings)...)
	}
	slices.Sort(lines)
	return report.First(slices.Compact(lines), report.ProblemsMax, "%d more OIDC bindings may admit strangers")
}

// earlierMailLogins warns of the valid keys that mail bindings admitted before the issuer became
// stricter.
func earlierMailLogins(v *store.View, issuer string) []string {
	var last int64
	for _, o := range v.Operators() {
		for _, k := range o.Keys {
			if b, err := oidcrule.ParseBinding(k.GetOidc().GetBinding()); err == nil && b.Issuer == issuer && b.TrustsEmail() {
				last = max(last, k.ExpiresNs)
			}
		}
	}
	if last <= time.Now().UnixNano() {
		return nil
	}
	return []string{"earlier logins with a mail address work until " + warden.FormatTime(time.Unix(0, last)) +
		". `wardenctl audit ls --action 'log in' --since 12h` lists them, and `wardenctl operator logout PERSON` ends them"}
}
