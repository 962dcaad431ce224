// Package warden is the vocabulary that all packages share: identifiers, roles, error codes and bounds. It also has the
// few small functions that most packages need.
//
// It imports the standard library only and does no I/O but drawing random identifiers. Nothing here knows of
// protobuf, TLS or raft.
package warden

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"math/big"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// HostImage is the image of the node's own programs. Every other name is that of an image of a registry or of the node's engine.
const HostImage = "host"

// Kinds of images: what runs the one need not run the other.
const (
	KindHost  = "host"
	KindImage = "image"
)

// KindOf returns the kind of the image.
func KindOf(image string) string {
	if image == HostImage {
		return KindHost
	}
	return KindImage
}

// IDLength is the length of an ID in characters: 128 random bits in base36.
const IDLength = 25

// NewID returns a random identifier: 128 bits from crypto/rand in lower-case base36, padded to IDLength characters.
// Safe for concurrent use.
func NewID() string {
	var b [16]byte
	rand.Read(b[:]) // never fails (crypto/rand since Go 1.24)
	return Base36(b[:], IDLength)
}

// Base36 returns b as a big-endian number in lower-case base36, padded with zeros to width characters.
func Base36(b []byte, width int) string {
	s := new(big.Int).SetBytes(b).Text(36)
	if len(s) < width {
		s = strings.Repeat("0", width-len(s)) + s
	}
	return s
}

// ParseBase36 is the inverse of Base36: exactly size bytes, one spelling. Errors: CodeInvalid.
func ParseBase36(s string, size, width int) ([]byte, error) {
	if len(s) != width || strings.ToLower(s) != s {
		return nil, Errorf(CodeInvalid, "parsing base36", "want %d lower-case characters, got %d", width, len(s))
	}
	for _, c := range s {
		if !(c >= '0' && c <= '9' || c >= 'a' && c <= 'z') {
			return nil, Errorf(CodeInvalid, "parsing base36", "character outside 0-9a-z")
		}
	}
	n, ok := new(big.Int).SetString(s, 36)
	if !ok || n.BitLen() > size*8 {
		return nil, Errorf(CodeInvalid, "parsing base36", "number exceeds %d bytes", size)
	}
	return n.FillBytes(make([]byte, size)), nil
}

var idPattern = regexp.MustCompile(`^[0-9a-z]{25}$`)

// ValidID reports whether s has the shape of an ID.
func ValidID(s string) bool { return idPattern.MatchString(s) }

var namePattern = regexp.MustCompile(`^[a-z0-9]([a-z0-9._-]*[a-z0-9])?$`)

// CheckName refuses a name that is not 1 to NameMax characters of a-z, 0-9, '.', '_' and '-', with a letter or digit at both
// ends. Names are never normalized. kind is for the message. Errors: CodeInvalid.
func CheckName(kind, s string) error {
	if len(s) > NameMax || !namePattern.MatchString(s) || strings.Contains(s, "..") {
		return Hint(Errorf(CodeInvalid, "checking the name of the "+kind, "%q is not a valid name", Clip(s)),
			fmt.Sprintf("use 1 to %d characters of a-z, 0-9, '.', '_', '-', with a letter or a digit at both ends", NameMax))
	}
	return nil
}

// CheckText refuses a text that is longer than max bytes (CodeTooLarge) or has control characters (CodeInvalid). what is for the
// message, which does not show the text.
func CheckText(what, s string, max int) error {
	if len(s) > max {
		return Errorf(CodeTooLarge, "", "%s has %d bytes; the limit is %d", what, len(s), max)
	}
	if strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r == 0x7f }) {
		return Errorf(CodeInvalid, "", "%s has control characters", what)
	}
	return nil
}

// CheckLabels refuses labels that are too many or too long (CodeTooLarge), and such without a key or with control characters
// (CodeInvalid). what is for the message.
func CheckLabels(what string, labels map[string]string) error {
	if len(labels) > LabelsMax {
		return Errorf(CodeTooLarge, "", "%d %s; the limit is %d", len(labels), what, LabelsMax)
	}
	for _, k := range slices.Sorted(maps.Keys(labels)) { // so that all managers find the same fault first
		if k == "" {
			return Errorf(CodeInvalid, "", "one of the %s has no key", what)
		}
		if err := CheckText("a key of the "+what, k, LabelKeyMax); err != nil {
			return err
		}
		if err := CheckText("a value of the "+what, labels[k], LabelValueMax); err != nil {
			return err
		}
	}
	return nil
}

// Printable reports whether s is valid UTF-8 without control characters or others that nobody sees.
func Printable(s string) bool {
	return utf8.ValidString(s) && strings.IndexFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) < 0
}

// Clip returns what a message quotes of a text: of more than 80 bytes the beginning, in whole characters, and "…".
func Clip(s string) string {
	const most = 80
	if len(s) <= most {
		return s
	}
	return Cut(s, most) + "…"
}

// Cut returns the longest prefix of s, in whole characters, of at most max bytes.
func Cut(s string, max int) string {
	if len(s) <= max {
		return s
	}
	for max > 0 && !utf8.RuneStart(s[max]) {
		max--
	}
	return s[:max]
}

// FormatTime returns a time as messages show it: UTC, in whole seconds.
func FormatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// Sleep waits for d, and reports false where ctx ended first.
func Sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// FormatSpan writes the length of a time for messages, without its sign: to the second, or in days from two days on.
func FormatSpan(d time.Duration) string {
	const day = 24 * time.Hour
	if d = d.Abs(); d >= 2*day {
		return fmt.Sprintf("%d days", d/day)
	}
	return d.Round(time.Second).String()
}

// FormatSkew says how a clock that is ahead by d relates to another: "5m0s ahead of", "72h0m0s behind". Scripts read the duration in `wardenctl status`.
func FormatSkew(d time.Duration) string {
	if d = d.Round(time.Second); d < 0 {
		return d.Abs().String() + " behind"
	}
	return d.String() + " ahead of"
}

// Nanos is t.UnixNano for times that others have chosen: after the year 2262 it stays at its maximum. A certificate that never ends says 9999.
func Nanos(t time.Time) int64 { return int64(t.Sub(time.Unix(0, 0))) }
