package clusterkeys

import (
	"crypto"
	"crypto/x509"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/test/outsider"
)

// offlineRoot moves the cluster under a root of Warden's whose key it does not get.
func (c *cluster) offlineRoot() *orgCA {
	t := c.t
	key := must[crypto.Signer](t)(ca.NewKey())
	o := &orgCA{key: key, cert: must[*x509.Certificate](t)(x509.ParseCertificate(must[[]byte](t)(ca.SignRoot(c.id, key, time.Now()))))}
	c.rotate(c.signedBy(o, api.RootPlace_ROOT_PLACE_FILE), "")
	c.end()
	return o
}

// listOf is the request of `swarm ca crl --root-in`.
func (c *cluster) listOf(o *orgCA, at time.Time) *api.RotateCARequest {
	list := must[[]byte](c.t)(ca.NewStoredCRL(o.cert.Raw, o.key, revokedIssuers(c.record().OldIssuers, at), at))
	return &api.RotateCARequest{Place: api.RootPlace_ROOT_PLACE_FILE, RootCert: c.record().RootCert, RootCrl: list}
}

func (c *cluster) list(root bool) []byte {
	return must[[]byte](c.t)(c.keys.RevocationList(c.t.Context(), root))
}

// An offline root's CRL is reported as a trouble if it is missing, incomplete, not valid or about
// to expire. An outdated, foreign or future CRL is refused, and the next root inherits none.
func TestStoredRootList(t *testing.T) {
	c, day := newCluster(t), 24*time.Hour
	trouble := func(later time.Duration, want string) {
		t.Helper()
		got := c.record().RootCRLTrouble(time.Now().Add(later))
		if (got == "") != (want == "") || !strings.Contains(got, want) || got != "" && !strings.Contains(got, "crl --root-in FILE") {
			t.Errorf("RootCRLTrouble(in %s) = %q, want %q with the command", later, got, want)
		}
	}
	trouble(0, "")
	root := c.offlineRoot()
	trouble(0, "has signed no revocation list")
	first, removed := c.listOf(root, time.Now()), c.nodePEM()
	c.rotate(first, "")
	trouble(334*day, "")
	trouble(336*day, "expires at")
	trouble(366*day, "expired at")
	trouble(-day, "not valid before")

	// The root signs this issuing CA on another host, so no new CRL comes with it.
	c.rotate(c.signedBy(root, api.RootPlace_ROOT_PLACE_FILE), "")
	trouble(0, "lacks an issuing CA")
	c.rotate(first, warden.CodeConflict)
	c.rotate(c.listOf(newOrgCA(t, "Other", nil, nil, nil), time.Now()), warden.CodeInvalid)
	c.rotate(c.listOf(root, time.Now().Add(day)), warden.CodeClock)
	c.rotate(c.listOf(root, time.Now()), "")
	trouble(0, "")
	trust := c.outsider()
	trust.Lists = pemOf("X509 CRL", c.list(false), c.list(true))
	trust.Accepts(t, c.nodePEM())
	trust.Refuses(t, removed, "is revoked", "unable to get certificate CRL")

	if c.rotate(&api.RotateCARequest{}, ""); len(c.record().RootCrl) > 0 {
		t.Error("the next root has inherited the list of the offline root")
	}
}

// Programs that trust only the previous root accept the nodes, and no issuing CA of that root.
func TestLastListOfAnOldRoot(t *testing.T) {
	c := newCluster(t)
	old, removed := c.record().RootCert, c.nodePEM()
	c.rotate(&api.RotateCARequest{}, "")
	trust := outsider.Trust{Roots: pemOf("CERTIFICATE", old), Lists: pemOf("X509 CRL", c.list(false), c.record().CrossCrl)}
	trust.Accepts(t, pemOf("CERTIFICATE", c.nodeChain(ca.RoleWorker)[0], c.record().CrossCert))
	trust.Refuses(t, removed, "is revoked", "unable to get certificate CRL")
}
