package identity_test

import (
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spiffe/go-spiffe/v2/bundle/x509bundle"
	"github.com/spiffe/go-spiffe/v2/spiffeid"
	"github.com/spiffe/go-spiffe/v2/svid/x509svid"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/clusterkeys"
	"warden/identity"
	"warden/test/leaktest"
	"warden/test/outsider"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// world is a cluster with real keys, the node "n" and the task "t".
type world struct {
	cluster *api.Cluster
	node    *api.Node
	zone    *api.Zone
	task    *api.Task
	key     *api.TaskKey
}

func newWorld() *world {
	c, _, err := clusterkeys.NewRecord(warden.NewID(), clusterkeys.Maker{Now: time.Now(), LeafTTL: warden.LeafTTLDefault})
	must(c, err).TrustDomain = "example.org"
	must(0, identity.Create(c, 10, time.Now()))
	return &world{c, &api.Node{Id: "n", Zone: "pci", HadIdentity: true}, &api.Zone{Name: "pci"},
		&api.Task{Id: "t", NodeId: "n", ServiceName: "Shop_db", Slot: 2, DesiredState: api.TaskState_TASK_RUNNING, Spec: &api.TaskSpec{Zone: "pci", Identity: &api.TaskIdentity{}}},
		&api.TaskKey{TaskId: "t", PublicKey: must(must(ca.NewKey()).Public().(*ecdsa.PublicKey).Bytes())}}
}

func (w *world) Cluster() *api.Cluster { return w.cluster }
func (w *world) Node(string) *api.Node { return w.node }
func (w *world) Zone(string) *api.Zone { return w.zone }
func (w *world) Task(string) *api.Task { return w.task }

func (w *world) sign() ([]byte, error) {
	return must(identity.Open(w.cluster)).Sign(w, "n", w.key, time.Now())
}

func asPEM(certs ...[]byte) (text string) {
	for _, der := range certs {
		text += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
	}
	return text
}

// wantSVID has go-spiffe, OpenSSL and GnuTLS verify a certificate, and compares its names.
func (w *world) wantSVID(t *testing.T, der []byte, id, subject string, dns ...string) {
	t.Helper()
	roots := asPEM(w.cluster.WorkloadCa.Bundle()...)
	got, _, err := x509svid.ParseAndVerify([][]byte{der}, must(x509bundle.Parse(spiffeid.RequireTrustDomainFromString("example.org"), []byte(roots))))
	if cert := must(x509.ParseCertificate(der)); err != nil || got.String() != id || cert.Subject.String() != subject || !slices.Equal(cert.DNSNames, dns) {
		t.Errorf("the SVID is for %s, %s and %q (%v), want %s, %s and %q", got, cert.Subject, cert.DNSNames, err, id, subject, dns)
	}
	outsider.Trust{Roots: roots, Strict: true, Host: dns[0]}.Accepts(t, asPEM(der))
	outsider.Trust{Roots: roots, Host: "other"}.Refuses(t, asPEM(der), "hostname mismatch", "does not match")
}

func TestSign(t *testing.T) {
	w := newWorld()
	w.zone.TaskPolicy = &api.TaskPolicy{IdentityDns: []string{"*.shop.example.org"}}
	w.task.Spec.Identity.DnsNames = []string{"db.shop.example.org", "withdrawn.example.org"}
	w.wantSVID(t, must(w.sign()), "spiffe://example.org/zone/pci/service/Shop_db", "CN=Shop_db,OU=pci",
		"shop_db", "db.shop.svc.warden.internal", "x--2.db.shop.svc.warden.internal", "db.shop.example.org")
}

func TestNobodyElseGetsAHostName(t *testing.T) {
	w := newWorld()
	w.zone.TaskPolicy = &api.TaskPolicy{IdentityDns: []string{"*.internal"}}
	w.task.Spec.Identity.DnsNames = []string{"api.bank.svc.warden.internal", "db.internal", "x--1.db.shop.svc.warden.internal"}
	w.wantSVID(t, must(w.sign()), "spiffe://example.org/zone/pci/service/Shop_db", "CN=Shop_db,OU=pci",
		"shop_db", "db.shop.svc.warden.internal", "x--2.db.shop.svc.warden.internal", "db.internal")

	r := &api.IssueIdentityRequest{Name: "erp", Csr: must(ca.NewCSR(must(ca.NewKey()))), DnsNames: w.task.Spec.Identity.DnsNames}
	if _, err := identity.IssueExternal(w.cluster, r, 11, time.Now()); err == nil || !strings.Contains(err.Error(), "reserved") {
		t.Errorf("IssueExternal(the host name of a service) = %v, want a refusal", err)
	}
}

func TestSignRefuses(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*world)
		want   warden.Code
	}{
		"another node's task":   {func(w *world) { w.task.NodeId = "other" }, warden.CodeForeign},
		"no task":               {func(w *world) { w.task = nil }, warden.CodeForeign},
		"a removed node":        {func(w *world) { w.node = nil }, warden.CodeForeign},
		"no identity":           {func(w *world) { w.task.Spec.Identity = nil }, warden.CodeDenied},
		"an unmarked node":      {func(w *world) { w.node.HadIdentity = false }, warden.CodeDenied},
		"a stopping task":       {func(w *world) { w.task.DesiredState = api.TaskState_TASK_SHUTDOWN }, warden.CodeConflict},
		"an ended task":         {func(w *world) { w.task.Status = &api.TaskStatus{State: api.TaskState_TASK_FAILED} }, warden.CodeConflict},
		"another zone":          {func(w *world) { w.node.Zone = "dmz" }, warden.CodeConflict},
		"no zone":               {func(w *world) { w.zone, w.node.Zone = nil, "" }, warden.CodeConflict},
		"a dot":                 {func(w *world) { w.task.ServiceName = "bank.example" }, warden.CodeInvalid},
		"localhost":             {func(w *world) { w.task.ServiceName = "LocalHost" }, warden.CodeInvalid},
		"a point off the curve": {func(w *world) { w.key.PublicKey[9]++ }, warden.CodeInvalid},
	} {
		w := newWorld()
		c.change(w)
		if der, err := w.sign(); der != nil || warden.CodeOf(err) != c.want {
			t.Errorf("Sign(%s) = %v, want [%s]", name, err, c.want)
		}
	}
}

