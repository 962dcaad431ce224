// Package shares makes a key that is split among several people, and puts that key together again.
//
// Split draws a Ristretto255 scalar, splits the scalar with Shamir's scheme, and derives 32 secret
// bytes from it with HKDF. The caller's Kind turns those bytes into a key. An existing key cannot
// be split. A Collector takes shares until they make the key. Package keyio asks people for shares
// and prints them.
//
// Invariants:
//   - Fewer shares than the threshold reveal nothing about the key.
//   - A Collector returns only the key whose ID its shares name.
//   - No error and no fmt verb shows the value of a share.
//   - The text of a share and the derivation of the key are stored formats.
//
// Wiping is best effort, because the libraries leave copies of values on the heap.
package shares

import (
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"

	"github.com/cloudflare/circl/group"
	"github.com/cloudflare/circl/secretsharing"

	"warden"
	"warden/api"
	"warden/internal/sensitive"
)

// scalars is the field in which a key is split. Shamir's scheme uses no point of the curve and
// rests on no hard problem, so a quantum computer does not weaken it.
//
//lint:ignore SA1019 The warning about quantum computers does not apply, and stored shares need this field.
var scalars = group.Ristretto255

// SecretSize is the number of bytes from which a Kind makes a key.
const SecretSize = 32

// thresholdMin is 2 because, with a threshold of 1, each share would be the key.
const thresholdMin = 2

// Purpose says what a key is for. Each share names its purpose.
type Purpose string

// The purposes of keys.
const (
	Unlock Purpose = "unlock"
	Backup Purpose = "backup"
)

// Kind describes the keys of one purpose.
type Kind struct {
	Purpose Purpose
	// Key returns the ID and the text form of the key that SecretSize secret bytes stand for. The
	// ID has up to 32 characters of 0-9 and a-z. Key must not retain secret.
	Key func(secret []byte) (id string, text sensitive.Bytes, err error)
}

// CheckCounts checks that a key can have count shares, of which threshold make the key. Errors:
// CodeInvalid.
func CheckCounts(count, threshold int) error {
	switch {
	case count < thresholdMin || count > warden.SharesMax:
		return warden.Errorf(warden.CodeInvalid, "", "a key has %d to %d shares, not %d", thresholdMin, warden.SharesMax, count)
	case threshold < thresholdMin || threshold > count:
		return warden.Errorf(warden.CodeInvalid, "", "the threshold must be at least %d and at most the number of shares (%d), not %d", thresholdMin, count, threshold)
	}
	return nil
}

// Split makes a new key with count shares, of which any threshold make the key. It returns the
// key's text, the shares, and the public record that proves each share. The caller wipes the text
// and the shares. Errors: those of CheckCounts and of kind.Key.
func Split(kind Kind, count, threshold int) (key sensitive.Bytes, all []Share, record *api.KeyShares, err error) {
	if err := CheckCounts(count, threshold); err != nil {
		return key, nil, nil, err
	}
	scalar := scalars.RandomNonZeroScalar(rand.Reader)
	defer scalar.SetUint64(0)
	id, key, err := kind.derive(scalar)
	if err != nil {
		return key, nil, nil, err
	}
	record = &api.KeyShares{KeyId: id, Threshold: uint32(threshold)}
	// The library takes the degree of the polynomial, and numbers the shares from 1.
	for i, point := range secretsharing.New(rand.Reader, uint(threshold-1), scalar).Share(uint(count)) {
		share, err := newShare(kind.Purpose, id, threshold, i+1, point.Value)
		if err != nil {
			key.Wipe()
			return key, nil, nil, err
		}
		all, record.Digests = append(all, share), append(record.Digests, share.digest[:])
	}
	return key, all, record, nil
}

// combine returns the key that the shares make. A false share gives another key, and no error. The
// shares must have different numbers, or the library panics.
func (k Kind) combine(some []Share) (id string, key sensitive.Bytes, err error) {
	points := make([]secretsharing.Share, len(some))
	for i, s := range some {
		points[i] = secretsharing.Share{ID: scalars.NewScalar().SetUint64(uint64(s.Number)), Value: scalars.NewScalar()}
		defer points[i].Value.SetUint64(0)
		if err := s.value.Use(points[i].Value.UnmarshalBinary); err != nil {
			return "", key, warden.Recode(warden.CodeInternal, "combining shares", err)
		}
	}
	scalar, err := secretsharing.Recover(uint(len(points)-1), points)
	if err != nil {
		return "", key, warden.Recode(warden.CodeInternal, "combining shares", err)
	}
	defer scalar.SetUint64(0)
	return k.derive(scalar)
}

// derive returns the key that the scalar stands for.
func (k Kind) derive(scalar group.Scalar) (id string, key sensitive.Bytes, err error) {
	raw, err := scalar.MarshalBinary()
	if err != nil {
		return "", key, warden.Recode(warden.CodeInternal, "deriving a key", err)
	}
	defer clear(raw)
	secret, err := hkdf.Key(sha256.New, raw, nil, "warden shares 1: "+string(k.Purpose)+" key", SecretSize)
	if err != nil {
		return "", key, warden.Recode(warden.CodeInternal, "deriving a key", err)
	}
	defer clear(secret)
	return k.Key(secret)
}
