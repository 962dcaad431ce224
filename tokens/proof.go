package tokens

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
)

// The labels separate the two MACs, so that the proof of a request is never valid for a grant.
const (
	labelProof = "warden-join/1 proof"
	labelGrant = "warden-join/1 grant"
)

// Prove returns a joining node's proof that it holds the token with this key. The proof is an
// HMAC-SHA256 over the exporter of the TLS connection (RFC 8446 §7.5) and the node's CSR.
// CheckProof verifies it. Pure.
func Prove(key [32]byte, exporter, csr []byte) []byte { return mac(key, labelProof, exporter, csr) }

// CheckProof reports in constant time whether proof equals Prove(key, exporter, csr). Pure.
func CheckProof(key [32]byte, exporter, csr, proof []byte) bool {
	return hmac.Equal(Prove(key, exporter, csr), proof)
}

// ProveGrant returns the manager's proof that it also holds the token. The proof is an HMAC-SHA256
// over the exporter and the exact bytes of the grant. CheckGrant verifies it. Pure.
func ProveGrant(key [32]byte, exporter, grant []byte) []byte {
	return mac(key, labelGrant, exporter, grant)
}

// CheckGrant reports in constant time whether proof equals ProveGrant(key, exporter, grant). Pure.
func CheckGrant(key [32]byte, exporter, grant, proof []byte) bool {
	return hmac.Equal(ProveGrant(key, exporter, grant), proof)
}

// mac returns the HMAC-SHA256 of the label and the parts. Each is prefixed with its length, so that
// different lists never have the same encoding.
func mac(key [32]byte, label string, parts ...[]byte) []byte {
	h := hmac.New(sha256.New, key[:])
	for _, p := range append([][]byte{[]byte(label)}, parts...) {
		var n [8]byte
		binary.BigEndian.PutUint64(n[:], uint64(len(p)))
		h.Write(n[:])
		h.Write(p)
	}
	return h.Sum(nil)
}