func TestTTL(t *testing.T) {
	for limit, want := range map[time.Duration]time.Duration{0: 72 * time.Hour, time.Second: warden.IdentityTTLMin, 2 * time.Hour: 3 * time.Hour, 60 * time.Hour: 72 * time.Hour} {
		if got := identity.TTL(nil, &api.Zone{OfflineLimitNs: int64(limit)}); got != want {
			t.Errorf("TTL(offline limit %s) = %s, want %s", limit, got, want)
		}
	}
}

// Each trust domain that passes the check gives certificates that Go and go-spiffe can read.
func TestCheckTrustDomain(t *testing.T) {
	w := newWorld()
	for _, domain := range []string{"", "Example.org", "spiffe://a", "a..b", "a.", "a:1", "a/b", "é", w.cluster.Id, strings.Repeat("a.", 128) + "a"} {
		if identity.CheckTrustDomain(w.cluster, domain) == nil {
			t.Errorf("CheckTrustDomain(%q) = nil", domain)
		}
	}
	for _, w.cluster.TrustDomain = range []string{"prod", "a_b.c-d", "10.0.0.1", strings.Repeat("a.", 127) + "a"} {
		must(0, identity.CheckTrustDomain(w.cluster, w.cluster.TrustDomain))
		must(0, identity.Create(w.cluster, 1, time.Now()))
		if id := must(x509svid.IDFromCert(must(x509.ParseCertificate(must(w.sign()))))); id.TrustDomain().Name() != w.cluster.TrustDomain {
			t.Errorf("the ID in the domain %s is %s", w.cluster.TrustDomain, id)
		}
	}
}

// An outside host gets the names of the request, not those in its CSR, and one entry in the record.
// Bad requests are refused, and only unexpired hosts count toward the limit.
func TestIssueExternal(t *testing.T) {
	w, now := newWorld(), time.Now()
	csr := must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "db"}, DNSNames: []string{"db"}}, must(rsa.GenerateKey(rand.Reader, 2048))))
	must(0, identity.Rotate(w.cluster, &api.IdentityRotation{}, 11, now))
	var der []byte
	for range 2 {
		der = must(identity.IssueExternal(w.cluster, &api.IssueIdentityRequest{Name: "erp", Csr: csr, DnsNames: []string{"erp.example.org"}}, 11, now))
	}
	state := w.cluster.WorkloadCa
	identity.Step(state, now)
	identity.Step(state, now) // The certificate outlives the rotation during which it was issued.
	w.wantSVID(t, der, "spiffe://example.org/external/erp", "CN=erp,O=external", "erp.example.org")
	if len(state.Externals) != 1 {
		t.Errorf("the record has %v, want one entry for the host", state.Externals)
	}

	forged := slices.Clone(csr)
	forged[len(forged)-1]++
	for _, r := range []*api.IssueIdentityRequest{
		{Name: "a", Csr: forged}, {Name: "a"}, {Name: "../zone", Csr: csr}, {Name: "bank.example", Csr: csr}, {Name: "localhost", Csr: csr},
		{Name: "a", Csr: csr, TtlNs: -1}, {Name: "a", Csr: csr, TtlNs: int64(warden.ExternalTTLMax) + 1}, {Name: "a", Csr: csr, DnsNames: []string{"*.example.org"}},
		{Name: "a", Csr: must(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, must(rsa.GenerateKey(rand.Reader, 1024))))},
	} {
		if _, err := identity.IssueExternal(w.cluster, r, 11, now); err == nil {
			t.Errorf("IssueExternal(%v) = nil", r)
		}
	}

	for i := range warden.ExternalsMax - 2 {
		e := api.Clone(state.Externals[0])
		e.Name = fmt.Sprint("host", i)
		state.Externals = append(state.Externals, e)
	}
	must(identity.IssueExternal(w.cluster, &api.IssueIdentityRequest{Name: "last", Csr: csr}, 11, now))
	more := &api.IssueIdentityRequest{Name: "more", Csr: csr}
	if _, err := identity.IssueExternal(w.cluster, more, 11, now); warden.CodeOf(err) != warden.CodeTooLarge {
		t.Errorf("IssueExternal(one host too many) = %v", err)
	}
	must(identity.IssueExternal(w.cluster, more, 11, now.Add(warden.ExternalTTL+time.Hour)))
}
