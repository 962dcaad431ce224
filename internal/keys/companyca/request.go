package companyca

import (
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/identity"
	"warden/internal/keys/sealedkeys"
	"warden/secrets"
	"warden/taskspec"
)

// Request puts a new key and its CSR into the record. Without domains, it asks for the limits of
// the previous request. It keeps a waiting request that has the same limits, because the company
// may be signing that one. Errors: CodeInvalid, CodeTooLarge.
func Request(c *api.Cluster, asked *api.CompanyLimits, now time.Time) (changed bool, err error) {
	limits, err := limitsToRequest(c.CompanyCa, asked)
	if err != nil {
		return false, err
	}
	if proto.Equal(limits, c.CompanyCa.GetRequest().GetLimits()) {
		return false, nil
	}
	ks, err := secrets.ParseKeyset(c.Keyset)
	if err != nil {
		return false, err
	}
	key, err := ca.NewKey()
	if err != nil {
		return false, err
	}
	csr, err := ca.CompanyCSR(c.Id, key, ca.CompanyLimits{Domains: limits.Domains, ClientAuth: limits.ClientAuth}, now)
	if err != nil {
		return false, err
	}
	sealed, err := sealedkeys.SealKey(ks, c.Id, key, identity.CompanyKeyPurpose)
	if err != nil {
		return false, err
	}
	if c.CompanyCa == nil {
		c.CompanyCa = &api.CompanyCA{}
	}
	c.CompanyCa.Request = &api.CompanyRequest{Csr: csr, SealedKey: sealed, Limits: limits}
	tidy(c.CompanyCa, now)
	return true, nil
}

// limitsToRequest checks the limits that an admin asks for, and returns them in canonical form.
func limitsToRequest(company *api.CompanyCA, asked *api.CompanyLimits) (*api.CompanyLimits, error) {
	if n := len(asked.GetDomains()); n > warden.CompanyDomainsMax {
		return nil, warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "there are %d domains; the limit is %d", n, warden.CompanyDomainsMax),
			"a domain covers all names below it, so name a domain that they have in common")
	}
	limits := &api.CompanyLimits{Domains: taskspec.ChangeDNSNames(nil, nil, asked.GetDomains()), ClientAuth: asked.GetClientAuth()}
	for _, domain := range limits.Domains {
		if err := checkDomain(domain); err != nil {
			return nil, err
		}
	}
	if len(limits.Domains) > 0 {
		return limits, nil
	}
	previous := company.GetRequest().GetLimits()
	if previous == nil {
		previous = company.Newest().GetRequested()
	}
	if previous == nil {
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the request names no domain"),
			"name the company's domain that the tasks serve, such as --dns shop.example.org")
	}
	return &api.CompanyLimits{Domains: previous.Domains, ClientAuth: previous.ClientAuth || limits.ClientAuth}, nil
}

func checkDomain(domain string) error {
	bare := strings.TrimLeft(domain, "*.")
	if err := taskspec.CheckIdentityDNS(bare); err != nil {
		return warden.Hint(err, "name a domain such as shop.example.org, and write an international name in its xn-- form")
	}
	if bare != domain {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%q is not a domain", warden.Clip(domain)),
			"write --dns "+bare+", which covers all names below it too")
	}
	return nil
}
