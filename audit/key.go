package audit

import (
	"crypto/ed25519"
	"strconv"
	"strings"

	"golang.org/x/mod/sumdb/note"

	"warden"
)

// KeysMax is the number of public keys that a cluster remembers. A further key displaces the
// oldest.
const KeysMax = 256

// KeyTextMax is the maximum length of a Key's text in bytes.
const KeyTextMax = 200

// Key is a public key that verifies checkpoints. Its text is that of a signed note's verifier,
// NAME+HASH+KEY. The name is the origin of the checkpoints, warden/CLUSTER/EPOCH, so a key is valid
// for one epoch of one cluster.
type Key struct {
	text     string
	cluster  string
	epoch    uint64
	verifier note.Verifier
}

func origin(cluster string, epoch uint64) string {
	return "warden/" + cluster + "/" + strconv.FormatUint(epoch, 10)
}

// ParseKey is the inverse of Key.String. Errors: CodeInvalid.
func ParseKey(text string) (Key, error) {
	k := Key{text: text}
	var err error
	if k.verifier, err = note.NewVerifier(text); err == nil && len(text) <= KeyTextMax {
		var epoch string
		k.cluster, epoch, _ = strings.Cut(strings.TrimPrefix(k.verifier.Name(), "warden/"), "/")
		k.epoch, _ = strconv.ParseUint(epoch, 10, 64)
		// Accept only one spelling, so that keys can be compared as text.
		if rest, ok := strings.CutPrefix(text, k.Name()+"+"); ok && isWord(k.cluster) && !strings.ContainsAny(rest, "\r\n") {
			return k, nil
		}
	}
	return Key{}, warden.Errorf(warden.CodeInvalid, "", "the text is not a key of an audit log, which has the form warden/CLUSTER/EPOCH+HASH+KEY")
}

func isWord(s string) bool {
	return s != "" && strings.Trim(s, "0123456789abcdefghijklmnopqrstuvwxyz") == ""
}

// String returns the key's text.
func (k Key) String() string { return k.text }

// Name returns the key's text without the key material. Messages use it.
func (k Key) Name() string {
	return origin(k.cluster, k.epoch) + "+" + strconv.FormatUint(1<<32|uint64(k.verifier.KeyHash()), 16)[1:]
}

// Cluster returns the ID of the key's cluster.
func (k Key) Cluster() string { return k.cluster }

// Epoch returns the number of recoveries that the cluster had been through when it made the key.
func (k Key) Epoch() uint64 { return k.epoch }

// Signer is a private key that signs checkpoints.
type Signer struct {
	key     Key
	private ed25519.PrivateKey
}

// NewSigner returns the signer with an Ed25519 seed. Errors: CodeInvalid.
func NewSigner(cluster string, epoch uint64, seed []byte) (*Signer, error) {
	const op = "reading the audit key"
	if len(seed) != ed25519.SeedSize {
		return nil, warden.Errorf(warden.CodeInvalid, op, "the seed has %d bytes instead of %d", len(seed), ed25519.SeedSize)
	}
	private := ed25519.NewKeyFromSeed(seed)
	text, err := note.NewEd25519VerifierKey(origin(cluster, epoch), private.Public().(ed25519.PublicKey))
	if err != nil {
		return nil, warden.Recode(warden.CodeInvalid, op, err)
	}
	key, err := ParseKey(text)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	return &Signer{key: key, private: private}, nil
}

// Key returns the public key.
func (s *Signer) Key() Key { return s.key }
