// Package dockertls provides the certificates of a manager's port for Docker's API.
//
// An [Issuer] makes the manager's certificate from the cluster's API CA. [Files] holds a
// certificate from the user's own CA instead, and verifies the clients of that CA. The package
// leaves handshakes to package door, and the question of who a client is to package manager.
package dockertls

import (
	"bytes"
	"crypto/tls"
	"net/netip"
	"slices"
	"sync"
	"time"

	"warden/api"
	"warden/ca"
	"warden/clusterkeys"
)

const (
	// reissueAfter is the age from which a certificate is replaced. The rest of its lifetime covers
	// clients whose clocks are ahead.
	reissueAfter = 24 * time.Hour
	// issuedMax limits the certificates that are kept. There is one for each local address.
	issuedMax = 64
)

// Issuer makes a manager's certificates on demand. Their keys exist only in memory. The zero value
// is ready to use. Safe for concurrent use.
type Issuer struct {
	mu     sync.Mutex // guards issued; held while a certificate is signed
	issued map[netip.Addr]issued
}

type issued struct {
	cert   *tls.Certificate
	issuer []byte
	hosts  []string
	at     time.Time
}

// Certificate returns a certificate from the cluster's current API CA, for the manager's hosts and
// for the local address that a client has reached. Nothing that a client sends gets into the
// certificate. Errors: CodeUnavailable if the cluster has no API CA.
func (i *Issuer) Certificate(cluster *api.Cluster, hosts []string, local netip.Addr, now time.Time) (*tls.Certificate, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	last, ok := i.issued[local]
	if age := now.Sub(last.at); ok && age >= 0 && age < reissueAfter && bytes.Equal(last.issuer, cluster.GetApiCaCert()) && slices.Equal(last.hosts, hosts) {
		return last.cert, nil
	}
	issuer, issuerKey, err := clusterkeys.APICA(cluster)
	if err != nil {
		return nil, err
	}
	key, err := ca.NewKey()
	if err != nil {
		return nil, err
	}
	all := append(slices.Clone(hosts), local.WithZone("").String())
	slices.Sort(all)
	leaf, err := ca.IssueAPILeaf(issuer, issuerKey, key.Public(), slices.Compact(all), now)
	if err != nil {
		return nil, err
	}
	if i.issued == nil || len(i.issued) >= issuedMax {
		i.issued = map[netip.Addr]issued{}
	}
	// Round drops the monotonic reading, so that a step of the clock replaces the certificate.
	next := issued{&tls.Certificate{Certificate: [][]byte{leaf}, PrivateKey: key}, issuer.Raw, hosts, now.Round(0)}
	i.issued[local] = next
	return next.cert, nil
}
