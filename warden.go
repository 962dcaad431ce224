// Package warden defines the vocabulary that all packages share: identifiers, roles, error codes
// and limits. It also has the few small functions that most packages need.
//
// It imports only the standard library, and does no I/O except to read random bytes for
// identifiers. It knows nothing about protobuf, TLS or raft.
package warden

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// HostImage is the image name that stands for the node's own programs. Every other name refers to
// an image in a registry or in the node's engine.
const HostImage = "host"

// The kinds of images. An executor that can run one kind may be unable to run the other.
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

// NewID returns a random identifier: 128 bits from crypto/rand in lower-case base36, padded to
// IDLength characters. Safe for concurrent use.
func NewID() string {
	var b [16]byte
	rand.Read(b[:]) // never fails
	return Base36(b[:], IDLength)
}

// Base36 returns b as a big-endian number in lower-case base36, padded with zeros to width
// characters.
func Base36(b []byte, width int) string {
	s := new(big.Int).SetBytes(b).Text(36)
	if len(s) < width {
		s = strings.Repeat("0", width-len(s)) + s
	}
	return s
}

// ParseBase36 is the inverse of Base36. It accepts only the canonical form, and returns exactly
// size bytes. Errors: CodeInvalid.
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

// CheckName checks that s has 1 to NameMax characters of a-z, 0-9, '.', '_' and '-', begins and
// ends with a letter or digit, and does not contain "..". Names are never normalized. kind names
// the type of object in the error. Errors: CodeInvalid.
func CheckName(kind, s string) error { return checkName(kind, s, namePattern, "a-z") }

var capitalsPattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9._-]*[A-Za-z0-9])?$`)

// CheckNameAnyCase is like CheckName, but also allows A-Z. From CapitalsVersion on, it is the rule
// for the names of services, networks, secrets and configs. Errors: CodeInvalid.
func CheckNameAnyCase(kind, s string) error { return checkName(kind, s, capitalsPattern, "a-z, A-Z") }

func checkName(kind, s string, pattern *regexp.Regexp, letters string) error {
	if len(s) > NameMax || !pattern.MatchString(s) || strings.Contains(s, "..") {
		return Hint(Errorf(CodeInvalid, "checking the name of the "+kind, "%q is not a valid name", Clip(s)),
			fmt.Sprintf("use 1 to %d characters of %s, 0-9, '.', '_', '-', with a letter or a digit at both ends", NameMax, letters))
	}
	return nil
}

// CheckText refuses a text that is longer than max bytes (CodeTooLarge) or has control characters
// (CodeInvalid). The error refers to the text by the argument what, and does not quote it.
func CheckText(what, s string, max int) error {
	if len(s) > max {
		return Errorf(CodeTooLarge, "", "%s has %d bytes; the limit is %d", what, len(s), max)
	}
	if i := strings.IndexFunc(s, func(r rune) bool { return r < ' ' || r == 0x7f }); i >= 0 {
		// wardenctl explains each escape code in a message, so the error quotes the character.
		return Errorf(CodeInvalid, "", "%s has control characters, such as %q", what, s[i:i+1])
	}
	return nil
}

// CheckLabels refuses too many or too long labels (CodeTooLarge), and labels with an empty key or
// control characters (CodeInvalid). The error refers to the labels by the argument what.
func CheckLabels(what string, labels map[string]string) error {
	if len(labels) > LabelsMax {
		return Errorf(CodeTooLarge, "", "%d %s; the limit is %d", len(labels), what, LabelsMax)
	}
	// Sort the keys, so that all managers report the same error.
	for _, k := range slices.Sorted(maps.Keys(labels)) {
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

// Printable reports whether s is valid UTF-8 without control characters or other invisible
// characters.
func Printable(s string) bool {
	return utf8.ValidString(s) && strings.IndexFunc(s, func(r rune) bool { return !unicode.IsPrint(r) }) < 0
}

// Clip shortens s for quoting in a message. If s has more than 80 bytes, Clip cuts it at a
// character boundary and appends "…".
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

// Sleep waits for d and returns true. It returns false early if ctx ends.
func Sleep(ctx context.Context, d time.Duration) bool {
	// Under testing/synctest, the race detector can crash if two goroutines start timers that are
	// already due (go.dev/issue/78156).
	if d <= 0 {
		return ctx.Err() == nil
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// FormatSpan formats the absolute value of d for messages. It uses whole days for two days or more,
// and otherwise rounds to seconds.
func FormatSpan(d time.Duration) string {
	const day = 24 * time.Hour
	if d = d.Abs(); d >= 2*day {
		return fmt.Sprintf("%d days", d/day)
	}
	return d.Round(time.Second).String()
}

// FormatSkew describes a clock that is ahead of another by d, as in "5m0s ahead of" or "72h0m0s
// behind". Scripts parse this duration in the output of `wardenctl status`, so its format must not
// change.
func FormatSkew(d time.Duration) string {
	if d = d.Round(time.Second); d < 0 {
		return d.Abs().String() + " behind"
	}
	return d.String() + " ahead of"
}

// FormatNanos is FormatTime for a time in Unix nanoseconds.
func FormatNanos(ns int64) string { return FormatTime(time.Unix(0, ns)) }

// Nanos is like t.UnixNano, but saturates for times after the year 2262 instead of overflowing. Use
// it for times from outside: a certificate without an expiry has the year 9999.
func Nanos(t time.Time) int64 { return int64(t.Sub(time.Unix(0, 0))) }

// ParsePeriod parses a Go duration that is not negative, or a number of whole days such as "90d".
func ParsePeriod(s string) (d time.Duration, ok bool) {
	if days, ok := strings.CutSuffix(s, "d"); ok {
		n, err := strconv.ParseUint(days, 10, 16)
		return time.Duration(n) * 24 * time.Hour, err == nil
	}
	d, err := time.ParseDuration(s)
	return d, err == nil && d >= 0
}
