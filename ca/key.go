package ca

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"

	"warden"
)

// NewKey returns a new P-256 key. A node's key never leaves the host that created it (I3).
func NewKey() (crypto.Signer, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, warden.Errorf(warden.CodeInternal, "creating a key", "%w", err)
	}
	return key, nil
}

// MarshalKey returns the key as unencrypted PKCS #8 DER, which the caller must seal. ParseKey is
// its inverse. Errors: CodeInvalid if the key is not in memory or its type is not allowed.
func MarshalKey(key crypto.Signer) ([]byte, error) {
	const op = "marshalling key"
	if err := checkPublic(key.Public()); err != nil {
		return nil, warden.Wrap(op, err)
	}
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		// err is dropped, because it would add at most the name of a Go type.
		return nil, warden.Errorf(warden.CodeInvalid, op, "the key cannot be exported")
	}
	return der, nil
}

// ParseKey is the inverse of MarshalKey. Errors: CodeInvalid. No error quotes the key.
func ParseKey(der []byte) (crypto.Signer, error) { return parseKey(der, checkPublic) }

func parseKey(der []byte, allowed func(crypto.PublicKey) error) (crypto.Signer, error) {
	const op = "parsing key"
	parsed, err := x509.ParsePKCS8PrivateKey(der)
	if err != nil {
		return nil, warden.Errorf(warden.CodeInvalid, op, "not a PKCS #8 private key")
	}
	key, ok := parsed.(crypto.Signer)
	if !ok {
		return nil, warden.Errorf(warden.CodeInvalid, op, "the key does not sign")
	}
	if err := allowed(key.Public()); err != nil {
		return nil, warden.Wrap(op, err)
	}
	return key, nil
}

// KeyHash returns the SHA-256 of the DER of pub's SubjectPublicKeyInfo. Errors: CodeInvalid if the
// key type is not allowed.
func KeyHash(pub crypto.PublicKey) ([32]byte, error) {
	spki, err := marshalPublic(pub)
	if err != nil {
		return [32]byte{}, err
	}
	return sha256.Sum256(spki), nil
}

// spkiHash is like KeyHash, but accepts every type of key.
func spkiHash(pub crypto.PublicKey) ([32]byte, error) {
	spki, err := marshalAnyPublic(pub)
	return sha256.Sum256(spki), err
}

// p256Prefix precedes the point in the SubjectPublicKeyInfo of every P-256 key (RFC 5480 §2).
const p256Prefix = "\x30\x59\x30\x13\x06\x07\x2a\x86\x48\xce\x3d\x02\x01\x06\x08\x2a\x86\x48\xce\x3d\x03\x01\x07\x03\x42\x00"

// marshalPublic returns the DER of pub's SubjectPublicKeyInfo, if the type of key is allowed.
func marshalPublic(pub crypto.PublicKey) ([]byte, error) {
	if err := checkPublic(pub); err != nil {
		return nil, err
	}
	return marshalAnyPublic(pub)
}

// marshalAnyPublic is like marshalPublic, but accepts every type of key. Every handshake and every
// certificate needs it, so the usual type of key avoids the slow reflection of encoding/asn1.
func marshalAnyPublic(pub crypto.PublicKey) ([]byte, error) {
	if k, ok := pub.(*ecdsa.PublicKey); ok && k.Curve == elliptic.P256() {
		if point, err := k.Bytes(); err == nil {
			return append([]byte(p256Prefix), point...), nil
		}
	}
	spki, err := x509.MarshalPKIXPublicKey(pub)
	if err != nil {
		return nil, warden.Errorf(warden.CodeInvalid, "marshalling public key", "%w", err)
	}
	return spki, nil
}

// checkPublic allows P-256, P-384 and Ed25519.
func checkPublic(pub crypto.PublicKey) error {
	const hint = "use a P-256, P-384 or Ed25519 key"
	switch k := pub.(type) {
	case *ecdsa.PublicKey:
		if k != nil && (k.Curve == elliptic.P256() || k.Curve == elliptic.P384()) {
			return nil
		}
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "checking public key", "this curve is not allowed"), hint)
	case ed25519.PublicKey:
		if len(k) == ed25519.PublicKeySize {
			return nil
		}
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "checking public key", "keys of type %T are not allowed", pub), hint)
}

// canonicalKey returns the SHA-256 of spki. It refuses any encoding of pub other than the canonical
// one, so that the result always equals KeyHash(pub).
func canonicalKey(pub crypto.PublicKey, spki []byte) ([32]byte, error) {
	canonical, err := marshalPublic(pub)
	if err != nil {
		return [32]byte{}, err
	}
	if !bytes.Equal(canonical, spki) {
		return [32]byte{}, warden.Errorf(warden.CodeInvalid, "checking public key", "its encoding is not canonical")
	}
	return sha256.Sum256(canonical), nil
}

// SameKey reports whether two public keys are equal.
func SameKey(a, b crypto.PublicKey) bool {
	k, ok := a.(interface{ Equal(crypto.PublicKey) bool })
	return ok && k.Equal(b)
}
