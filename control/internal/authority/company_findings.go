package authority

import (
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
	"warden/internal/keys/firstfiles"
	"warden/store"
)

// ReportCompany reports the company CAs that are exposed or expire. An operator who is limited to
// zones learns of an expiry only if a task of these zones gets such a certificate. Pure.
func ReportCompany(r report.Status, v *store.View, now time.Time) {
	company := v.Cluster().GetCompanyCa()
	if len(company.GetIssuers()) == 0 {
		return
	}
	tasks := slices.DeleteFunc(slices.Clone(v.Tasks()), func(t *api.Task) bool {
		return !firstfiles.GetsCompanyCert(v.Cluster(), zoneOf(v, t), t, now.UnixNano())
	})
	if v.SeesAllZones() {
		reportCompanyExposed(r, company, now)
	}
	if v.SeesAllZones() || len(tasks) > 0 {
		r.Join(companyExpiry(company, v.SeesAllZones(), now), companyGap(company, now))
	}
}

// reportCompanyExposed reports each unexpired CA whose key is known outside the cluster. A stolen
// one also enters the list of what a thief can still use.
func reportCompanyExposed(r report.Status, company *api.CompanyCA, now time.Time) {
	var found finding.List
	var stolen []string
	for _, issuer := range company.Unexpired(now.UnixNano()) {
		if issuer.Exposure == api.CompanyExposure_COMPANY_EXPOSURE_NONE {
			continue
		}
		what, step := issuer.Text(), howToEndExposure(company, issuer, now)
		if issuer.Exposure == api.CompanyExposure_COMPANY_EXPOSURE_REMOVED {
			found.Add(finding.CompanyKnown, what, step)
		} else {
			found.Add(finding.CompanyExposed, what, step)
			stolen = append(stolen, what+": "+step)
		}
	}
	const further = "and %d more company CAs: see `wardenctl identity company`"
	r.Stolen = append(r.Stolen, report.First(stolen, report.ProblemsMax, further)...)
	r.Join(found.First(report.ProblemsMax, further))
}

// howToEndExposure returns the steps that are left until an exposed CA is revoked.
func howToEndExposure(company *api.CompanyCA, issuer *api.CompanyIssuer, now time.Time) string {
	revoke := "have the company revoke it, and run `wardenctl identity company revoked " + issuer.Serial + "`"
	switch issuer {
	case company.Newest():
		return "replace it, beginning with `wardenctl identity company csr`. Then " + revoke
	case company.Signing(now.UnixNano()):
		return "wait until it stops signing at " + warden.FormatNanos(handover(company, issuer)) + ". Then " + revoke
	}
	return revoke
}

// handover returns when a later CA takes over from issuer, or 0 if there is none.
func handover(company *api.CompanyCA, issuer *api.CompanyIssuer) (at int64) {
	for _, later := range company.Issuers[slices.Index(company.Issuers, issuer)+1:] {
		if later.Active() {
			at = clusterhealth.Earlier(at, later.SignsFromNs)
		}
	}
	return at
}

// companyExpiry finds that the newest CA needs a successor.
func companyExpiry(company *api.CompanyCA, seesRequest bool, now time.Time) (found finding.List) {
	newest := company.Newest()
	if newest == nil || time.Unix(0, newest.ChainNotAfterNs).Sub(now) >= clusterhealth.CompanyWarning(newest) {
		return nil
	}
	how := "Request a new CA with `wardenctl identity company csr`"
	if seesRequest && company.Request != nil {
		how = "Have the company sign the request that `wardenctl identity company csr` prints, and install the answer"
	}
	if newest.ChainNotAfterNs < newest.NotAfterNs {
		how = "A CA above it expires at that time, so the company must renew that CA first. " + how
	}
	found.Add(finding.CompanyExpires, newest.Serial, companyEnding(newest, now), how)
	return found
}

// companyGap finds that the CA that signs expires before its successor takes over.
func companyGap(company *api.CompanyCA, now time.Time) (found finding.List) {
	signing := company.Signing(now.UnixNano())
	if signing == nil {
		return nil
	}
	if at := handover(company, signing); at > signing.ChainNotAfterNs {
		found.Add(finding.CompanyExpires, signing.Serial, companyEnding(signing, now),
			"Its successor signs only from "+warden.FormatNanos(at)+". "+
				"Install the newest CA again without an overlap: `wardenctl identity company install FILE`")
	}
	return found
}

// companyEnding says when the chain of a CA expires, and what follows from that.
func companyEnding(issuer *api.CompanyIssuer, now time.Time) string {
	end := time.Unix(0, issuer.ChainNotAfterNs)
	if end.After(now) {
		return ending(end, now) + ", and no company certificate lasts longer"
	}
	return ending(end, now) + ", so the company's clients refuse the certificates of tasks"
}
