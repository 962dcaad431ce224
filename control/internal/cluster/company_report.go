package cluster

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/control/internal/report"
	"warden/identity"
	"warden/internal/keys/nameclash"
	"warden/internal/subdomain"
	"warden/store"
)

// companyReport tells an admin what a change of the company CA means. The methods requested,
// installed, revoked and removed each write at least one note, even if nothing has changed. Pure.
type companyReport struct {
	v               *store.View
	before, after   *api.CompanyCA // either may be nil
	now             int64
	notes, warnings []string
}

func (r *companyReport) note(format string, args ...any) {
	r.notes = append(r.notes, fmt.Sprintf(format, args...))
}

func (r *companyReport) warn(format string, args ...any) {
	r.warnings = append(r.warnings, fmt.Sprintf(format, args...))
}

// requested reports on a request.
func (r *companyReport) requested() {
	old, waiting := r.before.GetRequest(), r.after.GetRequest()
	r.note("have this CSR signed with the extensions that it asks for, and then run `wardenctl identity company install FILE...`")
	if old != nil && !slices.Equal(old.Csr, waiting.GetCsr()) {
		r.warn("this request replaces the one for %s, whose certificate cannot be installed any more", old.Limits.Text())
	}
	if r.after.Newest().GetLimits().GetClientAuth() && !waiting.GetLimits().GetClientAuth() {
		r.warn("the installed CA allows client authentication, and this request does not; to keep it, add --client-auth")
	}
	if waiting.GetLimits().GetClientAuth() {
		r.warn("name constraints do not protect common names. With client authentication, the thief of a manager can log in as any user " +
			"at a server that trusts the company's root and uses the common name as the user name, as PostgreSQL's `cert` method does")
	}
}

// installed reports on an installation.
func (r *companyReport) installed() {
	newest := r.after.Newest()
	if newest == nil {
		r.note("This installation was applied earlier, and the company CA has been removed since.")
		return
	}
	verb := "Installed the company CA"
	if newest.Serial == r.before.Newest().GetSerial() {
		verb = "The cluster already has the company CA"
	}
	r.note("%s %s, which %q has signed.", verb, newest.Serial, newest.SignedBy)
	r.note("It is valid for %s until %s.", newest.Limits.Text(), warden.FormatNanos(newest.ChainNotAfterNs))
	r.tellStart(newest)
	r.tellChain(newest)
	r.tellNames(r.before.Newest().GetLimits(), newest.Limits)
	for _, issuer := range r.after.Issuers {
		if issuer != newest && issuer.Exposure != api.CompanyExposure_COMPANY_EXPOSURE_NONE {
			r.note("The key of the earlier CA %s is exposed. Once the tasks serve their new certificates, "+
				"have the company revoke that CA, and then run `wardenctl identity company revoked %[1]s`.", issuer.Serial)
		}
	}
}

// tellStart says when the new CA begins to sign.
func (r *companyReport) tellStart(newest *api.CompanyIssuer) {
	earlier := r.after.Signing(newest.SignsFromNs - 1)
	if newest.SignsFromNs <= r.now || earlier == newest {
		r.note("It signs from now on.")
		return
	}
	r.note("It signs from %s, and the CA %s signs until then. Give clients that check revocation the new output of "+
		"`wardenctl identity company crl` in time.", warden.FormatNanos(newest.SignsFromNs), earlier.Serial)
	if earlier.ChainNotAfterNs < newest.SignsFromNs {
		r.warn("the earlier CA is valid only until %s, so clients refuse the tasks from then until the overlap ends; "+
			"repeat the installation with a shorter --overlap", warden.FormatNanos(earlier.ChainNotAfterNs))
	}
}

// tellChain warns of what the company's answer lacks.
func (r *companyReport) tellChain(newest *api.CompanyIssuer) {
	asked, got := newest.Requested, newest.Limits
	isCut := func(domain string) bool { return !subdomain.Within(domain, got.Domains...) }
	lacksNames := len(got.ExcludedDomains) > 0 || slices.ContainsFunc(asked.GetDomains(), isCut)
	if lacksNames || (asked.GetClientAuth() && !got.ClientAuth) {
		r.warn("the CA is narrower than requested: it is for %s, and the request was for %s", got.Text(), asked.Text())
	}
	if newest.ChainNotAfterNs < newest.NotAfterNs {
		r.warn("a CA above the company CA expires first, so the tasks' certificates end at %s and not at %s",
			warden.FormatNanos(newest.ChainNotAfterNs), warden.FormatNanos(newest.NotAfterNs))
	}
	top, err := ca.ParseChain(newest.Chain[len(newest.Chain)-1:])
	if err == nil && !ca.SelfSigned(top[0]) {
		r.warn("the chain lacks the certificate of %q. Clients must trust that CA directly, and its path length and constraints "+
			"were not checked; to add it and the CAs above it, repeat the installation with all files", warden.Clip(top[0].Issuer.String()))
	}
}

