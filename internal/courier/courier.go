// Package courier sends a secret in a call without leaving its plaintext in the transport's
// buffers. The receiver offers a one-time public key, and the sender seals the secret to that key.
// The receiver's only plaintext copy is the opened value, which can be wiped.
//
// The package authenticates nobody. Both sides must identify each other by other means, such as
// SO_PEERCRED on the local socket. An Inbox is never stored. References: nacl/box, anonymous sealed
// boxes (X25519, XSalsa20-Poly1305).
package courier

import (
	"crypto/rand"

	"golang.org/x/crypto/nacl/box"

	"warden"
	"warden/internal/sensitive"
)

// Inbox receives one secret. Safe for concurrent use.
type Inbox struct{ public, private *[32]byte }

// NewInbox returns an inbox with a fresh key pair.
func NewInbox() (*Inbox, error) {
	public, private, err := box.GenerateKey(rand.Reader)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, "creating a one-time key", err)
	}
	return &Inbox{public, private}, nil
}

// Public returns the public key that the sender seals to, or nil if i is nil.
func (i *Inbox) Public() []byte {
	if i == nil {
		return nil
	}
	return i.public[:]
}

// Open is the inverse of Seal. The caller wipes the result. Errors: CodeInvalid if the message is
// for another inbox.
func (i *Inbox) Open(sealed []byte) (sensitive.Bytes, error) {
	if i != nil {
		if b, ok := box.OpenAnonymous(nil, sealed, i.public, i.private); ok {
			return sensitive.New(b), nil
		}
	}
	return sensitive.Bytes{}, warden.Hint(warden.Errorf(warden.CodeInvalid, "opening a sealed message", "it was not sealed with this daemon's current one-time key"),
		"the daemon may have restarted: run the command again")
}

// Overhead is how many bytes Seal adds.
const Overhead = box.AnonymousOverhead

// Seal encrypts secret for the inbox whose public key is to. Errors: CodeInvalid.
func Seal(to, secret []byte) ([]byte, error) {
	if len(to) != 32 {
		return nil, warden.Errorf(warden.CodeInvalid, "sealing a message", "the one-time key has %d bytes, want 32", len(to))
	}
	sealed, err := box.SealAnonymous(nil, secret, (*[32]byte)(to), rand.Reader)
	return sealed, warden.Recode(warden.CodeInternal, "sealing a message", err)
}
