package clusterkeys

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/internal/keys/sealedkeys"
	"warden/secrets"
	"warden/store/storetest"
	"warden/test/outsider"
)

func pemOf(kind string, ders ...[]byte) (text string) {
	for _, der := range ders {
		text += string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	return text
}

// orgCA is a CA of an organisation.
type orgCA struct {
	cert  *x509.Certificate
	key   crypto.Signer
	above [][]byte
}

// newOrgCA returns a CA below parent, or a self-signed one. key and change may be nil.
func newOrgCA(t *testing.T, name string, parent *orgCA, key crypto.Signer, change func(*x509.Certificate)) *orgCA {
	t.Helper()
	if key == nil {
		key = must[crypto.Signer](t)(ca.NewKey())
	}
	template := &x509.Certificate{Subject: pkix.Name{Organization: []string{"Example"}, CommonName: name}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(2, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}
	if change != nil {
		change(template)
	}
	o, by := &orgCA{key: key}, &orgCA{cert: template, key: key}
	if parent != nil {
		by, o.above = parent, append([][]byte{parent.cert.Raw}, parent.above...)
	}
	o.cert = must[*x509.Certificate](t)(x509.ParseCertificate(must[[]byte](t)(x509.CreateCertificate(rand.Reader, template, by.cert, key.Public(), by.key))))
	return o
}

// withKey is the request of `swarm ca --rotate --ca-cert --ca-key`.
func (o *orgCA) withKey(t *testing.T) *api.RotateCARequest {
	return &api.RotateCARequest{RootCert: o.cert.Raw, Data: must[[]byte](t)(x509.MarshalPKCS8PrivateKey(o.key)), RootChain: &api.RootChain{Certs: o.above}}
}

// signedBy is the request of `swarm ca install`, or with the place "file" of `--root-in`.
func (c *cluster) signedBy(o *orgCA, place api.RootPlace) *api.RotateCARequest {
	t := c.t
	c.change(func(r *api.Cluster) error { _, err := c.keys.RequestIssuing(r); return err })
	csr := must[*ca.CSR](t)(ca.ParseCSR(c.record().IssuingCsr))
	return &api.RotateCARequest{Place: place, RootCert: o.cert.Raw, RootChain: &api.RootChain{Certs: o.above},
		IssuingCert: must[[]byte](t)(ca.SignIssuing(o.cert.Raw, o.key, c.id, c.record().IssuingGeneration+1, csr.Public, time.Now()))}
}

func (c *cluster) try(r *api.RotateCARequest) error {
	return c.keys.changeCluster(c.t.Context(), tester, "update cluster", func(record *api.Cluster) error { return c.keys.NextCA(c.t.Context(), record, r, tester) })
}

// nodeChain returns the chain that a node of this version gets.
func (c *cluster) nodeChain(role string) [][]byte {
	t := c.t
	a := must[*ca.Authority](t)(c.keys.Authority(c.record()))
	r := ca.Request{NodeID: warden.NewID(), Role: role, Zone: warden.DefaultZone, TTL: time.Hour, DNSName: LeavesNeedDNSName(c.record())}
	return a.Chain(must[[]byte](t)(a.IssueFor(must[crypto.Signer](t)(ca.NewKey()), r, time.Now())))
}

func (c *cluster) nodePEM() string { return pemOf("CERTIFICATE", c.nodeChain(ca.RoleWorker)...) }

func (c *cluster) verifies(chain [][]byte) error {
	certs := must[[]*x509.Certificate](c.t)(ca.ParseChain(chain))
	_, err := ca.Verify(certs, certs[2], ca.VerifyOptions{ClusterID: c.id, Now: time.Now()})
	return err
}

// outsider trusts what `swarm ca` prints after a rotation.
func (c *cluster) outsider() outsider.Trust {
	return outsider.Trust{Roots: pemOf("CERTIFICATE", append([][]byte{c.record().RootCert}, c.record().RootChain.GetCerts()...)...)}
}

// forged returns the chain of a server certificate that a thief of the issuing key has made.
func (c *cluster) forged(template *x509.Certificate) string {
	t, r := c.t, c.record()
	ks, _, err := c.keys.open(r)
	key := must[crypto.Signer](t)(sealedkeys.OpenKey(must[*secrets.Keyset](t)(ks, err), c.id, r.SealedIssuingKey, sealedkeys.PurposeIssuing))
	template.NotBefore, template.NotAfter = time.Now().Add(-time.Minute), time.Now().Add(time.Hour)
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	issuing, holder := must[*x509.Certificate](t)(x509.ParseCertificate(r.IssuingCert)), must[crypto.Signer](t)(ca.NewKey())
	return pemOf("CERTIFICATE", must[[]byte](t)(x509.CreateCertificate(rand.Reader, template, issuing, holder.Public(), key)), r.IssuingCert, r.RootCert)
}

// OpenSSL and GnuTLS accept nodes under each kind of CA that an organisation brings. They refuse
// the organisation's own names from the issuing CA of the cluster.
func TestOutsidersUnderForeignRoots(t *testing.T) {
	top := newOrgCA(t, "Top", nil, nil, nil)
	for name, o := range map[string]*orgCA{
		"P-256":        top,
		"P-521":        newOrgCA(t, "Root", nil, must[*ecdsa.PrivateKey](t)(ecdsa.GenerateKey(elliptic.P521(), rand.Reader)), nil),
		"RSA":          newOrgCA(t, "Root", nil, must[*rsa.PrivateKey](t)(rsa.GenerateKey(rand.Reader, 2048)), nil),
		"Ed25519":      newOrgCA(t, "Root", nil, ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), nil),
		"intermediate": newOrgCA(t, "Low", newOrgCA(t, "Middle", top, nil, nil), nil, nil),
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.rotate(o.withKey(t), "")
			c.outsider().Accepts(t, pemOf("CERTIFICATE", c.nodeChain(ca.RoleManager)...))
			c.rotate(c.signedBy(o, api.RootPlace_ROOT_PLACE_ORGANISATION), "")
			c.outsider().Accepts(t, c.nodePEM())
			if err := c.verifies(c.nodeChain(ca.RoleWorker)); err != nil {
				t.Errorf("Verify(a new leaf) = %v", err)
			}
		})
	}
	c := newCluster(t)
	c.rotate(top.withKey(t), "")
	for _, template := range []*x509.Certificate{{DNSNames: []string{"www.example.com"}}, {Subject: pkix.Name{CommonName: "www.example.com"}}} {
		c.outsider().Refuses(t, c.forged(template), "permitted subtree violation", "violates the signer's constraints")
	}

	c.rotate(&api.RotateCARequest{}, "") // programs that still trust only the organisation's CA
	outsider.Trust{Roots: pemOf("CERTIFICATE", top.cert.Raw)}.Accepts(t, pemOf("CERTIFICATE", c.nodeChain(ca.RoleWorker)[0], c.record().CrossCert))
}

