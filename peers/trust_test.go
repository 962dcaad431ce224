package peers

import (
	"crypto/x509"
	"testing"

	"warden/api"
)

// A manager does not trust a root that its node has seen removed, even if its snapshot still has
// that root.
func TestTrustAfterARestart(t *testing.T) {
	old, own := &x509.Certificate{Raw: []byte("old")}, &x509.Certificate{Raw: []byte("own")}
	known := &api.ManagerList{RootCert: own.Raw, OldRoots: []*api.OldRoot{{Cert: old.Raw, LeftNs: 1}}}
	self := Self{Root: func() *x509.Certificate { return own }, Known: func() *api.ManagerList { return known }}
	for snapshot, c := range map[string]*api.Cluster{
		"none": nil, "before the rotation": {RootCert: old.Raw}, "during it": {RootCert: own.Raw, OldRoots: []*api.OldRoot{{Cert: old.Raw}}},
	} {
		if trust := self.Trust(c); trust.Root != own || !trust.HasLeft(old) {
			t.Errorf("Trust(snapshot: %s) = root %s, old roots %v", snapshot, trust.Root.Raw, trust.Old)
		}
	}
}
