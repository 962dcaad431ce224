package companyca_test

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"math/big"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/internal/keys/companyca"
	"warden/secrets"
	"warden/test/companytest"
)

const day = 24 * time.Hour

// fixture is a cluster's record, the company that signs for it, and their clock.
type fixture struct {
	*testing.T
	c       *api.Cluster
	company *companytest.Company
	now     time.Time
}

func newFixture(t *testing.T) *fixture {
	ks, err := secrets.NewKeyset()
	if err != nil {
		t.Fatal(err)
	}
	keyset, err := ks.Bytes()
	if err != nil {
		t.Fatal(err)
	}
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	return &fixture{t, &api.Cluster{Id: warden.NewID(), Keyset: keyset}, companytest.New(t, now), now}
}

func (f *fixture) request(domains ...string) (changed bool) {
	f.Helper()
	changed, err := companyca.Request(f.c, &api.CompanyLimits{Domains: domains}, f.now)
	if err != nil {
		f.Fatal(err)
	}
	return changed
}

// signed makes a request, and returns the company's answer.
func (f *fixture) signed(serial int64, ttl time.Duration) [][]byte {
	f.request("shop.example.org")
	return f.company.Sign(f, f.c.CompanyCa.Request.Csr, f.now, ttl, func(c *x509.Certificate) { c.SerialNumber = big.NewInt(serial) })
}

// try installs the certificates. Like a real caller, it discards the record after an error.
func (f *fixture) try(certs [][]byte, overlap time.Duration) (changed bool, err error) {
	next := api.Clone(f.c)
	changed, err = companyca.Install(next, &api.CompanyInstall{Certs: certs, OverlapNs: int64(overlap)}, f.now)
	if err == nil {
		f.c = next
	}
	return changed, err
}

func (f *fixture) install(certs [][]byte, overlap time.Duration) (changed bool) {
	f.Helper()
	changed, err := f.try(certs, overlap)
	if err != nil {
		f.Fatal(err)
	}
	return changed
}

// wantCAs compares the record with a line such as "01:list 02:key:list:signs".
func (f *fixture) wantCAs(want string) {
	f.Helper()
	var all []string
	for _, issuer := range f.c.CompanyCa.GetIssuers() {
		text := issuer.Serial
		if len(issuer.SealedKey) > 0 {
			text += ":key"
		}
		if len(issuer.Crl) > 0 {
			text += ":list"
		}
		if issuer == f.c.CompanyCa.Signing(f.now.UnixNano()) {
			text += ":signs"
		}
		all = append(all, text)
	}
	if got := strings.Join(all, " "); got != want {
		f.Errorf("the record has %q, want %q", got, want)
	}
}

func (f *fixture) wantError(err error, code warden.Code, text string) {
	f.Helper()
	if warden.CodeOf(err) != code || !strings.Contains(fmt.Sprint(err, warden.HintOf(err)), text) {
		f.Errorf("got the error %v with the hint %q, want %s with %q", err, warden.HintOf(err), code, text)
	}
}

func TestRequestKeepsItsKeyUntilTheInstallation(t *testing.T) {
	f := newFixture(t)
	f.request("shop.example.org", "example.com")
	first := f.c.CompanyCa.Request.Csr
	if f.request(" Example.COM.", "shop.example.org") || f.request() {
		t.Error("a repeated request has changed the record")
	}
	stale := f.company.Sign(t, first, f.now, day)
	certs := f.signed(1, day)
	_, err := f.try(stale, 0)
	f.wantError(err, warden.CodeConflict, "no certificate has the key of the cluster's request")
	second := f.c.CompanyCa.Request.Csr
	f.install(certs, 0)
	if !f.request() || bytes.Equal(second, f.c.CompanyCa.Request.Csr) {
		t.Error("the request after an installation has no new key")
	}
	if got := f.c.CompanyCa.Request.Limits.Domains; !slices.Equal(got, []string{"shop.example.org"}) {
		t.Errorf("a request without domains asks for %q, want those of the installed CA", got)
	}
}