// A leaf gets no DNS name that a CA forbids or might forbid, and none that it does not need.
func TestLeavesNeedDNSName(t *testing.T) {
	c := newCluster(t)
	if LeavesNeedDNSName(c.record()) {
		t.Error("LeavesNeedDNSName(Warden's own root) = true, want false")
	}
	for i, x := range []struct {
		permitted, excluded []string
		want                bool
	}{
		{nil, nil, true}, {[]string{"example.com", c.id + ".invalid"}, nil, true}, {nil, []string{"example.com"}, true},
		{[]string{"example.com"}, nil, false}, {nil, []string{".invalid"}, false}, {nil, []string{""}, false},
	} {
		top := newOrgCA(t, "Top", nil, nil, func(c *x509.Certificate) { c.PermittedDNSDomains, c.ExcludedDNSDomains = x.permitted, x.excluded })
		r := newOrgCA(t, "Low", top, nil, nil).withKey(t)
		chain := r.RootChain
		r.RootChain = nil // as an earlier version has sent it
		if c.rotate(r, ""); LeavesNeedDNSName(c.record()) {
			t.Errorf("case %d: LeavesNeedDNSName(an unknown chain) = true, want false", i)
		}
		generation := c.record().IssuingGeneration
		c.rotate(&api.RotateCARequest{RootCert: r.RootCert, IssuingCert: c.record().IssuingCert, RootChain: chain}, "")
		if got := LeavesNeedDNSName(c.record()); got != x.want || c.record().IssuingGeneration != generation {
			t.Errorf("case %d: LeavesNeedDNSName() = %t, want %t under the same issuing CA", i, got, x.want)
		}
		c.end()
		c.change(func(r *api.Cluster) error { return nextIssuing(t.Context(), r, time.Now()) })
	}
}

