package autolock

import (
	"sync/atomic"

	"warden/internal/keyset"
)

// Keyring holds a manager's DEK, the key that seals its log and snapshots. During a rotation it
// also holds the older keys, so that it can open older data. A Keyring is immutable and safe for
// concurrent use. Printing it reveals no key.
type Keyring struct{ set keyset.Set }

// NewKeyring returns a keyring with one fresh key. Errors: CodeInternal.
func NewKeyring() (*Keyring, error) {
	set, err := keyset.New()
	if err != nil {
		return nil, err
	}
	return &Keyring{set}, nil
}

// Seal encrypts plaintext and binds it to aad, the associated data that identifies where the bytes
// belong. Errors: CodeInternal.
func (k *Keyring) Seal(plaintext, aad []byte) ([]byte, error) { return k.set.Seal(plaintext, aad) }

// Open is the inverse of Seal. Errors: CodeCorrupt if sealed was not sealed by this keyring with
// this aad.
func (k *Keyring) Open(sealed, aad []byte) ([]byte, error) { return k.set.Open(sealed, aad) }

// UnderPrimary reports whether the unencrypted prefix of sealed names the key that Seal uses. It
// does not authenticate sealed.
func (k *Keyring) UnderPrimary(sealed []byte) bool { return k.set.UnderPrimary(sealed) }

// Keys returns the number of keys. There is more than one until a rotation has finished.
func (k *Keyring) Keys() int { return k.set.Len() }

// Rotate returns a keyring that seals with a fresh key, and can still open data that k has sealed.
// Errors: CodeTooLarge if the keyring is full.
func (k *Keyring) Rotate() (*Keyring, error) {
	set, err := k.set.Rotate()
	if err != nil {
		return nil, err
	}
	return &Keyring{set}, nil
}

// OnlyPrimary returns a keyring with only the key that k seals with. Call it once no data is sealed
// under the older keys. Errors: CodeInternal.
func (k *Keyring) OnlyPrimary() (*Keyring, error) {
	set, err := k.set.OnlyPrimary()
	if err != nil {
		return nil, err
	}
	return &Keyring{set}, nil
}

// Sealer seals and opens with a keyring that can be swapped. A running manager seals its state
// through a Sealer, so that it can rotate its keys. Safe for concurrent use.
type Sealer struct{ now atomic.Pointer[Keyring] }

// NewSealer returns a Sealer that uses k.
func NewSealer(k *Keyring) *Sealer {
	s := &Sealer{}
	s.now.Store(k)
	return s
}

// Swap makes all later calls use k. A concurrent call may still use the previous keyring.
func (s *Sealer) Swap(k *Keyring) { s.now.Store(k) }

// Seal calls Seal on the current keyring.
func (s *Sealer) Seal(plaintext, aad []byte) ([]byte, error) {
	return s.now.Load().Seal(plaintext, aad)
}

// Open calls Open on the current keyring.
func (s *Sealer) Open(sealed, aad []byte) ([]byte, error) { return s.now.Load().Open(sealed, aad) }

// UnderPrimary calls UnderPrimary on the current keyring.
func (s *Sealer) UnderPrimary(sealed []byte) bool { return s.now.Load().UnderPrimary(sealed) }
