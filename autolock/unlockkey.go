package autolock

import (
	"bytes"
	"crypto/ecdh"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"strings"

	"warden"
	"warden/internal/sensitive"
)

// The text of an unlock key is "WDNKEY-1-KEY-CHECKSUM". KEY and CHECKSUM are in base36, and have
// keyWidth and checksumWidth characters.
const (
	textPrefix    = "WDNKEY-1-"
	keySize       = 32 // bytes of an X25519 private key
	keyWidth      = 50 // the fewest base36 digits that hold 256 bits
	checksumSize  = 4
	checksumWidth = 7
	keyIDSize     = 6
	keyIDWidth    = 10
)

// UnlockKey is the private half of the cluster's unlock key pair (X25519). The cluster does not
// store it, and code that holds one must wipe it right after use. Printing it shows only its key
// ID. The zero value opens nothing.
type UnlockKey struct {
	private   sensitive.Bytes
	recipient Recipient
}

// Recipient is the public half of an unlock key: managers seal their own keys to it.
type Recipient [keySize]byte

// NewUnlockKey returns a fresh key from crypto/rand. Errors: CodeInternal.
func NewUnlockKey() (UnlockKey, error) {
	private := make([]byte, keySize)
	rand.Read(private)
	clamp(private)
	return newUnlockKey(private)
}

// UnlockKeyText returns the ID and the text form of the unlock key that 32 secret bytes stand for.
// It does not retain secret. Errors: CodeInternal.
func UnlockKeyText(secret []byte) (id string, text sensitive.Bytes, err error) {
	if len(secret) != keySize {
		return "", text, warden.Errorf(warden.CodeInternal, "creating an unlock key", "%d bytes, want %d", len(secret), keySize)
	}
	private := bytes.Clone(secret)
	clamp(private)
	key, err := newUnlockKey(private)
	defer key.Wipe()
	return key.recipient.KeyID(), key.Text(), err
}

// clamp normalises the bits that X25519 ignores (RFC 7748 §5), so that each key has exactly one
// text form.
func clamp(private []byte) {
	private[0] &= 0b1111_1000
	private[31] = private[31]&0b0111_1111 | 0b0100_0000
}

// newUnlockKey takes ownership of private.
func newUnlockKey(private []byte) (UnlockKey, error) {
	key, err := ecdh.X25519().NewPrivateKey(private)
	if err != nil {
		return UnlockKey{}, warden.Errorf(warden.CodeInternal, "creating an unlock key", "X25519 rejected it")
	}
	return UnlockKey{private: sensitive.New(private), recipient: Recipient(key.PublicKey().Bytes())}, nil
}

// ParseUnlockKey is the inverse of Text. It accepts only the canonical form, but ignores
// surrounding white space. The checksum detects typos without asking a manager. It does not retain
// text, which the caller wipes. Errors: CodeInvalid. No error quotes the text.
func ParseUnlockKey(text []byte) (UnlockKey, error) {
	const op = "parsing the unlock key"
	refuse := func(why, hint string) (UnlockKey, error) {
		return UnlockKey{}, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%s", why), hint)
	}
	const retype = "copy the whole key again, as it was printed when it was created"
	if len(text) > warden.UnlockKeyTextMax {
		return refuse(fmt.Sprintf("%d bytes; the limit is %d", len(text), warden.UnlockKeyTextMax), retype)
	}
	text = bytes.Trim(text, " \t\r\n")
	switch {
	case bytes.HasPrefix(text, []byte("SWMKEY-")):
		return refuse("it is the unlock key of a Docker swarm", "the key of this cluster begins with "+textPrefix)
	case bytes.HasPrefix(text, []byte("WDNTKN-")):
		return refuse("it is a join token", "the unlock key begins with "+textPrefix)
	case bytes.HasPrefix(text, []byte("AGE-SECRET-KEY-")):
		return refuse("it is an age key, such as a backup key", "the unlock key begins with "+textPrefix)
	case bytes.HasPrefix(text, []byte("WDNSHR-")):
		return refuse("it is a share, and not the whole key", "give the share to `wardenctl swarm unlock`, with a wardenctl that is as new as the daemon")
	case !bytes.HasPrefix(text, []byte(textPrefix)):
		return refuse("it does not begin with "+textPrefix, "copy the whole key or share again; a share begins with WDNSHR-1-")
	case len(text) != len(textPrefix)+keyWidth+1+checksumWidth:
		return refuse(fmt.Sprintf("%d characters, want %d", len(text), len(textPrefix)+keyWidth+1+checksumWidth), retype)
	}
	body, sum, ok := strings.Cut(string(text[len(textPrefix):]), "-")
	if !ok || len(body) != keyWidth {
		return refuse("its parts have wrong lengths", retype)
	}
	private, err := warden.ParseBase36(body, keySize, keyWidth)
	if err != nil {
		return refuse("it has characters that cannot be in a key", retype)
	}
	clamped := bytes.Clone(private)
	clamp(clamped)
	if sum != checksum(private) || !bytes.Equal(clamped, private) {
		clear(private)
		clear(clamped)
		return refuse("the checksum does not match: a character is wrong or missing", retype)
	}
	clear(clamped)
	return newUnlockKey(private)
}

