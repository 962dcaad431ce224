package guardtest

import (
	"crypto/ed25519"
	"crypto/sha256"
	"io"
	"slices"
	"testing"

	"golang.org/x/crypto/ssh"
)

// token signs as a FIDO token does (PROTOCOL.u2f of OpenSSH).
type token struct {
	public  ssh.PublicKey
	private ed25519.PrivateKey
	flags   byte
}

const tokenApplication = "ssh:"

// NewToken returns a new key of the type ed25519-sk. Unless touched is true, the key signs like one
// that was made with no-touch-required.
func NewToken(t testing.TB, touched bool) ssh.Signer {
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	k := &token{private: private}
	k.public, err = ssh.ParsePublicKey(ssh.Marshal(struct{ Type, Key, Application string }{ssh.KeyAlgoSKED25519, string(public), tokenApplication}))
	check(t, err)
	if touched {
		k.flags = 1
	}
	return k
}

func (k *token) PublicKey() ssh.PublicKey { return k.public }

func (k *token) Sign(_ io.Reader, data []byte) (*ssh.Signature, error) {
	application, digest := sha256.Sum256([]byte(tokenApplication)), sha256.Sum256(data)
	flagsAndCounter := []byte{k.flags, 0, 0, 0, 1}
	blob := ed25519.Sign(k.private, slices.Concat(application[:], flagsAndCounter, digest[:]))
	return &ssh.Signature{Format: ssh.KeyAlgoSKED25519, Blob: blob, Rest: flagsAndCounter}, nil
}