// Programs that trust only the old chain verify a leaf by way of the cross-signed issuing CA. So
// the leaf gets no DNS name that a CA above the old root forbids or might forbid.
func TestDNSNameUnderTheOldChain(t *testing.T) {
	for permitted, want := range map[string]bool{"invalid": true, "example.com": false} {
		c := newCluster(t)
		top := newOrgCA(t, "Top", nil, nil, func(c *x509.Certificate) { c.PermittedDNSDomains = []string{permitted} })
		c.rotate(newOrgCA(t, "Low", top, nil, nil).withKey(t), "")
		c.end()
		c.rotate(&api.RotateCARequest{}, "")
		if got := LeavesNeedDNSName(c.record()); got != want {
			t.Errorf("LeavesNeedDNSName(the old top permits %q) = %t, want %t", permitted, got, want)
		}
		if c.end(); LeavesNeedDNSName(c.record()) {
			t.Errorf("LeavesNeedDNSName(the old top, which permits %q, is forgotten) = true, want false", permitted)
		}
	}
}

// A self-signed root has no CAs above it, so its whole chain is known. A chain that does not parse
// is unknown.
func TestDNSNameNeedsTheWholeChain(t *testing.T) {
	c := newCluster(t)
	c.rotate(newOrgCA(t, "Top", nil, nil, nil).withKey(t), "")
	c.end()
	c.rotate(&api.RotateCARequest{}, "")
	for name, x := range map[string]struct {
		change func(*api.Cluster)
		want   bool
	}{
		"a self-signed old root":          {func(*api.Cluster) {}, true},
		"a damaged root":                  {func(r *api.Cluster) { r.RootCert = []byte("x") }, false},
		"a damaged cross-signed CA":       {func(r *api.Cluster) { r.CrossCert = []byte("x") }, false},
		"a damaged CA above the old root": {func(r *api.Cluster) { r.RootRotation.LeavingChain = [][]byte{[]byte("x")} }, false},
	} {
		record := api.Clone(c.record())
		x.change(record)
		if got := LeavesNeedDNSName(record); got != x.want {
			t.Errorf("LeavesNeedDNSName(%s) = %t, want %t", name, got, x.want)
		}
	}
}

// The port of a manager presents a leaf that released versions accept: one without a DNS name.
func TestForAllVersions(t *testing.T) {
	c := newCluster(t)
	c.rotate(newOrgCA(t, "Top", nil, nil, nil).withKey(t), "")
	var own *tls.Certificate
	present := c.keys.ForAllVersions(func() *tls.Certificate { return own })
	for range 2 {
		own = &tls.Certificate{Certificate: c.nodeChain(ca.RoleManager)}
		shown := present().Certificate
		leaves := must[[]*x509.Certificate](t)(ca.ParseChain([][]byte{own.Certificate[0], shown[0]}))
		if err := c.verifies(shown); err != nil || len(leaves[0].DNSNames) != 1 || len(leaves[1].DNSNames) != 0 {
			t.Fatalf("the own leaf has the DNS names %q, the presented one %q (%v); want one and none", leaves[0].DNSNames, leaves[1].DNSNames, err)
		}
		want, got := must[ca.Identity](t)(ca.Read(leaves[0])), must[ca.Identity](t)(ca.Read(leaves[1]))
		if want.Serial = got.Serial; got != want {
			t.Errorf("the presented leaf = %+v, want %+v", got, want)
		}
		c.change(func(r *api.Cluster) error { return nextIssuing(t.Context(), r, time.Now()) })
		if !bytes.Equal(present().Certificate[0], shown[0]) {
			t.Error("the presented leaf changes before the manager has renewed its own")
		}
	}
	own = &tls.Certificate{Certificate: c.nodeChain(ca.RoleManager)}
	c.change(func(r *api.Cluster) error { return nextIssuing(t.Context(), r, time.Now()) })
	if present() != own {
		t.Error("the next issuing CA vouches for a leaf that it has not issued")
	}
}