// checksum returns the part of a key's text after the last "-". It only detects typos and provides
// no security.
func checksum(private []byte) string {
	sum := sha256.Sum256(append([]byte("warden unlock key checksum 1\x00"), private...))
	return warden.Base36(sum[:checksumSize], checksumWidth)
}

// Text returns the key's text form, which is shown to the operator once. ParseUnlockKey is the
// inverse. If the key was wiped, Use fails on the result.
func (k UnlockKey) Text() sensitive.Bytes {
	var text sensitive.Bytes
	// If the key was wiped, text remains unset, and the caller gets the error from text.Use.
	_ = k.private.Use(func(private []byte) error {
		text = sensitive.New([]byte(textPrefix + warden.Base36(private, keyWidth) + "-" + checksum(private)))
		return nil
	})
	return text
}

// Recipient returns the public half. It still works after Wipe.
func (k UnlockKey) Recipient() Recipient { return k.recipient }

// Wipe overwrites the private half. The key and its copies open nothing afterwards.
func (k UnlockKey) Wipe() { k.private.Wipe() }

// Format writes the key ID for every verb.
func (k UnlockKey) Format(s fmt.State, _ rune) { io.WriteString(s, k.String()) }

// String returns "unlock key " and the key ID, which is public.
func (k UnlockKey) String() string { return "unlock key " + k.recipient.KeyID() }

// LogValue returns the key ID.
func (k UnlockKey) LogValue() slog.Value { return slog.StringValue(k.String()) }

// MarshalText returns the key ID. Only Text reveals the private half.
func (k UnlockKey) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// ParseRecipient validates a recipient from an outside source. Errors: CodeInvalid if it is not an
// X25519 public key, or is a point of low order. Anybody could open data that is sealed to such a
// point.
func ParseRecipient(public []byte) (Recipient, error) {
	var r Recipient
	if len(public) != len(r) {
		return Recipient{}, warden.Errorf(warden.CodeInvalid, "reading the unlock recipient", "%d bytes, want %d", len(public), len(r))
	}
	copy(r[:], public)
	if err := r.check(); err != nil {
		return Recipient{}, err
	}
	return r, nil
}

// KeyID returns a short public name for the key pair: 48 bits of the SHA-256 of the public half, in
// base36. It is only for display; security checks compare the whole Recipient.
func (r Recipient) KeyID() string {
	sum := sha256.Sum256(r[:])
	return warden.Base36(sum[:keyIDSize], keyIDWidth)
}

// String returns the key ID.
func (r Recipient) String() string { return r.KeyID() }

// check refuses points of low order, because anybody could open data that is sealed to such a point
// (RFC 7748 §6.1). Errors: CodeInvalid.
func (r Recipient) check() error {
	const op = "using the unlock recipient"
	public, err := ecdh.X25519().NewPublicKey(r[:])
	if err != nil {
		return warden.Errorf(warden.CodeInvalid, op, "not an X25519 public key")
	}
	probe, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	if _, err := probe.ECDH(public); err != nil {
		return warden.Errorf(warden.CodeInvalid, op, "it is a point of low order, which gives no protection")
	}
	return nil
}
