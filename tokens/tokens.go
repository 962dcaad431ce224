// Package tokens decides which nodes are admitted, and which operators may log in. It mints and
// parses join tokens and invitations, creates and checks proofs that a party holds a token, and
// evaluates what a token allows.
//
// It does not issue certificates (package ca does), store tokens or count their uses. A use is
// consumed by the committed command that creates the node. The package is pure, except that Mint
// reads random bytes.
//
// Invariants:
//   - The secret is never sent. Only HMACs over the TLS connection's exporter are sent, so a proof
//     is invalid if it is relayed or replayed on another connection.
//   - A token has exactly one text form, whose checksum detects typos offline.
//   - An invitation admits no node, and a join token logs no operator in.
//   - Printing a Token never reveals its secret.
//   - A malformed rule admits nobody (I11).
//
// The package trusts the caller for the time, the joining node's address and the exporter. The
// replicated state stores the key K = SHA-256(secret). K must stay secret too, because anyone who
// has K can prove the token and join.
//
// # Format
//
//	WDNTKN-1-<root hash>-<id>-<secret>-<checksum>
//	WDNINV-1-<root hash>-<id>-<secret>-<checksum>
//
// All four parts are in base36. The root hash is the SHA-256 of the root's DER, in 50 characters.
// The ID has 12 characters. The secret is 16 bytes, in 25 characters. The checksum is the first
// four bytes of the SHA-256 of the text before the last hyphen, in 7 characters.
package tokens

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"strings"

	"warden"
	"warden/internal/sensitive"
)

// Prefix begins every join token, so that secret scanners can search for it.
const Prefix = "WDNTKN-1-"

// IDLength is the length of a token's ID in characters.
const IDLength = 12

const (
	hashWidth     = 50 // 32 bytes in base36
	secretSize    = 16
	secretWidth   = 25
	checksumSize  = 4
	checksumWidth = 7
)

// Token is a join token or an invitation. Only Mint, Parse and ParseInvitation create one. No fmt
// verb or encoder prints its secret.
type Token struct {
	RootHash [32]byte // SHA-256 of the DER of the cluster's root CA
	ID       string   // public: names the token in lists and logs
	secret   sensitive.Bytes
}

// Mint returns a new token that pins the root: a random ID and 128 random bits of secret.
func Mint(rootHash [32]byte) (Token, error) {
	span := new(big.Int).Exp(big.NewInt(36), big.NewInt(IDLength), nil)
	n, err := rand.Int(rand.Reader, span)
	if err != nil {
		return Token{}, warden.Errorf(warden.CodeInternal, "minting join token", "%w", err)
	}
	secret := make([]byte, secretSize)
	rand.Read(secret) // never fails
	return Token{RootHash: rootHash, ID: warden.Base36(n.Bytes(), IDLength), secret: sensitive.New(secret)}, nil
}

// ValidID reports whether s has the shape of a token ID.
func ValidID(s string) bool {
	_, err := warden.ParseBase36(s, 8, IDLength)
	return err == nil
}

// Parse is the inverse of Text. It accepts only the exact text form, without surrounding white
// space. Errors: CodeInvalid with a hint. No error quotes the input.
func Parse(text string) (Token, error) {
	switch {
	case strings.HasPrefix(text, "SWMTKN-"):
		return joinToken.bad("it is one of Docker Swarm", "this is a Docker Swarm token; ask a Warden manager: wardenctl swarm join-token worker")
	case strings.HasPrefix(text, InvitationPrefix):
		return joinToken.bad("it is an invitation for an operator",
			"an invitation is given to `wardenctl login`; for a node, create a token on a manager: wardenctl swarm join-token worker")
	}
	return joinToken.parse(text)
}

// form is one of the two text forms of a Token.
type form struct {
	noun, prefix string
	again        string // the hint for a damaged text
}

var joinToken = form{"join token", Prefix, "copy the whole token as wardenctl swarm join-token printed it"}

func (f form) bad(what, hint string) (Token, error) {
	return Token{}, warden.Hint(warden.Errorf(warden.CodeInvalid, "parsing "+f.noun, "malformed %s: %s", f.noun, what), hint)
}

// parse accepts only the exact text. The checksum covers the prefix, so that a changed prefix does
// not turn one form into the other.
func (f form) parse(text string) (Token, error) {
	switch {
	case strings.HasPrefix(text, "WDNKEY-"):
		return f.bad("it is an unlock key", "this is an unlock key, which is given to wardenctl swarm unlock only; rotate it if others have seen it")
	case len(text) > warden.TokenTextMax:
		return f.bad(fmt.Sprintf("more than %d characters", warden.TokenTextMax), f.again)
	case !strings.HasPrefix(text, f.prefix):
		return f.bad("it does not begin with "+f.prefix, f.again)
	}
	parts := strings.Split(strings.TrimPrefix(text, f.prefix), "-")
	if len(parts) != 4 {
		return f.bad("it does not have four parts after "+f.prefix, f.again)
	}
	if parts[3] != checksum(strings.TrimSuffix(text, "-"+parts[3])) {
		return f.bad("the checksum does not match: it is mistyped or incomplete", f.again)
	}
	hash, err := warden.ParseBase36(parts[0], sha256.Size, hashWidth)
	if err != nil {
		return f.bad("the root hash is not base36 of 32 bytes", f.again)
	}
	if !ValidID(parts[1]) {
		return f.bad("the ID is not base36", f.again)
	}
	secret, err := warden.ParseBase36(parts[2], secretSize, secretWidth)
	if err != nil {
		return f.bad("the secret is not base36 of 16 bytes", f.again)
	}
	return Token{RootHash: [32]byte(hash), ID: parts[1], secret: sensitive.New(secret)}, nil
}

func checksum(text string) string {
	sum := sha256.Sum256([]byte(text))
	return warden.Base36(sum[:checksumSize], checksumWidth)
}

// Text returns the token as it is handed to a joiner. Parse is its inverse.
func (t Token) Text() sensitive.Bytes {
	var text string
	t.use(func(secret []byte) {
		text = t.public() + warden.Base36(secret, secretWidth)
	})
	return sensitive.New([]byte(text + "-" + checksum(text)))
}

// Key returns K = SHA-256(secret). The replicated state stores K, and proofs are computed with it.
func (t Token) Key() [32]byte {
	var key [32]byte
	t.use(func(secret []byte) { key = sha256.Sum256(secret) })
	return key
}

func (t Token) use(f func(secret []byte)) {
	if err := t.secret.Use(func(b []byte) error { f(b); return nil }); err != nil {
		// Without the panic, the key of such a token would be a constant that everybody knows.
		panic("tokens: a Token that neither Mint nor Parse made")
	}
}

// public returns the part of the token's text before the secret.
func (t Token) public() string {
	return Prefix + warden.Base36(t.RootHash[:], hashWidth) + "-" + t.ID + "-"
}

// String returns the public parts, with "REDACTED" in the place of secret and checksum.
func (t Token) String() string { return t.public() + sensitive.Redacted }

// Format writes t.String() for every verb.
func (t Token) Format(s fmt.State, _ rune) { io.WriteString(s, t.String()) }

// LogValue returns t.String() (slog.LogValuer).
func (t Token) LogValue() slog.Value { return slog.StringValue(t.String()) }

// MarshalText returns t.String() for text and JSON encoders. The result lacks the secret, so Parse
// refuses it.
func (t Token) MarshalText() ([]byte, error) { return []byte(t.String()), nil }
