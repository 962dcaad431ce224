package restore

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/internal/keys/companyca"
	"warden/store"
)

// This file handles the company CA. The lost managers and the readers of the backup have its keys,
// but only the company can replace or revoke it. The CA therefore keeps signing.

// companyHistory holds the company CAs that an export names. It knows only the serial, the expiry
// and the signer of each.
type companyHistory struct {
	added     []*api.CompanyIssuer
	stopped   []*api.CompanyIssuer // they lost their keys
	forgotten []*api.CompanyIssuer // they were revoked, or had expired
}

// take reads the next field of the export. Errors: CodeCorrupt.
func (h *companyHistory) take(field *api.AuditField) error {
	var lists []*[]*api.CompanyIssuer
	switch field.Name {
	case "company_installed":
		lists = append(lists, &h.added)
	case "company_recorded":
		lists = append(lists, &h.added, &h.stopped)
	case "company_stopped":
		lists = append(lists, &h.stopped)
	case "company_forgotten":
		lists = append(lists, &h.forgotten)
	}
	for _, list := range lists {
		for _, text := range field.Values {
			serial, rest, _ := strings.Cut(text, " ")
			expiry, signer, _ := strings.Cut(rest, " ")
			notAfter, err := time.Parse(time.RFC3339Nano, expiry)
			if err != nil {
				return warden.Errorf(warden.CodeCorrupt, "", "the export names a company CA without its expiry: %q", warden.Clip(text))
			}
			*list = append(*list, &api.CompanyIssuer{Serial: serial, SignedBy: signer, NotAfterNs: warden.Nanos(notAfter)})
		}
	}
	return nil
}

func (h *companyHistory) hasForgotten(issuer *api.CompanyIssuer) bool {
	return (&api.CompanyCA{Issuers: h.forgotten}).Find(issuer) != nil
}

// endsActive reports whether a CA of the backup or of the export has its key at the export's end.
func (h *companyHistory) endsActive(backup *api.CompanyCA) bool {
	ended := &api.CompanyCA{Issuers: slices.Concat(h.stopped, h.forgotten)}
	lasts := func(issuer *api.CompanyIssuer) bool { return ended.Find(issuer) == nil }
	lastsWithKey := func(issuer *api.CompanyIssuer) bool { return issuer.Active() && lasts(issuer) }
	return slices.ContainsFunc(backup.Issuers, lastsWithKey) || slices.ContainsFunc(h.added, lasts)
}

// exposeCompanyCA drops the request, repeats what the export says, and marks every CA as stolen.
func (r *restorer) exposeCompanyCA() error {
	c := api.Clone(r.seed.View().Cluster())
	if c.CompanyCa == nil && len(r.Later.company.added) == 0 {
		return nil
	}
	c.CompanyCa = cmp.Or(c.CompanyCa, &api.CompanyCA{})
	c.CompanyCa.Request = nil
	if c.CompanyCa.Newest() != nil && !r.Later.company.endsActive(c.CompanyCa) {
		companyca.Remove(c, r.Now)
		r.Repeated = append(r.Repeated, "stopped the company CA")
	}
	r.repeatRevocations(c.CompanyCa)
	r.addLaterCAs(c.CompanyCa)
	for _, issuer := range c.CompanyCa.Issuers {
		issuer.Exposure = api.CompanyExposure_COMPANY_EXPOSURE_STOLEN
	}
	r.warnOfCompanyCA(c.CompanyCa)
	return r.seed.Apply(action, store.Put(c, c.Meta.Version))
}

// repeatRevocations forgets the CAs that the cluster has forgotten since the backup. The signing CA
// stays if no other can sign, because a program whose settings name company.pem needs that file.
func (r *restorer) repeatRevocations(company *api.CompanyCA) {
	now, hasForgotten := r.Now.UnixNano(), r.Later.company.hasForgotten
	var needed *api.CompanyIssuer
	if rest := (&api.CompanyCA{Issuers: slices.DeleteFunc(slices.Clone(company.Issuers), hasForgotten)}); rest.Signing(now) == nil {
		needed = company.Signing(now)
	}
	if needed != nil {
		r.Warnings = append(r.Warnings, needed.Text()+" signs again, although it was revoked or has expired since the backup. "+
			"The company's clients may refuse every task, so install a new company CA at once")
	}
	company.Issuers = slices.DeleteFunc(company.Issuers, func(issuer *api.CompanyIssuer) bool {
		goes := hasForgotten(issuer) && issuer != needed
		if goes {
			r.Repeated = append(r.Repeated, "forgot "+issuer.Text())
		}
		return goes
	})
}

// addLaterCAs records the valid CAs that were installed after the backup. Their keys are lost.
func (r *restorer) addLaterCAs(company *api.CompanyCA) {
	for _, later := range r.Later.company.added {
		sameSerial := func(issuer *api.CompanyIssuer) bool { return issuer.Serial == later.Serial }
		switch {
		case r.Later.company.hasForgotten(later) || later.NotAfterNs < r.Now.UnixNano():
		case slices.ContainsFunc(company.Issuers, sameSerial) || len(company.Issuers) >= warden.CompanyIssuersMax:
			r.Warnings = append(r.Warnings, "have the company revoke "+later.Text()+", whose key the lost managers have. "+
				"`wardenctl status` will not list this CA, because the cluster's list is full or has its serial already")
		default:
			company.Issuers = append(company.Issuers, api.Clone(later))
			r.Lost = append(r.Lost, later.Text()+" was installed, and the backup lacks its key")
		}
	}
}

func (r *restorer) warnOfCompanyCA(company *api.CompanyCA) {
	add := func(format string, args ...any) { r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...)) }
	for _, issuer := range company.Unexpired(r.Now.UnixNano()) {
		add("%s counts as stolen. Once it has stopped signing, have the company revoke it, and run `wardenctl identity company revoked %s`",
			issuer.Text(), issuer.Serial)
	}
	if company.Newest() != nil {
		add("the company CA of the backup keeps signing. " +
			"To replace it, run `wardenctl identity company csr`, and install the company's answer")
	} else if r.Later.company.endsActive(company) {
		add("tasks get no company certificate, because the backup has no key of a company CA. " +
			"Before the resume, run `wardenctl identity company csr --dns DOMAIN`, and install the company's answer")
	}
	if r.Later.Signed.IsZero() {
		add("without an export of the audit log, the restore knows no company CA that was installed after %s. "+
			"Ask the company to look up and revoke each CA that it has signed for this cluster since then, and each earlier one that was never installed",
			warden.FormatNanos(r.backup.Time()))
	} else {
		add("ask the company to revoke each CA of this cluster that was never installed, or that it has signed after the export's end at %s",
			warden.FormatTime(r.Later.Signed))
	}
}
