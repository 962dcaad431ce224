package ca

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/netip"
	"strings"
	"time"

	"warden"
	"warden/internal/lazy"
)

// The API CA signs the certificates with which managers serve Docker's API. Docker's clients accept
// neither a node's leaf nor an IP address under the constrained issuing CA, so the API CA stands
// outside the cluster's chain. No node trusts it.

// APICAName is the common name of every API CA.
const APICAName = "Warden API CA"

// APILeafTTL is the lifetime of a certificate from the API CA.
const APILeafTTL = 7 * 24 * time.Hour

// NewAPICA creates a self-signed API CA for the cluster, and its key. The CA never expires, because
// nothing could renew the clients' copies. It can vouch only for servers.
func NewAPICA(clusterID string) (certDER []byte, key crypto.Signer, err error) {
	const op = "creating the API CA"
	key, err = NewKey()
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	t, err := caTemplate(APICAName, clusterID, key.Public(), time.Time{}, 0)
	if err != nil {
		return nil, nil, warden.Wrap(op, err)
	}
	// RFC 5280 §4.1.2.5
	t.NotBefore, t.NotAfter = time.Unix(0, 0), time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
	t.MaxPathLenZero, t.KeyUsage, t.ExtKeyUsage = true, x509.KeyUsageCertSign, []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	certDER, err = x509.CreateCertificate(rand.Reader, t, t, key.Public(), key)
	return certDER, key, signingFailed(op, err)
}

// plainHost matches host names without wildcards. It allows underscores, as Docker's clients do.
var plainHost = lazy.Regexp(`^[a-z0-9_][a-z0-9_-]{0,62}(\.[a-z0-9_][a-z0-9_-]{0,62})*$`)

// IssueAPILeaf returns a server's certificate from the API CA for the key pub. hosts are the IP
// addresses and host names of one manager. A host that is neither is left out.
func IssueAPILeaf(issuer *x509.Certificate, issuerKey crypto.Signer, pub crypto.PublicKey, hosts []string, now time.Time) ([]byte, error) {
	t := &x509.Certificate{
		SerialNumber: newSerial(), Subject: pkix.Name{CommonName: "Warden manager"},
		NotBefore: now.Add(-warden.LeafBackdate), NotAfter: now.Add(APILeafTTL), BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, host := range hosts {
		name := strings.ToLower(strings.TrimSuffix(host, "."))
		switch ip, err := netip.ParseAddr(host); {
		case err == nil && !ip.IsUnspecified():
			t.IPAddresses = append(t.IPAddresses, ip.Unmap().AsSlice())
		case err != nil && len(name) <= 253 && plainHost().MatchString(name):
			t.DNSNames = append(t.DNSNames, name)
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, t, issuer, pub, issuerKey)
	return der, signingFailed("issuing a certificate for Docker's API", err)
}
