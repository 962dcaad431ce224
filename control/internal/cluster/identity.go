package cluster

import (
	"fmt"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/report"
	"warden/identity"
	"warden/internal/keys/jwtsvid"
)

// setIssuer applies the request's issuer of tokens to c.
func setIssuer(op string, c *api.Cluster, r *api.UpdateClusterRequest) (changed bool, warnings []string, err error) {
	issuer, old := r.GetIdentityIssuer(), identity.Issuer(c)
	if r.IdentityIssuer == nil || issuer == c.IdentityIssuer {
		return false, nil, nil
	}
	if err := identity.CheckIssuer(issuer); err != nil && issuer != "" {
		return false, nil, warden.Wrap(op, err)
	}
	if c.IdentityIssuer = issuer; len(c.WorkloadCa.TokenKeys()) > 0 && identity.Issuer(c) != old {
		warnings = []string{"all tasks get new tokens at once, which verifiers that expect the issuer " + old + " refuse"}
	}
	forAWS := jwtsvid.Claims{Issuer: issuer, Audience: jwtsvid.AWSAudience}
	return true, append(warnings, forAWS.CloudWarnings()...), nil
}

// setIdentities applies the request's issuer, trust domain and SVID lifetime to c. A CA belongs to
// one trust domain, so a new domain discards the workload CA. The store refuses a new domain while
// identities are in use.
func setIdentities(op string, c *api.Cluster, r *api.UpdateClusterRequest) (changed bool, warnings []string, err error) {
	ttl := time.Duration(r.IdentityTtlNs)
	if changed, warnings, err = setIssuer(op, c, r); err != nil || ttl == 0 && r.TrustDomain == "" {
		return changed, warnings, err
	}
	if ttl != 0 && ttl != identity.TTL(c, nil) {
		if ttl < warden.IdentityTTLMin || ttl > warden.IdentityTTLMax {
			return false, nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "an SVID lifetime of %s is out of range", ttl),
				fmt.Sprintf("give one from %s to %s", warden.IdentityTTLMin, warden.FormatSpan(warden.IdentityTTLMax)))
		}
		c.IdentityTtlNs, changed = r.IdentityTtlNs, true
	}
	if r.TrustDomain == "" || r.TrustDomain == identity.TrustDomain(c) {
		return changed, warnings, nil
	}
	if err := identity.CheckTrustDomain(c, r.TrustDomain); err != nil {
		return false, nil, warden.Wrap(op, err)
	}
	if c.WorkloadCa != nil {
		warnings = append(warnings, "the workload CA of "+identity.TrustDomain(c)+
			" is discarded: `wardenctl identity rotate` creates a new one, and outsiders need its bundle")
		if len(c.WorkloadCa.TokenKeys()) > 0 {
			warnings = append(warnings, "the key for tokens is discarded too: run `wardenctl identity publish` again")
		}
		var hosts []string
		for _, e := range c.WorkloadCa.Externals {
			hosts = append(hosts, e.Name)
		}
		warnings = append(warnings, report.Line("these outside hosts need a new certificate: ", hosts, "")...)
	}
	c.TrustDomain, c.WorkloadCa = r.TrustDomain, nil
	return true, warnings, nil
}
