package clusterkeys

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"slices"
	"sync"

	"warden/api"
	"warden/ca"
)

// LeavesNeedDNSName reports whether new leaves get a DNS name (see ca.Request.DNSName). They do if
// the CAs allow the name, and GnuTLS needs it under the root or under the cross-signed issuing CA.
// If the root is an intermediate CA and the record lacks the chain above it, leaves get no DNS
// name. A CA further up might forbid the name, and OpenSSL would then refuse the leaves. Pure.
func LeavesNeedDNSName(c *api.Cluster) bool {
	path, err := ca.ParseChain([][]byte{c.IssuingCert, c.RootCert})
	if err != nil {
		return false
	}
	knowsWholeChain := c.RootChain != nil || ca.SelfSigned(path[1])
	if !knowsWholeChain {
		return false
	}
	above, err := ca.ParseAbove(c.RootChain.GetCerts())
	if err != nil {
		return false
	}
	needed, allowed := ca.WeighDNSName(c.Id, append(path, above...))
	return allowed && (needed || crossNeedsDNSName(c))
}

// crossNeedsDNSName is LeavesNeedDNSName for the path through the cross-signed issuing CA and the
// previous root. The record has the CAs above that root only until the rotation ends.
func crossNeedsDNSName(c *api.Cluster) bool {
	if len(c.CrossCert) == 0 || len(c.OldRoots) == 0 {
		return false
	}
	path, err := ca.ParseChain([][]byte{c.CrossCert, c.OldRoots[len(c.OldRoots)-1].Cert})
	if err != nil {
		return false
	}
	above, err := ca.ParseAbove(c.RootRotation.GetLeavingChain())
	if err != nil {
		return false
	}
	knowsWholeChain := len(above) > 0 || ca.SelfSigned(path[1])
	if !knowsWholeChain {
		return false
	}
	needed, allowed := ca.WeighDNSName(c.Id, append(path, above...))
	return needed && allowed
}

// ForAllVersions wraps own, which returns this manager's certificate. The wrapper returns the
// certificate to present at the manager's port. Workers of the releases 0.1 and 0.2 refuse a leaf
// with a DNS name, and keep their sessions until their upgrade. So the port presents a second leaf
// that lacks only that name. No record stores the serial of the second leaf. That leaf is revoked
// together with its issuing CA, which is replaced whenever a manager is removed.
//
// If the issuing CA was replaced before the second leaf was made, the port presents the manager's
// own leaf until that leaf is renewed.
func (k *Keys) ForAllVersions(own func() *tls.Certificate) func() *tls.Certificate {
	var (
		mu    sync.Mutex // guards leaf and shown, and is held while one leaf is signed
		leaf  []byte
		shown []byte // the leaf that the port presents instead of leaf
	)
	return func() *tls.Certificate {
		cert := own()
		if cert == nil || len(cert.Certificate) == 0 {
			return cert
		}
		mu.Lock()
		defer mu.Unlock()
		if !bytes.Equal(leaf, cert.Certificate[0]) {
			plain, err := k.withoutDNSName(cert.Certificate[0])
			if err != nil {
				return cert
			}
			leaf, shown = cert.Certificate[0], plain
		}
		if bytes.Equal(leaf, shown) {
			return cert
		}
		second := *cert
		second.Leaf, second.Certificate = nil, slices.Concat([][]byte{shown}, cert.Certificate[1:])
		return &second
	}
}

// withoutDNSName returns a leaf like der but without a DNS name. It returns der itself if that has
// none.
func (k *Keys) withoutDNSName(der []byte) ([]byte, error) {
	leaf, err := x509.ParseCertificate(der)
	if err != nil || len(leaf.DNSNames) == 0 {
		return der, err
	}
	authority, err := k.Authority(k.cfg.Store.View().Cluster())
	if err != nil {
		return nil, err
	}
	return authority.WithoutDNSName(leaf)
}
