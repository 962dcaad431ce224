package oidcrule

import (
	"fmt"
	"maps"
	"slices"

	"warden/api"
	"warden/internal/shellword"
)

// This file finds the bindings that are valid, but may admit strangers. The apply does not use it.

var (
	// accountClaims name one account for good.
	accountClaims = []string{"sub", "oid"}
	// userNameClaims name one account, but some providers let users choose them.
	userNameClaims = []string{"preferred_username", "upn", "unique_name", "username", "emails"}
	// ownerClaims say whose code a job runs. The claims about the person who has started the job
	// do not, because that person can start a job in a stranger's project. GitLab's job_project_id
	// does not either, because the code may come from a fork.
	ownerClaims = []string{
		// GitHub
		"repository", "repository_id", "repository_owner", "repository_owner_id", "enterprise", "enterprise_id", "workflow_ref",
		"project_id", "project_path", "namespace_id", "namespace_path", // GitLab
		"organization_id", "organization_slug", // Buildkite
		"repositoryUuid", "workspaceUuid", // Bitbucket
		"oidc.circleci.com/project-id", "oidc.circleci.com/org-id",
	}
)

func (b Binding) hasAny(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return b.Claims[name] != "" })
}

// narrows reports whether a claim can tell some users of a provider from the others.
func narrows(claim string) bool {
	return !slices.Contains(commonClaims, claim) && !slices.Contains(proofClaims, claim)
}

// IsPersonal reports whether the binding names one account, as opposed to a group or a project.
func (b Binding) IsPersonal() bool {
	return b.hasAny(accountClaims...) || b.hasAny(userNameClaims...) || b.hasAny("email")
}

// TrustsEmail reports whether the binding relies on the issuer's setting for mail addresses.
func (b Binding) TrustsEmail() bool {
	proves := func(name string) bool { return b.Claims[name] == "true" }
	return b.hasAny("email") && !b.hasAny(accountClaims...) && !slices.ContainsFunc(proofClaims, proves)
}

// Weaknesses returns a warning for each of the operator's bindings that may admit strangers. All
// mail bindings of an issuer get the same warning, because one command mends them all.
func Weaknesses(c *api.Cluster, operator string, bindings []string) (warnings []string) {
	for _, text := range bindings {
		b, err := ParseBinding(text)
		if err != nil || b.hasAny(accountClaims...) {
			continue
		}
		replace := func(why, better string) {
			warnings = append(warnings, fmt.Sprintf("operator %s: the binding %s %s: `wardenctl operator update %[1]s --oidc-add %[4]s --oidc-rm %[5]s`",
				operator, text, why, shellword.Quote(better), shellword.Quote(text)))
		}
		switch issuer := c.OIDCIssuer(b.Issuer); {
		case issuer.GetClientId() == "":
			if !b.hasAny(ownerClaims...) {
				replace("has no claim that is known to name an owner, so a job in a stranger's project may match it. "+
					"Add project_id, repository_id or sub", text+",CLAIM=VALUE")
			}
		case !slices.ContainsFunc(slices.Collect(maps.Keys(b.Claims)), narrows):
			replace("matches every user with a verified mail address. Bind sub, oid or a group instead", b.Issuer+":sub=SUBJECT")
		case b.TrustsEmail() && issuer.GetEmailProof() != api.EmailProof_EMAIL_PROOF_REQUIRED:
			warnings = append(warnings, emailWarning(issuer))
		case b.hasAny(userNameClaims...) && !b.hasAny("email"):
			replace("relies on a name that some providers let users choose. Bind sub or oid instead", b.Issuer+":sub=SUBJECT")
		}
	}
	return slices.Compact(warnings)
}

func emailWarning(i *api.OIDCIssuer) string {
	when := "unless the ID token calls the address unverified"
	if i.GetEmailProof() == api.EmailProof_EMAIL_PROOF_USERINFO {
		when = "if the provider does not say whether the address is verified"
	}
	return fmt.Sprintf("OIDC issuer %s: whoever enters a bound mail address at the provider can log in, %s. "+
		"Bind sub or oid instead of email, or admit only verified addresses with `wardenctl oidc update %[1]s --email-proof required`", i.GetName(), when)
}
