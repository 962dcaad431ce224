package dashboard

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/policy"
)

// expiryRows returns the certificates, the operators' keys, and the tokens that can still be used.
func (s *scene) expiryRows() map[string]any {
	rows := map[string]any{}
	// add leaves out what has no end. warning is how long before the end attention is needed, or 0.
	add := func(key string, endNs int64, warning time.Duration, row expiryRow) {
		if row.Expires = millis(endNs); warning != 0 {
			row.Warn = millis(endNs - int64(warning))
		}
		if endNs != 0 {
			rows[row.Kind+" "+key] = row
		}
	}
	c := s.cluster
	root, issuing := expiryRow{Kind: "root CA", Name: "root CA"}, expiryRow{Kind: "issuing CA", Name: "issuing CA"}
	if s.holds(policy.View, "") { // Other roles do not see where the root key is.
		root.Detail, issuing.Detail = "its key is "+c.RootKeyPlace(), fmt.Sprintf("generation %d", c.GetIssuingGeneration())
		root.Step = new(s.step("See how to replace it", "swarm ca --help"))
		issuing.Step = new(s.rotateIssuing())
	}
	add("", clusterhealth.NotAfter(c.GetRootCert()), clusterhealth.CAWarning, root)
	add("", clusterhealth.NotAfter(c.GetIssuingCert()), clusterhealth.CAWarning, issuing)
	for id, n := range s.nodes {
		add(id, n.GetLeafNotAfterNs(), clusterhealth.LeafWarning(n), s.leafRow(n))
	}
	add("", clusterhealth.NotAfter(c.GetWorkloadCa().GetCert()), clusterhealth.CAWarning,
		expiryRow{Kind: "workload CA", Name: "workload CA", Detail: "signs the identities of tasks", Renews: true})
	for _, issuer := range []*api.CompanyIssuer{c.GetCompanyCa().Signing(s.now.UnixNano()), c.GetCompanyCa().Newest()} {
		row, warning := s.companyRow(issuer)
		add(issuer.GetSerial(), issuer.GetChainNotAfterNs(), warning, row)
	}
	for e, state := range clusterhealth.Externals(c.GetWorkloadCa(), s.now) {
		if state != clusterhealth.ExternalExpired {
			add(e.GetName(), e.GetNotAfterNs(), clusterhealth.ExternalWarning, expiryRow{Kind: "outside host", Name: e.GetName(), Detail: string(state),
				Step: new(s.step("See how to renew its certificate", "identity issue --help"))})
		}
	}
	for id, secret := range s.secrets {
		if v := s.versions[id]; v.GetNotAfterNs() != 0 {
			add(id, v.GetNotAfterNs(), clusterhealth.SecretWarning(v), expiryRow{Kind: "secret", Name: secret.GetName(), Secret: id,
				Renews: s.makers[secret.GetName()].GetSpec().GetSchedule() != nil, Step: new(s.rotation(secret))})
		}
	}
	names := map[string]string{}
	for _, o := range s.operators {
		names[o.GetId()] = o.GetName()
		for _, k := range o.GetKeys() {
			if k.GetOidc() == nil { // The end of a key from an ID token needs no action.
				add(k.GetId(), k.GetExpiresNs(), time.Duration(k.GetExpiresNs()-k.GetIssuedNs())/4, s.keyRow(o, k))
			}
		}
	}
	for _, t := range s.tokens {
		if clusterhealth.TokenStatus(t, s.now) == clusterhealth.TokenValid {
			add(t.GetId(), t.GetExpiresNs(), 0, s.tokenRow(t, names[t.GetOperatorId()]))
		}
	}
	return rows
}

// rotateIssuing returns the step that replaces the issuing CA.
func (s *scene) rotateIssuing() step {
	if place := s.cluster.GetRootPlace(); place == api.RootPlace_ROOT_PLACE_FILE || place == api.RootPlace_ROOT_PLACE_ORGANISATION {
		return step{Text: "To replace the issuing CA, " + s.cluster.HowToRotateIssuing()}
	}
	return s.needing(policy.Administer, "", s.step("Replace the issuing CA", "swarm ca --rotate-issuing"))
}

// companyRow returns the row of a company CA, and how long before its end it needs attention. A CA
// that has a successor needs none. `status` reports a successor that begins to sign too late.
func (s *scene) companyRow(issuer *api.CompanyIssuer) (row expiryRow, warning time.Duration) {
	row = expiryRow{Kind: "company CA", Name: "company CA", Detail: "serial " + issuer.GetSerial() + ", signed by " + issuer.GetSignedBy()}
	if issuer != s.cluster.GetCompanyCa().Newest() {
		row.Detail += "; signs until the overlap ends"
		return row, 0
	}
	row.Step = new(s.needing(policy.Administer, "", s.step("Request a new one", "identity company csr")))
	return row, clusterhealth.CompanyWarning(issuer)
}

func (s *scene) leafRow(n *api.Node) expiryRow {
	row := expiryRow{Kind: "node", Name: n.GetHostname(), Node: n.GetId(), Renews: true, Detail: n.EffectiveRole().Word() + " in zone " + n.GetZone()}
	// Roles with zones do not see the CA's generation.
	state := clusterhealth.CertificateOf(s.cluster, n, s.states[n.GetId()])
	if state == clusterhealth.CertificateNeedsApproval || state != clusterhealth.CertificateCurrent && s.holds(policy.View, "") {
		row.Detail += "; " + string(state)
	}
	if state == clusterhealth.CertificateNeedsApproval {
		row.Renews, row.Step = false, new(s.onNode(n, policy.Maintain, "Approve its renewal", "node approve %s"))
	}
	return row
}

func (s *scene) keyRow(o *api.Operator, k *api.OperatorKey) expiryRow {
	detail := "key " + k.GetId()
	if k.GetParentId() != "" {
		detail += ", exported for Docker's clients"
	}
	return expiryRow{Kind: "operator key", Name: o.GetName(), Detail: detail + "; " + api.GrantsText(o.GetGrants()), Renews: !k.GetStatic(),
		Step: new(s.needing(policy.Administer, "", s.step("Remove the key", "operator update %s --key-rm %s", reference(o.GetName(), o.GetId()), k.GetId())))}
}

// tokenRow returns the row of a join token, or of an invitation for the named operator.
func (s *scene) tokenRow(t *api.Token, operator string) expiryRow {
	if id := t.GetOperatorId(); id != "" {
		return expiryRow{Kind: "invitation", Name: cmp.Or(operator, id), Detail: "not used yet",
			Step: new(s.needing(policy.Administer, "", s.step("Withdraw it", "operator update %s --key-rm %s", cmp.Or(reference(operator, id), id), t.GetId())))}
	}
	zone, uses := cmp.Or(t.GetZone(), warden.DefaultZone), "unlimited uses"
	if t.GetUsesMax() > 0 {
		uses = fmt.Sprintf("%d of %d uses left", t.GetUsesMax()-t.GetUses(), t.GetUsesMax())
	}
	detail := fmt.Sprintf("for %ss in zone %s, %s", t.GetRole().Word(), zone, uses)
	if bound := strings.TrimSpace(t.GetHostname() + " " + t.GetCidr()); bound != "" {
		detail += ", bound to " + bound
	}
	if t.GetRole() == api.Role_ROLE_MANAGER {
		zone = ""
	}
	return expiryRow{Kind: "join token", Name: t.GetId(), Detail: detail, Step: new(s.needing(policy.Maintain, zone, s.step("Revoke it", "swarm token revoke %s", t.GetId())))}
}
