// Package secrets seals the values of secret versions. It also seals other parts of the replicated
// state that need more protection than the encryption of the disk, such as the keys of the CA and
// of tokens.
//
// Everything is sealed under the cluster keyset. Each secret version has its own data key, which
// seals the value and is itself wrapped under the keyset. Rotating the keyset therefore rewraps
// only the data keys, and leaves the values untouched.
//
// The package does not decide who may read a secret (see policy and dispatcher). It has no state,
// and does no I/O except to read random bytes. It cannot distinguish an old record from a current
// one with the same purpose, so the version must be part of the purpose.
//
// Invariants:
//   - Data that was sealed for one purpose, cluster, secret or version opens for no other (I8).
//   - Each version has a fresh data key.
//   - Printing a key or a value never reveals it (I10).
//
// It trusts crypto/rand and Tink, through internal/keyset. Reference: NIST SP 800-57 part 1, §6.2.2
// (key wrapping).
package secrets

import (
	"golang.org/x/crypto/cryptobyte"

	"warden"
	"warden/internal/keyset"
)

// Keyset is the cluster keyset. It has one primary key that seals, and older keys that can still
// open. It is immutable and safe for concurrent use. Printing it reveals no key.
type Keyset struct{ set keyset.Set }

// NewKeyset returns a keyset of one fresh key. Errors: CodeInternal.
func NewKeyset() (*Keyset, error) { return made(keyset.New()) }

// ParseKeyset is the inverse of Bytes. It does not retain data, which the caller wipes. Errors:
// CodeCorrupt.
func ParseKeyset(data []byte) (*Keyset, error) { return made(keyset.Parse(data)) }

func made(set keyset.Set, err error) (*Keyset, error) {
	if err != nil {
		return nil, err
	}
	return &Keyset{set}, nil
}

// Bytes returns the unencrypted keyset. The caller must seal or wipe it. Errors: CodeInternal.
func (k *Keyset) Bytes() ([]byte, error) { return k.set.Bytes() }

// Rotate returns a keyset with a fresh primary key, and with the keys of k for opening older data.
// The new key protects older data only once that data is resealed. Errors: CodeTooLarge if the
// keyset is full because old keys were never dropped.
func (k *Keyset) Rotate() (*Keyset, error) { return made(k.set.Rotate()) }

// OnlyPrimary returns a keyset with only the primary key of k. Data that is still sealed under
// older keys becomes unreadable; UnderPrimary can find such data. Errors: CodeInternal.
func (k *Keyset) OnlyPrimary() (*Keyset, error) { return made(k.set.OnlyPrimary()) }

// UnderPrimary reports whether sealed data or a wrapped key is marked as sealed under the primary
// key of k, and so needs no resealing. The mark is not authenticated.
func (k *Keyset) UnderPrimary(sealed []byte) bool { return k.set.UnderPrimary(sealed) }

// Seal encrypts plaintext under the primary key and binds it to purpose. The purpose names the kind
// of record and every ID that it belongs to. Open needs the same words in the same order. Errors:
// CodeInternal.
func (k *Keyset) Seal(plaintext []byte, purpose ...string) ([]byte, error) {
	return k.set.Seal(plaintext, binding(purpose))
}

// Open is the inverse of Seal. The caller wipes the result. Errors: CodeCorrupt if the data was not
// sealed by this keyset for this purpose.
func (k *Keyset) Open(sealed []byte, purpose ...string) ([]byte, error) {
	plaintext, err := k.set.Open(sealed, binding(purpose))
	return plaintext, warden.Wrap("opening a sealed record", err)
}

// binding encodes the words with length prefixes, so that different lists never have the same
// encoding.
func binding(words []string) []byte {
	var b cryptobyte.Builder
	for _, w := range words {
		b.AddUint24LengthPrefixed(func(b *cryptobyte.Builder) { b.AddBytes([]byte(w)) })
	}
	return b.BytesOrPanic() // words are constants and IDs, far below 16 MiB
}
