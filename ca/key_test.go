package ca_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"testing"

	"warden/ca"
)

// Stored key hashes are those of crypto/x509's encoding. Among 1,000 keys, some have a coordinate
// with a leading zero.
func TestKeyHashAgreesWithX509(t *testing.T) {
	for curve, keys := range map[elliptic.Curve]int{elliptic.P256(): 1000, elliptic.P384(): 1} {
		for range keys {
			key, err := ecdsa.GenerateKey(curve, rand.Reader)
			if err != nil {
				t.Fatal(err)
			}
			spki, err := x509.MarshalPKIXPublicKey(key.Public())
			if err != nil {
				t.Fatal(err)
			}
			if got, err := ca.KeyHash(key.Public()); err != nil || got != sha256.Sum256(spki) {
				t.Fatalf("KeyHash(%x) = %x, %v, want %x", spki, got, err, sha256.Sum256(spki))
			}
		}
	}
}
