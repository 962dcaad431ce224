// Package ca is Warden's certificate authority. It creates the root, issuing CAs and the leaves of
// nodes, vets certificate signing requests (CSRs), and verifies chains.
//
// It does not decide who becomes a node (package tokens) or who may do what (package policy). Nor
// does it know whether a certificate's node is still a member; every door checks the node's record
// for that after it has verified the chain (I4). The package's only state is a cache of the issuing
// CAs that each root has signed. It does no I/O except to read random bytes, and takes the time as
// an argument.
//
// Invariants:
//   - Only the public key of a CSR is used (I1).
//   - Every leaf is issued from a Vetted, which only Vet creates and which can be used once.
//   - Issue returns only leaves that verify under the root.
//   - Verify accepts only leaves with exactly the profile that Issue produces.
//
// The package trusts crypto/x509 for parsing, signatures and path building. It trusts the caller
// for the time and the root.
//
// A chain always consists of a leaf, an issuing CA and a root. The root is the trust anchor, and
// may itself be signed by other CAs of an organisation. During a root rotation, Trust picks the
// root for each chain.
//
// # Names
//
// A leaf has the subject CN = node ID, OU = role, O = cluster ID, and one URI SAN,
// spiffe://<cluster>/node/<id>. Its zone is in a non-critical extension:
//
//	id-warden-zone OBJECT IDENTIFIER ::= { joint-iso-itu-t(2) uuid(25) 1463898692 zone(1) }
//	Zone           ::= UTF8String (SIZE (1..63))
//
// Arcs under 2.25 are UUIDs (ITU-T X.667) and need no registration. Leaves allow client and server
// authentication, as the SPIFFE X.509-SVID specification requires. A worker's leaf allows only
// client authentication if the worker is too old to accept both. Under CAs that
// constrain DNS names, a leaf also has the DNS name <id>.<cluster>.invalid; dnsname.go explains
// why.
//
// References: RFC 5280, RFC 2986 (CSR), RFC 7093 method 1 (key identifiers), the SPIFFE X.509-SVID
// specification.
package ca

import (
	"crypto/x509"
	"encoding/asn1"
	"fmt"
	"net/url"
	"time"

	"warden"
)

// The roles, as they appear in a leaf's OU. No leaf has the role RoleOperator, because
// operators present self-signed certificates.
const (
	RoleManager  = "manager"
	RoleWorker   = "worker"
	RoleOperator = "operator"
)

// SerialBytes is the size of a leaf's random serial.
const SerialBytes = 16

// ZoneOID is id-warden-zone. Treat it as a constant.
var ZoneOID = asn1.ObjectIdentifier{2, 25, 1463898692, 1}

// Identity describes the holder of a verified leaf. It proves which key the node has, but not that
// the node is still a member.
type Identity struct {
	ClusterID, NodeID, Role, Zone string
	KeyHash                       [32]byte // SHA-256 of the leaf's SubjectPublicKeyInfo, DER
	Serial                        string   // lower-case hexadecimal, 32 digits
	NotBefore, NotAfter           time.Time
}

// SPIFFEID returns the URI SAN of the node's leaf.
func SPIFFEID(clusterID, nodeID string) string {
	return (&url.URL{Scheme: "spiffe", Host: clusterID, Path: "/node/" + nodeID}).String()
}

// ParseChain parses DER certificates in the given order, without verifying them. There must be 1 to
// ChainMax certificates, each with at most CertBytesMax bytes and no trailing data. Errors:
// CodeInvalid, CodeTooLarge.
func ParseChain(ders [][]byte) ([]*x509.Certificate, error) {
	const op = "parsing certificate chain"
	if len(ders) == 0 {
		return nil, warden.Errorf(warden.CodeInvalid, op, "no certificates")
	}
	if len(ders) > warden.ChainMax {
		return nil, warden.Errorf(warden.CodeTooLarge, op, "%d certificates; the limit is %d", len(ders), warden.ChainMax)
	}
	chain := make([]*x509.Certificate, len(ders))
	for i, der := range ders {
		cert, err := parseCert(der)
		if err != nil {
			return nil, warden.Wrap(fmt.Sprintf("%s: certificate %d", op, i), err)
		}
		chain[i] = cert
	}
	return chain, nil
}

func parseCert(der []byte) (*x509.Certificate, error) {
	const op = "parsing certificate"
	if len(der) > warden.CertBytesMax {
		return nil, warden.Errorf(warden.CodeTooLarge, op, "%d bytes; the limit is %d", len(der), warden.CertBytesMax)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		return nil, warden.Errorf(warden.CodeInvalid, op, "%w", err)
	}
	return cert, nil
}
