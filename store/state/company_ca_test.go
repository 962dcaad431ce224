package state_test

import (
	"crypto/ed25519"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

const (
	unexposed = api.CompanyExposure_COMPANY_EXPOSURE_NONE
	removedCA = api.CompanyExposure_COMPANY_EXPOSURE_REMOVED
	stolenCA  = api.CompanyExposure_COMPANY_EXPOSURE_STOLEN
)

func (w *world) companyCA() *api.CompanyCA { return w.s.View().Cluster().GetCompanyCa() }

// changeCompanyCA returns the operation that changes the company CA of the present record.
func (w *world) changeCompanyCA(change func(*api.CompanyCA)) *api.Operation {
	return put(w.s.View().Cluster(), func(c *api.Cluster) {
		if c.CompanyCa == nil {
			c.CompanyCa = &api.CompanyCA{}
		}
		change(c.CompanyCa)
	})
}

// installCompanyCA finishes all evictions, installs a CA, and leaves a request for the next one.
func (w *world) installCompanyCA(serial string, overlap time.Duration) {
	w.t.Helper()
	w.ok(put(w.s.View().Cluster(), func(c *api.Cluster) { c.RotatedIndex = w.s.View().ManagerEvicted() }))
	w.ok(w.changeCompanyCA(func(c *api.CompanyCA) {
		c.Issuers = append(c.Issuers, storetest.CompanyIssuer(serial, w.now+int64(overlap)))
		c.Request = storetest.CompanyRequest()
	}))
}

// furtherManager adds a manager that has had a session.
func (w *world) furtherManager(name string) *api.Node {
	w.t.Helper()
	token := storetest.Token(api.Role_ROLE_MANAGER)
	n := storetest.Node(name, token)
	n.Description = &api.NodeDescription{Hostname: name}
	w.ok(store.Put(token, 0))
	w.ok(storetest.Join(n)...)
	return w.s.View().Node(n.Id)
}

func removalOf(n *api.Node, compromised bool) ops {
	t := &api.Tombstone{Id: n.Id, Hostname: n.Hostname, Role: n.Role, Zone: n.Zone, Compromised: compromised}
	return ops{store.Put(t, 0), remove(n)}
}

func (w *world) wantExposures(after string, waits bool, want ...api.CompanyExposure) {
	w.t.Helper()
	var got []api.CompanyExposure
	for _, issuer := range w.companyCA().GetIssuers() {
		got = append(got, issuer.Exposure)
	}
	if has := w.companyCA().GetRequest() != nil; !slices.Equal(got, want) || has != waits {
		w.t.Fatalf("after %s, the exposures = %v and a request waits = %t, want %v and %t", after, got, has, want, waits)
	}
}

func TestCompanyCABounds(t *testing.T) {
	w := newWorld(t)
	w.installCompanyCA("0A", 0)
	many := func(n int) func(*api.CompanyCA) {
		return func(c *api.CompanyCA) {
			for i := len(c.Issuers); i < n; i++ {
				c.Issuers = append(c.Issuers, &api.CompanyIssuer{Serial: fmt.Sprintf("%04X", i), NotAfterNs: 1})
			}
		}
	}
	chain := func(size int) func(*api.CompanyCA) {
		return func(c *api.CompanyCA) { c.Issuers[0].Chain = [][]byte{make([]byte, 100), make([]byte, size-100)} }
	}
	domains := func(n int) func(*api.CompanyCA) {
		return func(c *api.CompanyCA) { c.Request.Limits.Domains = slices.Repeat([]string{"example.org"}, n) }
	}
	for want, change := range map[string]func(*api.CompanyCA){
		"at most 256 CAs":       many(warden.CompanyIssuersMax + 1),
		"512 KiB":               func(c *api.CompanyCA) { c.Issuers[0].Limits.ExcludedDomains = slices.Repeat([]string{"ab.org"}, 1<<16) },
		"at most 64 domains":    domains(warden.CompanyDomainsMax + 1),
		"the chain has 32769":   chain(32<<10 + 1),
		"list is too long":      func(c *api.CompanyCA) { c.Issuers[0].Crl = make([]byte, 32<<10+1) },
		"the sealed key has 0":  func(c *api.CompanyCA) { c.Issuers[0].SealedKey = nil },
		"without a chain":       func(c *api.CompanyCA) { c.Issuers[0].Chain = nil },
		"name no domain":        func(c *api.CompanyCA) { c.Issuers[0].Limits = nil },
		"digits of 0-9 and A-F": func(c *api.CompanyCA) { c.Issuers[0].Serial = "0A\n0B" },
		"1 to 128 digits":       func(c *api.CompanyCA) { c.Issuers[0].Serial = strings.Repeat("A", 129) },
		"signer has control":    func(c *api.CompanyCA) { c.Issuers[0].SignedBy = "\x1b[2J" },
		"domain has control":    func(c *api.CompanyCA) { c.Request.Limits.Domains[0] = "a\nb" },
		"two CAs":               func(c *api.CompanyCA) { c.Issuers = append(c.Issuers, c.Issuers[0]) },
		"times of a CA":         func(c *api.CompanyCA) { c.Issuers[0].NotAfterNs = 0 },
		"is unknown":            func(c *api.CompanyCA) { c.Issuers[0].Exposure = stolenCA + 1 },
		"the CSR has 0":         func(c *api.CompanyCA) { c.Request.Csr = nil },
		"of the request has 0":  func(c *api.CompanyCA) { c.Request.SealedKey = nil },
	} {
		if r := w.apply(w.changeCompanyCA(change)); !strings.Contains(r.Text, want) {
			t.Errorf("apply = %q, want a refusal with %q", r.Text, want)
		}
	}
	for _, atLimit := range []func(*api.CompanyCA){many(warden.CompanyIssuersMax), domains(warden.CompanyDomainsMax), chain(32 << 10)} {
		w.ok(w.changeCompanyCA(atLimit))
	}
}

// Managers before apply version 15 store the field without knowing it, and all replicas must agree.
func TestCompanyCAHasNoRulesInOlderVersions(t *testing.T) {
	w := newWorldOf(t, warden.CompanyCAVersion-1)
	w.installCompanyCA("no serial", 0)
	w.ok(removalOf(w.furtherManager("m2"), true)...)
	w.wantExposures("the removal of a manager", true, unexposed)
}

func TestRemovedManagerExposesCompanyCA(t *testing.T) {
	w := newWorld(t)
	m2, m3, m4 := w.furtherManager("m2"), w.furtherManager("m3"), w.furtherManager("m4")
	markCompromised := func(n *api.Node) {
		w.ok(put(w.s.View().Tombstone(n.Id), func(t *api.Tombstone) { t.Compromised = true }))
	}
	w.installCompanyCA("01", 0)
	before := w.s.View().Cluster()
	w.ok(removalOf(w.s.View().Node(w.worker.Id), true)...)
	if w.s.View().Cluster() != before {
		t.Error("the eviction of a worker has changed the cluster's record")
	}

	planned := w.changeCompanyCA(func(c *api.CompanyCA) { c.Issuers = append(c.Issuers, storetest.CompanyIssuer("02", w.now)) })
	w.ok(removalOf(m2, false)...)
	if r := w.apply(planned); r.Code != string(warden.CodeConflict) {
		t.Errorf("an installation that was planned before the removal = %q [%s], want a conflict", r.Text, r.Code)
	}
	w.wantExposures("the removal of m2", false, removedCA)
	if before.CompanyCa.Issuers[0].Exposure != unexposed {
		t.Error("the removal has changed an earlier view")
	}
	if len(w.companyCA().Signing(w.now).GetSealedKey()) == 0 {
		t.Error("the exposed CA does not sign")
	}

	// A recovery writes the cluster's record in the same command.
	w.installCompanyCA("02", 0)
	w.ok(append(removalOf(m3, false), put(w.s.View().Cluster(), func(c *api.Cluster) { c.RecoveredGeneration = 1 }))...)
	w.wantExposures("the removal of m3", false, removedCA, removedCA)

	w.installCompanyCA("03", 0)
	markCompromised(m2)
	w.wantExposures("the late mark of m2", true, stolenCA, removedCA, unexposed)
	markCompromised(m3)
	w.wantExposures("the late mark of m3", true, stolenCA, stolenCA, unexposed)
	w.ok(removalOf(m4, true)...)
	w.wantExposures("the theft of m4", false, stolenCA, stolenCA, stolenCA)
}

func TestNoCompanyRequestDuringAnEviction(t *testing.T) {
	w := newWorld(t)
	m2 := w.furtherManager("m2")
	planned := w.changeCompanyCA(func(c *api.CompanyCA) { c.Request = storetest.CompanyRequest() })
	w.ok(removalOf(m2, true)...)
	if r := w.apply(planned); !strings.Contains(r.Text, "could learn the key") {
		t.Errorf("a first request that was planned before the removal = %q, want a refusal", r.Text)
	}
}

func TestCompanyExposureNeverDecreases(t *testing.T) {
	w := newWorld(t)
	w.installCompanyCA("01", 0)
	w.ok(removalOf(w.furtherManager("m2"), true)...)
	exposed := w.now
	lower := w.changeCompanyCA(func(c *api.CompanyCA) { c.Issuers[0].Exposure = removedCA })
	if r := w.apply(lower); !strings.Contains(r.Text, "cannot lose") {
		t.Errorf("lowering the exposure = %q, want a refusal", r.Text)
	}
	w.ok(w.changeCompanyCA(func(c *api.CompanyCA) { c.Issuers[0].ExposedNs = w.now }))
	if got := w.companyCA().Issuers[0].ExposedNs; got != exposed {
		t.Errorf("ExposedNs = %d, want the time of the removal, %d", got, exposed)
	}
	// The company uses the serial again after the CA has expired.
	w.now += int64(2 * year)
	w.ok(w.changeCompanyCA(func(c *api.CompanyCA) { c.Issuers[0] = storetest.CompanyIssuer("01", w.now) }))
	w.wantExposures("a new CA", false, unexposed)
}

func TestResetTimeKeepsTheSigningCompanyCA(t *testing.T) {
	w := newWorld(t)
	w.installCompanyCA("01", 0)
	right := w.now + int64(time.Minute)
	w.now += int64(30 * 24 * time.Hour)
	w.installCompanyCA("02", 0)
	w.installCompanyCA("03", time.Hour)
	if r := w.command(resetTime(right)); r.Code != "" {
		t.Fatalf("reset = %s", r.Text)
	}
	for after, want := range map[time.Duration]string{time.Millisecond: "02", 59 * time.Minute: "02", 61 * time.Minute: "03"} {
		if got := w.companyCA().Signing(right + int64(after)).GetSerial(); got != want {
			t.Errorf("%s after the reset, CA %s signs, want %s", after, got, want)
		}
	}
}

// wantCompanyFacts compares the fields about the company CA in the records of the last command.
func (w *world) wantCompanyFacts(want ...string) {
	w.t.Helper()
	var got []string
	for _, r := range audited(w.t, w.s) {
		for _, o := range r.Objects {
			for _, f := range o.Fields {
				if name, found := strings.CutPrefix(f.Name, "company_"); found {
					got = append(got, name+"="+strings.Join(f.Values, ","))
				}
			}
		}
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("the record has %q, want %q", got, want)
	}
}

func TestAuditRecordsOfTheCompanyCA(t *testing.T) {
	w := newWorld(t)
	m2 := w.furtherManager("m2")
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	request := storetest.CompanyRequest()
	request.Limits.ClientAuth = true
	request.Csr, _ = x509.CreateCertificateRequest(nil, &x509.CertificateRequest{}, key)
	spki, _ := x509.MarshalPKIXPublicKey(key.Public())
	keyHash := fmt.Sprintf("%x", sha256.Sum256(spki))
	w.ok(w.changeCompanyCA(func(c *api.CompanyCA) { c.Request = request }))
	w.wantCompanyFacts("request_key_hash="+keyHash, "request_domains=shop.example.org", "request_client_auth=true")

	issuer := storetest.CompanyIssuer("0A", time.Date(2040, 1, 2, 3, 4, 5, 0, time.UTC).UnixNano())
	const text = "0A 2041-01-02T03:04:05Z Example Issuing CA"
	w.ok(w.changeCompanyCA(func(c *api.CompanyCA) { c.Request, c.Issuers = nil, []*api.CompanyIssuer{issuer} }))
	w.wantCompanyFacts("ended_key_hash="+keyHash, "installed="+text, fmt.Sprintf("cert=%x", sha256.Sum256(issuer.Chain[0])),
		"signs_from=2040-01-02T03:04:05Z", "domains=shop.example.org")
	w.ok(put(w.s.View().Cluster(), func(c *api.Cluster) { c.KeysetGeneration++ }))
	w.wantCompanyFacts()

	w.ok(removalOf(m2, false)...)
	w.wantCompanyFacts("known=" + text)
	w.ok(put(w.s.View().Tombstone(m2.Id), func(t *api.Tombstone) { t.Compromised = true }))
	w.wantCompanyFacts("stolen=" + text)
	retired := &api.CompanyIssuer{Serial: issuer.Serial, SignedBy: issuer.SignedBy, NotAfterNs: issuer.NotAfterNs, Exposure: stolenCA}
	w.ok(w.changeCompanyCA(func(c *api.CompanyCA) { c.Issuers[0] = retired }))
	w.wantCompanyFacts("stopped=" + text)
	w.ok(w.changeCompanyCA(func(c *api.CompanyCA) { c.Issuers = nil }))
	w.wantCompanyFacts("forgotten=" + text)
}
