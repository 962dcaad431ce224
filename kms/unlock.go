package main

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	_ "crypto/sha1" // for oaepHashes
	_ "crypto/sha256"
	"crypto/x509"
	"io"
	"slices"

	"warden"
	"warden/ca/hsm/protocol"
)

const (
	// uriVariable names the environment variable with the URI of the key that wraps host keys.
	uriVariable = "WARDEN_UNLOCK_KMS"
	// exitFinal tells the daemon not to run its unlock program again.
	exitFinal  = 77
	rsaBitsMin = 2048
)

// oaepHashes lists the hashes for RSA-OAEP in order of preference. Some tokens, among them
// SoftHSM2, offer only SHA-1. OAEP does not rely on the hash's resistance to collisions.
//
// A wrapped key is one byte with an index into this list, followed by the ciphertext.
var oaepHashes = []crypto.Hash{crypto.SHA256, crypto.SHA1}

// unlock performs the action "wrap" or "unwrap" of an unlock program, with the RSA key at uri.
// "wrap" creates the key if the token lacks it.
func unlock(action, uri string, input io.Reader) ([]byte, error) {
	if uri == "" {
		return nil, protocol.Errorf(warden.CodeInvalid, "set it to the PKCS#11 URI of a key in the daemon's environment, and restart the daemon", "%s is not set", uriVariable)
	}
	data, err := io.ReadAll(io.LimitReader(input, protocol.BytesMax))
	if err != nil {
		return nil, err
	}
	s, err := login(uri)
	if err != nil {
		return nil, err
	}
	defer s.token.Close()
	key, err := s.key()
	if action == "wrap" && warden.CodeOf(err) == warden.CodeNotFound {
		key, err = s.create(x509.RSA)
	}
	if err != nil {
		return nil, err
	}
	public, isRSA := key.Public().(*rsa.PublicKey)
	private, decrypts := key.(crypto.Decrypter)
	if !isRSA || !decrypts || public.N.BitLen() < rsaBitsMin {
		return nil, protocol.Errorf(warden.CodeUnsupported, "name a new object, and warden-kms creates the key", "the key is not an RSA key of at least %d bits", rsaBitsMin)
	}
	if action == "wrap" {
		return wrap(public, private, data)
	}
	return unwrap(private, data)
}

// wrap encrypts data with the first hash that the token can decrypt with.
func wrap(public *rsa.PublicKey, private crypto.Decrypter, data []byte) (wrapped []byte, err error) {
	for i, hash := range oaepHashes {
		if wrapped, err = rsa.EncryptOAEP(hash.New(), rand.Reader, public, data, nil); err != nil {
			return nil, err
		}
		wrapped = slices.Insert(wrapped, 0, byte(i))
		if _, err = unwrap(private, wrapped); err == nil {
			return wrapped, nil
		}
	}
	return nil, err
}

func unwrap(private crypto.Decrypter, wrapped []byte) ([]byte, error) {
	if len(wrapped) < 2 || int(wrapped[0]) >= len(oaepHashes) {
		return nil, warden.Errorf(warden.CodeInvalid, "", "the key was not wrapped by warden-kms")
	}
	data, err := private.Decrypt(rand.Reader, wrapped[1:], &rsa.OAEPOptions{Hash: oaepHashes[wrapped[0]]})
	if err != nil {
		return nil, warden.Hint(explain("decrypt", err), "check that "+uriVariable+" names the same key as before, and that the key may decrypt with RSA-OAEP")
	}
	return data, nil
}
