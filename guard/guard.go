// Package guard decides what is valid in a guarded zone, whose nodes trust no manager.
//
// A zone has one chain of signed entries. Each entry adds or removes lines, and the lines that
// remain are the [Charter]. Signers prepare an entry with a [Draft] and sign it with [Sign]. Nodes,
// signers and managers all check entries with [Charter.Append]. A node runs what [Charter.Match]
// returns, and opens secrets with its [Keys]. Managers check signatures only to keep the chain
// sound.
//
// No field of a task names its order. Match finds the orders that cover the manager's spec, and the
// agent builds and stores its own record from the signed spec. A manager therefore cannot relabel a
// running task.
//
// Invariant: what the charter does not list is invalid. A valid chain proves nothing by itself,
// because anybody can start one. The caller must also find a pin that it trusts in the chain.
//
// The package does no I/O.
package guard

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"warden"
)

// These limits bound what a node keeps and checks, whatever a manager sends.
const (
	// EntryBytesMax bounds one entry with its signatures, so that the entry fits into one command.
	EntryBytesMax = 768 << 10
	// SpecBytesMax bounds the encoded spec of one order.
	SpecBytesMax = 768 << 10
	// ChainBytesMax bounds all entries of a chain together.
	ChainBytesMax = 256 << 20
	// PartBytes is the size at which a sender ends an api.CharterPart. The last item may exceed it.
	PartBytes = 1 << 20

	specsBytesMax = 256 << 20 // the specs of all listed orders
	signersMax    = 64        // owners; deployers have the same limit
	ordersMax     = 100       // listed orders of one service
	missingMax    = 4096      // hashes in one api.CharterProgress
)

// Hash is the SHA-256 sum of an entry's body, a spec or a value. The hash of an entry is its pin.
type Hash [sha256.Size]byte

// Sum returns the hash of data.
func Sum(data []byte) Hash { return sha256.Sum256(data) }

// HashOf returns the hash that a message carries, or the zero Hash if b has another length.
func HashOf(b []byte) Hash {
	if len(b) != sha256.Size {
		return Hash{}
	}
	return Hash(b)
}

// Bytes returns the hash as messages carry it.
func (h Hash) Bytes() []byte { return h[:] }

// String returns the hash in hexadecimal.
func (h Hash) String() string { return hex.EncodeToString(h[:]) }

// Short returns the first digits of the hash, for tables and messages.
func (h Hash) Short() string { return h.String()[:12] }

// ParsePin reads a pin as people paste it. Errors: CodeInvalid.
func ParsePin(text string) (Hash, error) {
	b, err := hex.DecodeString(strings.Trim(text, " \t\r\n\"'\ufeff"))
	if err != nil || len(b) != sha256.Size {
		return Hash{}, warden.Hint(invalid("a pin has 64 hexadecimal digits"), "a signer gets the pin from `wardenctl zone charter ZONE`")
	}
	return Hash(b), nil
}

func invalid(format string, args ...any) error {
	return warden.Errorf(warden.CodeInvalid, "", format, args...)
}

func tooLarge(format string, args ...any) error {
	return warden.Errorf(warden.CodeTooLarge, "", format, args...)
}

func unauthentic(format string, args ...any) error {
	return warden.Errorf(warden.CodeUnauthentic, "", format, args...)
}

func denied(format string, args ...any) error {
	return warden.Errorf(warden.CodeDenied, "", format, args...)
}
