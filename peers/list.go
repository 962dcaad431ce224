package peers

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"

	"warden/api"
	"warden/ca"
	"warden/door"
	"warden/store"
)

// Self holds this manager's identity, which it needs to connect to other managers.
type Self struct {
	NodeID      string
	ClusterID   string
	Root        func() *x509.Certificate // returns the root of this manager's chain
	Certificate func() *tls.Certificate
	// Known returns the node's stored list of managers, which is used while the replica is empty.
	Known func() *api.ManagerList
}

// List returns the list of managers that is sent to nodes and to joining hosts. Each entry has the
// hashes of that manager's valid keys.
func List(v *store.View) *api.ManagerList {
	l := authorities(v.Cluster())
	if l.Index = v.Index(); len(l.OldRoots) == 0 {
		l.RootCert = nil // The root has never changed, so every node has it already.
	}
	for _, n := range v.Managers() {
		if n.EffectiveRole() == api.Role_ROLE_MANAGER && n.WasManager {
			l.Managers = append(l.Managers, Info(n))
		}
	}
	return l
}

// Info returns a manager's entry in a list.
func Info(n *api.Node) *api.ManagerInfo {
	i := &api.ManagerInfo{NodeId: n.Id, Address: n.Address}
	for _, h := range [][]byte{n.KeyHash, n.NextKeyHash} {
		if len(h) > 0 {
			i.KeyHashes = append(i.KeyHashes, h)
		}
	}
	return i
}

// Expect returns the identity that a handshake with the manager i must prove. If loose is set, a
// key that is not pinned is accepted too.
func Expect(t ca.Trust, i *api.ManagerInfo, loose bool) door.Expect {
	e := door.Expect{Trust: t, NodeID: i.NodeId, Loose: loose}
	for _, h := range i.KeyHashes {
		if len(h) == sha256.Size {
			e.KeyHashes = append(e.KeyHashes, [32]byte(h))
		}
	}
	return e
}
