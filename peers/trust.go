package peers

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"slices"

	"warden/api"
	"warden/ca"
)

// Trust returns the CAs that a node verifies other nodes against. own is the root of the node's own
// chain. A list that lacks this root is out of date, so its roots are ignored.
func Trust(clusterID string, own *x509.Certificate, l *api.ManagerList) ca.Trust {
	t := ca.Trust{ClusterID: clusterID, Root: own, Distrusted: append(sums(l.GetDistrustedIssuers()), sums(l.GetDistrustedKeys())...)}
	if len(l.GetOldRoots()) == 0 || !l.HasRoot(own.Raw) {
		return t
	}
	if string(l.GetRootCert()) != string(own.Raw) {
		newest, err := x509.ParseCertificate(l.GetRootCert())
		if err != nil {
			return t
		}
		t.Root = newest
	}
	for _, o := range l.GetOldRoots() {
		t.Old = append(t.Old, ca.OldRoot{Cert: o.GetCert(), Issuing: o.GetIssuingCert(), Handover: o.GetHandover(), Left: o.GetLeftNs() != 0})
	}
	return t
}

// Trust returns the CAs that a manager verifies other nodes against, according to the cluster's
// record c. After a restart and until there is a leader, that record can be missing or older than
// the manager's own root. The roots in the node's stored list of managers are used then. A root
// counts as retired if either source says so.
func (s Self) Trust(c *api.Cluster) ca.Trust {
	own, l := s.Root(), authorities(c)
	var known *api.ManagerList
	if s.Known != nil {
		known = s.Known()
	}
	if !l.HasRoot(own.Raw) && len(known.GetOldRoots()) > 0 {
		l = known
	}
	t := Trust(s.ClusterID, own, l)
	for i, old := range t.Old {
		t.Old[i].Left = old.Left || slices.ContainsFunc(known.GetOldRoots(), func(o *api.OldRoot) bool { return o.GetLeftNs() != 0 && bytes.Equal(o.GetCert(), old.Cert) })
	}
	return t
}

// Trust calls Self.Trust with the cluster's current record.
func (p *Peers) Trust() ca.Trust { return p.self.Trust(p.store.View().Cluster()) }

// authorities returns a manager list that contains only the cluster's trusted and distrusted CAs.
func authorities(c *api.Cluster) *api.ManagerList {
	return &api.ManagerList{RootCert: c.GetRootCert(), OldRoots: c.GetOldRoots(), DistrustedIssuers: c.GetDistrustedIssuers(), DistrustedKeys: c.GetDistrustedKeys()}
}

// sums splits concatenated SHA-256 sums.
func sums(b []byte) [][32]byte {
	var out [][32]byte
	for ; len(b) >= sha256.Size; b = b[sha256.Size:] {
		out = append(out, [32]byte(b[:sha256.Size]))
	}
	return out
}
