package storetest

import (
	"sync/atomic"
	"testing"

	"warden/internal/keyset"
)

// Keyring is a Sealer for tests whose keys rotate like those of a daemon. If BeforeSeal is set,
// Seal calls it first and fails if it returns an error.
type Keyring struct {
	BeforeSeal func() error
	now        atomic.Pointer[keyset.Set]
}

// NewKeyring returns a keyring with one key.
func NewKeyring(t testing.TB) *Keyring {
	t.Helper()
	return new(Keyring).set(t, keyset.New)
}

func (k *Keyring) set(t testing.TB, make func() (keyset.Set, error)) *Keyring {
	t.Helper()
	next, err := make()
	if err != nil {
		t.Fatal(err)
	}
	k.now.Store(&next)
	return k
}

// Now returns the current keys.
func (k *Keyring) Now() *keyset.Set { return k.now.Load() }

// Seal implements sealedlog.Sealer.
func (k *Keyring) Seal(plaintext, aad []byte) ([]byte, error) {
	if k.BeforeSeal != nil {
		if err := k.BeforeSeal(); err != nil {
			return nil, err
		}
	}
	return k.Now().Seal(plaintext, aad)
}

// Open implements sealedlog.Sealer.
func (k *Keyring) Open(sealed, aad []byte) ([]byte, error) { return k.Now().Open(sealed, aad) }

// UnderPrimary implements sealedlog.Rotating.
func (k *Keyring) UnderPrimary(sealed []byte) bool { return k.Now().UnderPrimary(sealed) }

// Rotate adds a new primary key and returns the keys from before the rotation.
func (k *Keyring) Rotate(t testing.TB) (old *keyset.Set) {
	t.Helper()
	old = k.Now()
	k.set(t, old.Rotate)
	return old
}

// Drop removes all keys except the primary key.
func (k *Keyring) Drop(t testing.TB) {
	t.Helper()
	k.set(t, k.Now().OnlyPrimary)
}