// directoryConstraint returns a change that permits or excludes one directory name.
func directoryConstraint(t *testing.T, critical, permit bool, names ...pkix.Name) func(*x509.Certificate) {
	type subtree struct{ Base asn1.RawValue }
	var trees struct {
		Permitted []subtree `asn1:"optional,tag:0"`
		Excluded  []subtree `asn1:"optional,tag:1"`
	}
	for _, name := range names {
		der := must[[]byte](t)(asn1.Marshal(name.ToRDNSequence()))
		trees.Excluded = append(trees.Excluded, subtree{asn1.RawValue{Class: asn1.ClassContextSpecific, Tag: 4, IsCompound: true, Bytes: der}})
	}
	if permit {
		trees.Permitted, trees.Excluded = trees.Excluded, nil
	}
	return func(c *x509.Certificate) {
		c.ExtraExtensions = []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 30}, Critical: critical, Value: must[[]byte](t)(asn1.Marshal(trees))}}
	}
}

func organisation(name string, units ...string) pkix.Name {
	return pkix.Name{Organization: []string{name}, OrganizationalUnit: units}
}

// The cluster takes no chain that one of its CAs forbids, and the refusal names that CA.
func TestForbiddenChains(t *testing.T) {
	type cert = *x509.Certificate
	c := newCluster(t)
	example, ours := organisation("Example"), organisation(strings.ToUpper(c.id))
	for i, x := range []struct {
		top, low func(cert)
		refusal  string
	}{
		{func(c cert) { c.MaxPathLen = 2 }, nil, ""},
		{func(c cert) { c.MaxPathLen = 1 }, nil, `"Top" forbids the certificates of this cluster: x509: too many intermediates`},
		{func(x cert) { x.PermittedURIDomains = []string{"example.com", c.id} }, nil, ""},
		{func(c cert) { c.PermittedURIDomains = []string{"example.com"} }, nil, "is not permitted"},
		{func(x cert) { x.ExcludedURIDomains = []string{c.id} }, nil, "is excluded"},
		{func(c cert) { c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageCodeSigning} }, nil, "key usage"},
		{directoryConstraint(t, true, true, example, ours), nil, ""},
		{directoryConstraint(t, true, true, example), nil, `"Top" do not permit the directory name`},
		{directoryConstraint(t, true, true, ours), nil, `do not permit the directory name "CN=Low,O=Example"`},
		{directoryConstraint(t, false, true, example), nil, `"Top" do not permit the directory name`},
		{nil, directoryConstraint(t, true, true, ours), ""},
		{nil, directoryConstraint(t, true, true, example), `"Low" do not permit the directory name`},
		{nil, directoryConstraint(t, true, false, organisation(c.id, ca.RoleWorker)), `"Low" exclude the directory name`},
	} {
		low := newOrgCA(t, "Low", newOrgCA(t, "Top", nil, nil, x.top), nil, x.low)
		for _, r := range []*api.RotateCARequest{c.signedBy(low, api.RootPlace_ROOT_PLACE_ORGANISATION), low.withKey(t)} {
			if err := c.try(r); (err == nil) != (x.refusal == "") || err != nil && (!strings.Contains(err.Error(), x.refusal) || warden.HintOf(err) == "") {
				t.Errorf("NextCA(case %d, %s) = %v, want %q with a hint", i, r.Place, err, x.refusal)
			}
		}
		if x.refusal == "" {
			c.outsider().Accepts(t, c.nodePEM())
			c.end()
		}
	}
	stranger := newOrgCA(t, "Low", newOrgCA(t, "Top", nil, nil, nil), nil, nil).withKey(t)
	stranger.RootChain.Certs = [][]byte{newOrgCA(t, "Top", nil, nil, nil).cert.Raw}
	c.rotate(stranger, warden.CodeInvalid)
}