func TestBadRequests(t *testing.T) {
	f := newFixture(t)
	var most []string
	for i := range warden.CompanyDomainsMax {
		most = append(most, fmt.Sprintf("shop-%d.example.org", i))
	}
	for _, row := range []struct {
		domains []string
		code    warden.Code
		text    string
	}{
		{nil, warden.CodeInvalid, "names no domain"},
		{[]string{""}, warden.CodeInvalid, "name a domain"},
		{[]string{"*.shop.example.org"}, warden.CodeInvalid, "write --dns shop.example.org"},
		{[]string{"https://shop.example.org"}, warden.CodeInvalid, "name a domain"},
		{[]string{"192.0.2.1"}, warden.CodeInvalid, "IP address"},
		{append(most, "example.com"), warden.CodeTooLarge, "the limit is 64"},
	} {
		_, err := companyca.Request(f.c, &api.CompanyLimits{Domains: row.domains}, f.now)
		f.wantError(err, row.code, row.text)
	}
	f.request(most...)
	f.install(f.company.Sign(t, f.c.CompanyCa.Request.Csr, f.now, day), 0)
}

func TestInstallTakesAnyOrderAndCanBeRepeated(t *testing.T) {
	f := newFixture(t)
	certs := f.signed(1, 14*day)
	f.install([][]byte{certs[1], certs[0]}, 0)
	f.now = f.now.Add(day)
	if !f.install([][]byte{certs[2], certs[0], certs[0]}, 0) || !slices.EqualFunc(f.c.CompanyCa.Newest().Chain, certs, bytes.Equal) {
		t.Error("a repeated installation has not added the root")
	}
	if from := f.c.CompanyCa.Newest().SignsFromNs; from == f.now.UnixNano() {
		t.Error("the root has moved the CA's start, which restarts tasks that never send the root")
	}
	f.now = f.now.Add(day)
	f.request()
	if f.install(certs, time.Hour) || f.c.CompanyCa.Request == nil {
		t.Error("a repeated installation has changed the record")
	}
	f.install(f.signed(2, 14*day)[:1], 0)
	f.wantCAs("01:list 02:key:list:signs")
	if n := len(f.c.CompanyCa.Newest().Chain); n != 3 {
		t.Errorf("a CA that came alone has a chain of %d, want the earlier CAs above it", n)
	}
	_, err := f.try(certs, 0)
	f.wantError(err, warden.CodeConflict, "no request")
	_, err = f.try(f.signed(1, day), 0)
	f.wantError(err, warden.CodeConflict, "has the serial 01 too")
	_, err = f.try(slices.Repeat(certs[:1], warden.CompanyCertsMax+1), 0)
	f.wantError(err, warden.CodeTooLarge, "the limit is 64")
}

func TestAGivenCAWinsOverTheInstalledOne(t *testing.T) {
	f := newFixture(t)
	certs := f.signed(1, 14*day)
	f.install(certs, 0)
	f.now = f.now.Add(day)
	shorter := *f.company.Issuing
	shorter.NotAfter = f.now.Add(100 * day)
	reissued, err := x509.CreateCertificate(rand.Reader, &shorter, f.company.Root, shorter.PublicKey, f.company.RootKey)
	if err != nil {
		t.Fatal(err)
	}
	f.install([][]byte{certs[0], reissued}, 0)
	installed := f.c.CompanyCa.Newest()
	if !slices.EqualFunc(installed.Chain, [][]byte{certs[0], reissued, certs[2]}, bytes.Equal) {
		t.Error("the chain does not lead through the reissued CA to the known root")
	}
	if from := installed.SignsFromNs; from != f.now.UnixNano() {
		t.Errorf("the new chain signs from %s, want %s, so that older tasks are restarted", time.Unix(0, from), f.now)
	}
}

func TestACASignsIfItsPredecessorIsGone(t *testing.T) {
	f := newFixture(t)
	f.install(f.signed(1, 14*day), day)
	if from := f.c.CompanyCa.Newest().SignsFromNs; from != f.now.UnixNano() {
		t.Errorf("the first CA signs from %s, want no overlap", time.Unix(0, from))
	}
	f.now = f.now.Add(day)
	f.install(f.signed(2, 14*day), 0)
	f.now = f.now.Add(-time.Second) // Another manager's clock lags.
	f.wantCAs("01:list 02:key:list:signs")
}

