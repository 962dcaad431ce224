package dockerspec

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"

	"github.com/moby/moby/api/types/swarm"

	"warden/api"
)

// Trust holds the cluster's CAs in the form that Docker shows. Clients follow a rotation of the
// root by comparing the TLSInfo of each node with the cluster's. With a nil Trust, all TLSInfo is
// empty.
type Trust struct {
	cluster *api.Cluster
	issuers []trustedIssuer // the current issuing CA, then the last one of each old root
}

type trustedIssuer struct {
	keyID []byte
	info  swarm.TLSInfo
}

// TrustOf reads the CAs of a cluster. It returns nil if the cluster has no valid issuing CA.
func TrustOf(c *api.Cluster) *Trust {
	t := &Trust{cluster: c}
	if !t.add(c.GetRootCert(), c.GetIssuingCert()) {
		return nil
	}
	for _, old := range c.GetOldRoots() {
		if old.GetLeftNs() == 0 {
			t.add(old.GetCert(), old.GetIssuingCert())
		}
	}
	return t
}

func (t *Trust) add(root, issuing []byte) bool {
	cert, err := x509.ParseCertificate(issuing)
	if err == nil {
		t.issuers = append(t.issuers, trustedIssuer{cert.SubjectKeyId, swarm.TLSInfo{
			TrustRoot:         string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root})),
			CertIssuerSubject: cert.RawSubject, CertIssuerPublicKey: cert.RawSubjectPublicKeyInfo,
		}})
	}
	return err == nil
}

func (t *Trust) ofCluster() swarm.TLSInfo {
	if t == nil {
		return swarm.TLSInfo{}
	}
	return t.issuers[0].info
}

// ofNode returns the cluster's TLSInfo only once the node has a leaf of the current issuing CA.
func (t *Trust) ofNode(n *api.Node) swarm.TLSInfo {
	if t == nil {
		return swarm.TLSInfo{}
	}
	rotation := t.cluster.GetRootRotation()
	if rotation.UnderWay() && !rotation.Reached(n) && len(t.issuers) > 1 && n.GetLeafGeneration() >= rotation.GetGeneration() {
		return t.issuers[len(t.issuers)-1].info // The node has not installed its newest leaf yet.
	}
	// An operator who is limited to zones does not see the generation, so the leaf must tell.
	if generation := t.cluster.GetIssuingGeneration(); generation != 0 && generation == n.GetLeafGeneration() {
		return t.ofCluster()
	}
	leaf, err := x509.ParseCertificate(n.GetLeaf())
	if err != nil {
		return swarm.TLSInfo{}
	}
	for _, issuer := range t.issuers {
		if bytes.Equal(leaf.RawIssuer, issuer.info.CertIssuerSubject) && bytes.Equal(leaf.AuthorityKeyId, issuer.keyID) {
			return issuer.info
		}
	}
	info := swarm.TLSInfo{CertIssuerSubject: leaf.RawIssuer}
	if n.GetLeafGeneration() >= rotation.GetGeneration() {
		info.TrustRoot = t.ofCluster().TrustRoot
	}
	return info
}