func TestANewChainWaitsForTheUpgradeOfAllNodes(t *testing.T) {
	old := storetest.Manager(warden.NewID())
	old.Hostname, old.Description = "behind", &api.NodeDescription{ApplyVersion: warden.OldestVersion - 1}
	c := newCluster(t, old)
	err := c.try(newOrgCA(t, "Top", nil, nil, nil).withKey(t))
	if warden.CodeOf(err) != warden.CodeUnsupported || !strings.Contains(err.Error(), "behind") {
		t.Errorf("NextCA(another root) = %v, want [unsupported] with the name of the node", err)
	}

	record := c.record()
	constrained := newOrgCA(t, "Top", nil, nil, directoryConstraint(t, true, true, organisation(c.id))).cert.Raw
	has := &api.Cluster{RootCert: record.RootCert, IssuingCert: constrained}
	for name, x := range map[string]struct {
		from    *api.Cluster
		issuing []byte
		want    warden.Code
	}{
		"a plain issuing CA":       {record, record.IssuingCert, ""},
		"the first constraint":     {record, constrained, warden.CodeUnsupported},
		"a constraint that it has": {has, constrained, ""},
	} {
		if err := checkNodesFollow(c.store.View(), x.from, &CA{root: record.RootCert, issuing: x.issuing}); warden.CodeOf(err) != x.want {
			t.Errorf("checkNodesFollow(%s) = %v, want [%s]", name, err, x.want)
		}
	}

	if _, _, err := c.keys.RotateKeys(t.Context(), tester, 0); err != nil || c.record().IssuingGeneration == record.IssuingGeneration {
		t.Errorf("RotateKeys() = %v, want a new issuing CA", err)
	}
}

// Nodes enforce a critical directory-name constraint.
func TestDirectoryConstraintOnNodes(t *testing.T) {
	c := newCluster(t)
	banned := organisation(c.id, ca.RoleWorker)
	banned.CommonName = warden.NewID()
	c.rotate(newOrgCA(t, "Top", nil, nil, directoryConstraint(t, true, false, banned)).withKey(t), "")
	a := must[*ca.Authority](t)(c.keys.Authority(c.record()))
	for _, id := range []string{warden.NewID(), banned.CommonName} {
		leaf := must[[]byte](t)(a.IssueFor(must[crypto.Signer](t)(ca.NewKey()), ca.Request{NodeID: id, Role: ca.RoleWorker, Zone: warden.DefaultZone, TTL: time.Hour}, time.Now()))
		if err := c.verifies(a.Chain(leaf)); (err != nil) != (id == banned.CommonName) {
			t.Errorf("Verify(excluded: %t) = %v", id == banned.CommonName, err)
		}
	}
}

// The CAs above a root stay in the record for as long as that root is trusted.
func TestChainLeavesWithItsRoot(t *testing.T) {
	c := newCluster(t)
	low := newOrgCA(t, "Low", newOrgCA(t, "Top", nil, nil, nil), nil, nil)
	c.rotate(low.withKey(t), "")
	again := c.signedBy(low, api.RootPlace_ROOT_PLACE_ORGANISATION)
	again.RootChain = &api.RootChain{}
	c.rotate(again, "")
	c.rotate(&api.RotateCARequest{}, "")
	sizes := func() string {
		return fmt.Sprint(len(c.record().RootChain.GetCerts()), len(c.record().RootRotation.LeavingChain))
	}
	during := sizes()
	c.end()
	if got, want := []string{during, sizes()}, []string{"0 1", "0 0"}; !slices.Equal(got, want) {
		t.Errorf("CAs above the present and the old root, during and after the rotation = %q, want %q", got, want)
	}
}
