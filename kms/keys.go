package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/hex"
	"strings"

	"github.com/eclipse-keypont/crypto11/v2"
	p11 "github.com/eclipse-keypont/pkcs11-go/cryptoki"

	"warden"
	"warden/ca/hsm/protocol"
)

const newRSABits = 3072

var errKeyType = protocol.Errorf(warden.CodeUnsupported, "name an RSA, P-256, P-384 or P-521 key", "the algorithm or curve of the key is not supported")

// decodeID returns the bytes of a URI's id. Hexadecimal digits may follow "0x", and may have colons
// between them. Any other text stands for itself.
func decodeID(text string) []byte {
	digits := strings.TrimPrefix(strings.TrimPrefix(text, "0x"), "0X")
	digits = strings.ReplaceAll(digits, ":", "")
	if len(digits)%2 != 0 {
		digits = "0" + digits
	}
	id, err := hex.DecodeString(digits)
	if err != nil || len(id) == 0 {
		return []byte(text)
	}
	return id
}

// naming returns the attributes that name a key. It leaves out an empty object or id.
func naming(object string, id []byte) crypto11.AttributeSet {
	attributes := crypto11.NewAttributeSet()
	if object != "" {
		attributes[p11.CKA_LABEL] = p11.NewAttribute(p11.CKA_LABEL, []byte(object))
	}
	if len(id) > 0 {
		attributes[p11.CKA_ID] = p11.NewAttribute(p11.CKA_ID, id)
	}
	return attributes
}

// key returns the one key that the session's URI names.
//
// It prefers a private object, because a token may let anyone create public objects. But a key from
// release 0.5 or older is a public object if that is its token's default.
func (s *session) key() (crypto.Signer, error) {
	found, err := s.find(true)
	if err == nil && len(found) == 0 {
		found, err = s.find(false)
	}
	switch {
	case err != nil:
		return nil, explain("look for the key", err)
	case len(found) == 0:
		const hint = "check object and id in the URI; the token must hold the private and the public key under one id"
		return nil, protocol.Errorf(warden.CodeNotFound, hint, "the token has no such key")
	case len(found) > 1:
		return nil, protocol.Errorf(warden.CodeInvalid, "name the key in the URI by both object and id", "several keys in the token match the URI")
	}
	switch found[0].Public().(type) {
	case *rsa.PublicKey, *ecdsa.PublicKey:
		return found[0], nil
	}
	return nil, errKeyType
}

// find returns the keys that match the URI's object and id. It searches only the token's private
// objects, or only its public ones.
func (s *session) find(private bool) ([]crypto11.Signer, error) {
	attributes := naming(s.object, s.id)
	attributes[p11.CKA_PRIVATE] = p11.NewAttribute(p11.CKA_PRIVATE, private)
	return s.token.FindKeyPairsWithAttributes(attributes)
}

// create generates an RSA key or a P-256 key that cannot leave the token.
func (s *session) create(algorithm x509.PublicKeyAlgorithm) (crypto.Signer, error) {
	if s.object == "" {
		return nil, protocol.InvalidURI("the token has no key with this id, and a new key needs an object name")
	}
	id := s.id
	if len(id) == 0 {
		id = make([]byte, 16)
		rand.Read(id)
	}
	public, private := naming(s.object, id), naming(s.object, id)
	var err error
	if algorithm == x509.RSA {
		_, err = s.token.GenerateRSAKeyPairWithAttributes(public, private, newRSABits)
	} else {
		_, err = s.token.GenerateECDSAKeyPairWithAttributes(public, private, elliptic.P256())
	}
	if err != nil {
		return nil, explain("create the key", err)
	}
	return s.key()
}