func TestTheSignersNameStaysText(t *testing.T) {
	f := newFixture(t)
	f.company = companytest.New(t, f.now, func(_, issuing *x509.Certificate) { issuing.Subject.CommonName = "Müller\x1b[2J\nCA" })
	f.install(f.signed(1, day), 0)
	if got, want := f.c.CompanyCa.Newest().SignedBy, `Müller\x1b[2J\nCA`; got != want {
		t.Errorf("SignedBy = %q, want %q", got, want)
	}
}

func TestTheListLastsAsLongAsTheCA(t *testing.T) {
	f := newFixture(t)
	certs := f.signed(1, 400*day)
	f.install(certs, 0)
	cert, err := x509.ParseCertificate(certs[0])
	if err != nil {
		t.Fatal(err)
	}
	list, err := x509.ParseRevocationList(f.c.CompanyCa.Newest().Crl)
	if err != nil {
		t.Fatal(err)
	}
	if err := list.CheckSignatureFrom(cert); err != nil || !list.ThisUpdate.Before(f.now) || !list.NextUpdate.Equal(cert.NotAfter) {
		t.Errorf("the list is valid from %s to %s (%v), want until %s", list.ThisUpdate, list.NextUpdate, err, cert.NotAfter)
	}
}

func TestTheLifeOfCAs(t *testing.T) {
	f := newFixture(t)
	f.install(f.signed(1, 365*day), 0)
	second := f.signed(2, 100*day)
	_, err := f.try(second, -time.Hour)
	f.wantError(err, warden.CodeInvalid, "out of range")
	_, err = f.try(f.signed(2, day), day)
	f.wantError(err, warden.CodeInvalid, "before the overlap ends")

	f.install(second, 2*day)
	f.wantCAs("01:key:list:signs 02:key:list")
	f.install(second, day)
	f.now = f.now.Add(day)
	f.wantCAs("01:key:list 02:key:list:signs")
	f.request()
	f.wantCAs("01:list 02:key:list:signs")

	// An expired CA signs until it is replaced, and no leaf of its predecessor is still valid.
	f.now = f.now.Add(101 * day)
	f.request("example.com")
	f.wantCAs("01 02:key:list:signs")
	f.install(f.signed(3, 100*day), 0)
	f.wantCAs("01 03:key:list:signs")

	if !companyca.Remove(f.c, f.now) || companyca.Remove(f.c, f.now) {
		t.Error("only the first Remove must change the record")
	}
	f.wantCAs("01 03:list")
}

func TestRevoked(t *testing.T) {
	f := newFixture(t)
	f.wantError(companyca.Revoked(f.c, "01", f.now), warden.CodeNotFound, "serial 01")
	f.install(f.signed(0x0ABC, day), 0)
	f.wantError(companyca.Revoked(f.c, "0ABC", f.now), warden.CodeInUse, "still signs")
	f.install(f.signed(2, day), 0)
	f.wantError(companyca.Revoked(f.c, "ca.pem", f.now), warden.CodeInvalid, "not a serial")
	both := f.c
	for _, typed := range []string{"0ABC", "abc", "0a:bc", " 00 0a bc\r\n", "0xABC", "serial=0ABC", "\u200e0abc"} {
		f.c = api.Clone(both)
		if err := companyca.Revoked(f.c, typed, f.now); err != nil {
			t.Errorf("Revoked(%q) = %v", typed, err)
		}
		f.wantCAs("02:key:list:signs")
	}
}

func TestTheListOfCAsIsBounded(t *testing.T) {
	f := newFixture(t)
	f.install(f.signed(1, day), 0)
	replaced := f.c.CompanyCa.Newest()
	for i := range warden.CompanyIssuersMax - 2 {
		earlier := &api.CompanyIssuer{Serial: fmt.Sprintf("FF%04X", i), NotAfterNs: replaced.NotAfterNs, Crl: replaced.Crl}
		f.c.CompanyCa.Issuers = slices.Insert(f.c.CompanyCa.Issuers, 0, earlier)
	}
	f.install(f.signed(2, day), 0)
	certs := f.signed(3, day)
	_, err := f.try(certs, 0)
	f.wantError(err, warden.CodeTooLarge, "identity company revoked")
	if err := companyca.Revoked(f.c, "01", f.now); err != nil {
		t.Fatal(err)
	}
	f.install(certs, 0)
}