// tellNames says which zones and services gain or lose names when the limits change.
func (r *companyReport) tellNames(old, limits *api.CompanyLimits) {
	oldZones, zones := zonePatterns(r.v, old), zonePatterns(r.v, limits)
	oldServices, services := serviceNames(r.v, old), serviceNames(r.v, limits)
	r.notes = slices.Concat(r.notes,
		report.Line("These zones gain names: ", zones.without(oldZones).texts(), "."),
		report.Line("These services gain names in /run/identity/company.pem: ", services.without(oldServices).texts(), "."))
	r.warnings = slices.Concat(r.warnings,
		report.Line("these zones lose names: ", oldZones.without(zones).texts(), ""),
		report.Line("these services lose names: ", oldServices.without(services).texts(), ""),
		nameclash.OfCompany(r.v.Zones(), limits))
	domain := strings.TrimPrefix(limits.Domains[0], ".")
	if len(zones) == 0 {
		r.note("No zone allows such a name yet. "+
			"`wardenctl zone update --identity-dns-add '*.%s' ZONE` allows these names for every service of a zone.", domain)
	}
	if len(services) == 0 {
		r.note("No service has such a name yet. Add one with `wardenctl service update --identity-dns-add www.%s SERVICE`.", domain)
	}
}

// revoked reports on the confirmation that a CA is revoked.
func (r *companyReport) revoked() {
	all := r.before.GetIssuers()
	for i, issuer := range all {
		isKept := slices.ContainsFunc(r.after.GetIssuers(), func(kept *api.CompanyIssuer) bool { return kept.Serial == issuer.Serial })
		if isKept {
			continue
		}
		r.note("The cluster has forgotten the company CA %s.", issuer.Serial)
		if end := r.leavesEnd(issuer, all[i+1:]); end > r.now {
			r.warn("tasks may serve certificates of the CA %s until %s, if their nodes are cut off or their programs have not "+
				"loaded the new files; clients that check revocation refuse those tasks", issuer.Serial, warden.FormatNanos(end))
		}
	}
	if len(r.notes) == 0 {
		r.note("The cluster has already forgotten that company CA.")
	}
}

// leavesEnd returns the time by which all leaves of a CA that does not sign have expired, or 0 if
// no task can have one. later holds the CAs that were installed after it.
func (r *companyReport) leavesEnd(issuer *api.CompanyIssuer, later []*api.CompanyIssuer) int64 {
	var ttl time.Duration
	for _, s := range r.v.Services() {
		if task := s.GetSpec().GetTask(); len(task.GetIdentity().GetDnsNames()) > 0 {
			ttl = max(ttl, identity.TTL(r.v.Cluster(), r.v.Zone(task.GetZone())))
		}
	}
	if ttl == 0 || issuer.SignsFromNs > r.now {
		return 0
	}
	stopped := r.now
	for _, successor := range later {
		if successor.SignsFromNs != 0 {
			stopped = min(stopped, successor.SignsFromNs)
		}
	}
	return min(stopped+int64(ttl), issuer.NotAfterNs)
}

// removed reports on a removal.
func (r *companyReport) removed() {
	switch {
	case r.before.Newest() != nil:
		r.note("Removed the company CA.")
	case r.before.GetRequest() != nil:
		r.note("Removed the request for a company CA.")
	default:
		r.note("The cluster has no company CA, so nothing has changed.")
	}
	r.notes = append(r.notes, report.Line("These services lose their company certificates: ", CompanyServices(r.v, r.now), ".")...)
	var serials []string
	for _, issuer := range r.after.GetIssuers() {
		serials = append(serials, issuer.Serial)
	}
	r.notes = append(r.notes, report.Line("These CAs stay valid, and backups may have their keys: ", serials,
		". Have the company revoke them, and confirm each with `wardenctl identity company revoked SERIAL`.")...)
}
