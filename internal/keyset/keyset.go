// Package keyset implements a set of AEAD keys. The primary key seals, and every key can open. Both
// a manager's DEK (package autolock) and the cluster keyset (package secrets) are such sets.
//
// Tink provides the cryptography: XChaCha20-Poly1305 with random 192-bit nonces, so that messages
// need not be counted. This package decides which keys are acceptable, words the errors, and keeps
// keys from being printed. It does not choose the associated data, and does not store keysets.
//
// Invariants:
//   - Every key in a Set is an enabled XChaCha20-Poly1305 key.
//   - Every ciphertext begins with the ID of its key.
//   - A Set is immutable, and so is safe for concurrent use.
//
// It trusts crypto/rand and Tink (https://developers.google.com/tink, draft-irtf-cfrg-xchacha-03).
package keyset

import (
	"bytes"
	"encoding/binary"

	"github.com/tink-crypto/tink-go/v2/aead"
	"github.com/tink-crypto/tink-go/v2/aead/xchacha20poly1305"
	"github.com/tink-crypto/tink-go/v2/insecurecleartextkeyset"
	tinkkeyset "github.com/tink-crypto/tink-go/v2/keyset"
	"github.com/tink-crypto/tink-go/v2/tink"

	"warden"
)

const (
	keysMax  = 64      // keys in one set
	bytesMax = 8 << 10 // a serialised set: a key takes about 110 bytes
)

// Set is a set of keys. The zero value has none and must not be used.
type Set struct {
	held func() keys // a closure, so that fmt cannot reach the keys by reflection
}

type keys struct {
	handle *tinkkeyset.Handle
	aead   tink.AEAD
}

// New returns a set of one fresh key. Errors: CodeInternal.
func New() (Set, error) {
	handle, err := tinkkeyset.NewHandle(aead.XChaCha20Poly1305KeyTemplate())
	if err != nil {
		return Set{}, warden.Recode(warden.CodeInternal, "creating a keyset", err)
	}
	return fromHandle(handle)
}

// Parse is the inverse of Bytes. It does not retain data. Errors: CodeCorrupt.
func Parse(data []byte) (Set, error) {
	const op = "parsing a keyset"
	if len(data) > bytesMax {
		return Set{}, warden.Errorf(warden.CodeCorrupt, op, "%d bytes; the limit is %d", len(data), bytesMax)
	}
	// Tink's errors are not passed on, because they may quote key material.
	handle, err := insecurecleartextkeyset.Read(tinkkeyset.NewBinaryReader(bytes.NewReader(data)))
	if err != nil {
		return Set{}, warden.Errorf(warden.CodeCorrupt, op, "not a keyset")
	}
	if handle.Len() > keysMax {
		return Set{}, warden.Errorf(warden.CodeCorrupt, op, "%d keys; the limit is %d", handle.Len(), keysMax)
	}
	for i := range handle.Len() {
		entry, err := handle.Entry(i)
		if err != nil {
			return Set{}, warden.Errorf(warden.CodeCorrupt, op, "not a keyset")
		}
		key, ok := entry.Key().(*xchacha20poly1305.Key)
		if !ok || entry.KeyStatus() != tinkkeyset.Enabled {
			return Set{}, warden.Errorf(warden.CodeCorrupt, op, "key %d is not an enabled XChaCha20-Poly1305 key", entry.KeyID())
		}
		if p, ok := key.Parameters().(*xchacha20poly1305.Parameters); !ok || p.Variant() != xchacha20poly1305.VariantTink {
			return Set{}, warden.Errorf(warden.CodeCorrupt, op, "key %d adds no key ID to what it encrypts", entry.KeyID())
		}
	}
	set, err := fromHandle(handle)
	if err != nil {
		return Set{}, warden.Errorf(warden.CodeCorrupt, op, "unusable keys")
	}
	return set, nil
}

func fromHandle(handle *tinkkeyset.Handle) (Set, error) {
	primitive, err := aead.New(handle)
	if err != nil {
		return Set{}, warden.Recode(warden.CodeInternal, "using a keyset", err)
	}
	return Set{held: func() keys { return keys{handle, primitive} }}, nil
}

// Bytes returns the unencrypted set in Tink's binary form. The caller must seal or wipe it. Errors:
// CodeInternal.
func (s Set) Bytes() ([]byte, error) {
	var out bytes.Buffer
	if err := insecurecleartextkeyset.Write(s.held().handle, tinkkeyset.NewBinaryWriter(&out)); err != nil {
		return nil, warden.Errorf(warden.CodeInternal, "serialising a keyset", "writing it failed")
	}
	return out.Bytes(), nil
}

// Len returns the number of keys.
func (s Set) Len() int { return s.held().handle.Len() }

// Rotate returns a set with a fresh primary key, and with the keys of s for opening older data.
// Errors: CodeTooLarge if the set is full.
func (s Set) Rotate() (Set, error) {
	const op = "rotating a keyset"
	if n := s.Len(); n >= keysMax {
		return Set{}, warden.Errorf(warden.CodeTooLarge, op, "the set has %d keys already: remove keys that are not in use", n)
	}
	manager := tinkkeyset.NewManagerFromHandle(s.held().handle)
	id, err := manager.Add(aead.XChaCha20Poly1305KeyTemplate())
	if err != nil {
		return Set{}, warden.Recode(warden.CodeInternal, op, err)
	}
	if err := manager.SetPrimary(id); err != nil {
		return Set{}, warden.Recode(warden.CodeInternal, op, err)
	}
	return fromManager(op, manager)
}

// OnlyPrimary returns a set with only the primary key of s. That set cannot open data that older
// keys have sealed. Errors: CodeInternal.
func (s Set) OnlyPrimary() (Set, error) {
	const op = "dropping old keys of a keyset"
	handle := s.held().handle
	manager := tinkkeyset.NewManagerFromHandle(handle)
	for i := range handle.Len() {
		entry, err := handle.Entry(i)
		if err == nil && !entry.IsPrimary() {
			err = manager.Delete(entry.KeyID())
		}
		if err != nil {
			return Set{}, warden.Recode(warden.CodeInternal, op, err)
		}
	}
	return fromManager(op, manager)
}

func fromManager(op string, manager *tinkkeyset.Manager) (Set, error) {
	handle, err := manager.Handle()
	if err != nil {
		return Set{}, warden.Recode(warden.CodeInternal, op, err)
	}
	return fromHandle(handle)
}

// Seal encrypts plaintext under the primary key, and authenticates both plaintext and aad. Open is
// its inverse.
func (s Set) Seal(plaintext, aad []byte) ([]byte, error) {
	sealed, err := s.held().aead.Encrypt(plaintext, aad)
	return sealed, warden.Recode(warden.CodeInternal, "sealing", err)
}

// Open returns the plaintext of sealed. Errors: CodeCorrupt if it was not sealed under a key of s
// with this aad.
func (s Set) Open(sealed, aad []byte) ([]byte, error) {
	plaintext, err := s.held().aead.Decrypt(sealed, aad)
	if err != nil {
		return nil, warden.Errorf(warden.CodeCorrupt, "opening", "authentication failed")
	}
	return plaintext, nil
}

// UnderPrimary reports whether the unencrypted prefix of sealed names the primary key. In Tink's
// wire format, the prefix is the byte 1 and the key ID. UnderPrimary does not authenticate sealed.
func (s Set) UnderPrimary(sealed []byte) bool {
	primary, err := s.held().handle.Primary()
	return err == nil && len(sealed) >= 5 && sealed[0] == 1 && binary.BigEndian.Uint32(sealed[1:]) == primary.KeyID()
}
