package restore_test

import (
	"crypto/x509"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/identity"
	"warden/internal/keys/companyca"
	"warden/test/companytest"
)

func (c cluster) requestCompanyCA() {
	edit(c, c.View().Cluster(), func(record *api.Cluster) {
		must(companyca.Request(record, &api.CompanyLimits{Domains: []string{"shop.example.org"}}, time.Now()))
	})
}

func (c cluster) installCompanyCA(serial int64, overlap time.Duration) {
	c.requestCompanyCA()
	edit(c, c.View().Cluster(), func(record *api.Cluster) {
		now := time.Now()
		certs := companytest.New(c.t, now).Sign(c.t, record.CompanyCa.Request.Csr, now, time.Duration(serial+100)*time.Hour,
			func(cert *x509.Certificate) { cert.SerialNumber = big.NewInt(serial) })
		must(companyca.Install(record, &api.CompanyInstall{Certs: certs, OverlapNs: int64(overlap)}, now))
	})
}

func (c cluster) revokeCompanyCA(serial string) {
	edit(c, c.View().Cluster(), func(record *api.Cluster) { must(0, companyca.Revoked(record, serial, time.Now())) })
}

func (c cluster) stopCompanyCA() {
	edit(c, c.View().Cluster(), func(record *api.Cluster) { companyca.Remove(record, time.Now()) })
}

func TestCompanyCACountsAsStolen(t *testing.T) {
	nothing := func(cluster) {}
	first := func(c cluster) { c.installCompanyCA(1, 0) }
	second := func(c cluster) { c.installCompanyCA(2, 0) }
	for name, test := range map[string]struct {
		before, after   func(cluster) // the backup
		noExport        bool
		listed, signing string
		report          []string // with "!", the report must lack the text
	}{
		"no company CA": {nothing, nothing, true, "", "", []string{"!company"}},
		"no export": {func(c cluster) { first(c); c.requestCompanyCA() }, second, true, "01", "01",
			[]string{`serial 01 (signed by "Example Issuing CA", valid until`, "company revoked 01`",
				"keeps signing", "look up and revoke"}},
		"a later CA": {first, second, false, "01 02", "01",
			[]string{"company revoked 01`", "company revoked 02`", "the backup lacks its key", "!look up", "!at once"}},
		"the signing CA was revoked": {first, func(c cluster) { second(c); c.revokeCompanyCA("01") }, false, "01 02", "01",
			[]string{"install a new company CA at once"}},
		"an earlier CA was revoked": {func(c cluster) { first(c); second(c) }, func(c cluster) { c.revokeCompanyCA("01") },
			false, "02", "02", []string{"forgot the company CA with the serial 01", "!at once", "!revoked 01"}},
		"a later CA was revoked": {first, func(c cluster) { c.installCompanyCA(2, time.Hour); c.revokeCompanyCA("02") }, false, "01", "01",
			[]string{"!serial 02"}},
		"all CAs were stopped": {first, func(c cluster) { second(c); c.stopCompanyCA() }, false, "01 02", "",
			[]string{"stopped the company CA", "!keeps signing", "!--dns"}},
		"stopped, and set up again": {first, func(c cluster) { c.stopCompanyCA(); second(c) }, false, "01 02", "01",
			[]string{"!stopped the company CA"}},
		"set up after the backup": {nothing, first, false, "01", "", []string{"company revoked 01`", "csr --dns DOMAIN"}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			test.before(c)
			file, export := c.backUp(), ""
			test.after(c)
			if !test.noExport {
				export = c.export(1)
			}
			v, report := prepare(t, input(file, export))
			company := v.Cluster().CompanyCa
			var listed []string
			for _, issuer := range company.GetIssuers() {
				listed = append(listed, issuer.Serial)
				wantAll(t, map[string]bool{"each CA is stolen": issuer.Exposure == api.CompanyExposure_COMPANY_EXPOSURE_STOLEN})
			}
			signing := company.Signing(time.Now().UnixNano())
			if got := strings.Join(listed, " "); got != test.listed || signing.GetSerial() != test.signing {
				t.Errorf("the cluster lists %q and signs with %q, want %q and %q", got, signing.GetSerial(), test.listed, test.signing)
			}
			wantAll(t, map[string]bool{"no request waits": company.GetRequest() == nil})
			if signing != nil {
				must(identity.OpenCompany(v.Cluster(), signing))
			}
			text := strings.Join(slices.Concat(report.Repeated, report.Lost, report.Warnings), "\n")
			for _, want := range test.report {
				if part, lacks := strings.CutPrefix(want, "!"); strings.Contains(text, part) == lacks {
					t.Errorf("the report = %s\nwant %q", text, want)
				}
			}
		})
	}
}

// The store refuses two CAs with one serial, but a restore must not fail for that.
func TestCompanyHasUsedASerialAgain(t *testing.T) {
	c := newCluster(t)
	c.installCompanyCA(1, 0)
	file := c.backUp()
	edit(c, c.View().Cluster(), func(record *api.Cluster) { record.CompanyCa.Issuers[0].NotAfterNs += int64(time.Hour) })
	v, report := prepare(t, input(file, c.export(1)))
	wantAll(t, map[string]bool{
		"the CA of the backup is the only one": len(v.Cluster().CompanyCa.Issuers) == 1,
		"a warning names the other CA":         strings.Contains(strings.Join(report.Warnings, "\n"), "will not list this CA"),
	})
}
