package shares

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"strconv"

	"github.com/cloudflare/circl/group"

	"warden"
	"warden/api"
	"warden/internal/lazy"
	"warden/internal/sensitive"
)

// The text of a share is "WDNSHR-1-PURPOSE-KEYID-THRESHOLD-NUMBER-VALUE-CHECKSUM". VALUE and
// CHECKSUM are in base36. The checksum covers all that precedes it, and only detects typos.
const (
	mark          = "WDNSHR-"
	prefix        = mark + "1-"
	valueSize     = 32
	valueWidth    = 50
	checksumSize  = 4
	checksumWidth = 7
)

var (
	header     = lazy.Regexp(`^` + prefix + `(unlock|backup)-([0-9a-z]{1,32})-([1-9][0-9]?)-([1-9][0-9]?)-`)
	newerShare = lazy.Regexp(`^` + mark + `[2-9]-`)
)

// Share is one person's part of a key. Its exported fields are not secret.
type Share struct {
	Purpose   Purpose
	KeyID     string
	Threshold int // how many shares make the key
	Number    int // counts from 1

	value, text sensitive.Bytes
	digest      [sha256.Size]byte
}

// newShare formats a share and parses the result, so that nobody is given an unreadable share. It
// wipes value.
func newShare(purpose Purpose, keyID string, threshold, number int, value group.Scalar) (Share, error) {
	defer value.SetUint64(0)
	raw, err := value.MarshalBinary()
	if err != nil {
		return Share{}, warden.Recode(warden.CodeInternal, "making a share", err)
	}
	defer clear(raw)
	text := fmt.Appendf(make([]byte, 0, warden.ShareTextMax), "%s%s-%s-%d-%d-%s-", prefix, purpose, keyID, threshold, number, warden.Base36(raw, valueWidth))
	text = append(text, checksum(text)...)
	defer clear(text)
	return Parse(text)
}

func hash(use string, text []byte) [sha256.Size]byte {
	input := append([]byte("warden share "+use+" 1\x00"), text...)
	defer clear(input)
	return sha256.Sum256(input)
}

func checksum(text []byte) string {
	sum := hash("checksum", text)
	return warden.Base36(sum[:checksumSize], checksumWidth)
}

// Is reports whether text is meant to be a share. The share may be mistyped.
func Is(text []byte) bool { return bytes.HasPrefix(text, []byte(mark)) }

// Parse is the inverse of Text. It accepts only the canonical form; package pasted finds that form
// in what people paste. Parse does not retain text. Errors: CodeInvalid.
func Parse(text []byte) (Share, error) {
	op := "reading the share"
	refuse := func(format string, args ...any) (Share, error) {
		return Share{}, warden.Hint(warden.Errorf(warden.CodeInvalid, op, format, args...), "copy the whole share again, from "+prefix+" to its end")
	}
	if newerShare().Match(text) {
		return refuse("the share is mistyped, or a newer version of Warden made it")
	}
	if !Is(text) {
		return refuse("the text does not begin with %s", prefix)
	}
	found := header().FindSubmatch(text)
	if found == nil {
		return refuse("the share is mistyped: its first parts are wrong or missing")
	}
	s := Share{Purpose: Purpose(found[1]), KeyID: string(found[2])}
	s.Threshold, _ = strconv.Atoi(string(found[3])) // The pattern has matched digits.
	s.Number, _ = strconv.Atoi(string(found[4]))
	op = fmt.Sprintf("reading share %d", s.Number)
	start := len(found[0])
	end := start + valueWidth
	if want := end + 1 + checksumWidth; len(text) != want {
		return refuse("the share is mistyped or incomplete: it has %d characters instead of %d", len(text), want)
	}
	if text[end] != '-' || string(text[end+1:]) != checksum(text[:end+1]) {
		return refuse("the share is mistyped: its checksum does not match")
	}
	scalar := scalars.NewScalar()
	defer scalar.SetUint64(0)
	value, err := warden.ParseBase36(string(text[start:end]), valueSize, valueWidth)
	valueIsScalar := err == nil && scalar.UnmarshalBinary(value) == nil
	countsInRange := s.Number <= warden.SharesMax && CheckCounts(warden.SharesMax, s.Threshold) == nil
	if !valueIsScalar || !countsInRange {
		return refuse("the share's number, threshold or value is out of range")
	}
	s.value, s.text, s.digest = sensitive.New(value), sensitive.New(bytes.Clone(text)), hash("digest", text)
	return s, nil
}

// Text returns the share's text form, which lives until the share is wiped.
func (s Share) Text() sensitive.Bytes { return s.text }

// Wipe overwrites the share and its copies.
func (s Share) Wipe() {
	s.value.Wipe()
	s.text.Wipe()
}

// String names the share without its value: "share 2 of unlock key 0a1b2c3d4e".
func (s Share) String() string {
	return fmt.Sprintf("share %d of %s key %s", s.Number, s.Purpose, s.KeyID)
}

// Check checks that the share belongs to the key with this purpose and ID. proven reports whether
// the share's value was compared with its digest in record. If record is nil or belongs to another
// key, a forged share passes. Errors: CodeWrongUnlock.
func (s Share) Check(purpose Purpose, keyID string, record *api.KeyShares) (proven bool, err error) {
	switch {
	case s.Purpose != purpose:
		return false, warden.Hint(warden.Errorf(warden.CodeWrongUnlock, "", "this is %s, but a share of the %s key is needed", s, purpose),
			"the right share has the word \""+string(purpose)+"\" after "+prefix)
	case s.KeyID != keyID:
		return false, warden.Hint(warden.Errorf(warden.CodeWrongUnlock, "", "share %d belongs to %s key %s, but key %s is needed", s.Number, purpose, s.KeyID, keyID),
			"the share belongs to an older or newer key, or to another cluster; each share has the ID of its key after \""+string(purpose)+"-\"")
	case record.GetKeyId() != keyID:
		return false, nil
	case s.Number > len(record.Digests) || !bytes.Equal(record.Digests[s.Number-1], s.digest[:]):
		return false, warden.Hint(warden.Errorf(warden.CodeWrongUnlock, "", "%s is forged: its checksum is right, but it is not one of the shares that the key was split into", s),
			"use the shares of other holders, and then replace the key")
	}
	return true, nil
}
