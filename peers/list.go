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

// Self is what a manager needs of its own to reach others.
type Self struct {
	NodeID      string
	ClusterID   string
	Root        func() *x509.Certificate // of its own chain
	Certificate func() *tls.Certificate
	Known       func() *api.ManagerList // the managers that the node knows of from before, for as long as the replica is empty
}

// List returns the managers of a state as nodes and joiners get them, with the key hashes that are good for each.
func List(v *store.View) *api.ManagerList {
	l := authorities(v.Cluster())
	if l.Index = v.Index(); len(l.OldRoots) == 0 {
		l.RootCert = nil // each node has it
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

// Expect returns whom to expect behind an entry of a manager list.
func Expect(t ca.Trust, i *api.ManagerInfo, loose bool) door.Expect {
	e := door.Expect{Trust: t, NodeID: i.NodeId, Loose: loose}
	for _, h := range i.KeyHashes {
		if len(h) == sha256.Size {
			e.KeyHashes = append(e.KeyHashes, [32]byte(h))
		}
	}
	return e
}
