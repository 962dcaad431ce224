// Package subject gives the subject of a certificate one canonical text, so that the subject in a
// certificate and the subject that an admin types can be compared as strings.
//
// The text follows RFC 4514, such as "CN=alice,O=acme". As in RFC 5280 §7.1, string types, runs of
// spaces and the case of ASCII letters do not count. Programs print a subject in either direction,
// so a subject and its reverse have the same text. Any other difference in order counts.
//
// The text always contains "=". It has no control character and no quotation mark, so it can be
// shown on a terminal and put between single quotes in a shell.
package subject

import (
	"cmp"
	"crypto/x509"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"warden"
)

// Max is the greatest length of a canonical text in bytes. It fits the key of an audit record.
const Max = 255

// kind is a type of attribute. The first of its names is the canonical one.
type kind struct {
	oid   string
	names []string
}

// kinds is sorted from the most specific type to the least specific one. Stored subjects depend on
// the rows and their order, so a change needs a migration.
var kinds = []kind{
	{"1.2.840.113549.1.9.1", []string{"emailAddress", "E", "email"}},
	{"2.5.4.3", []string{"CN", "commonName"}},
	{"0.9.2342.19200300.100.1.1", []string{"UID", "userId"}},
	{"2.5.4.5", []string{"serialNumber"}},
	{"2.5.4.42", []string{"GN", "givenName"}},
	{"2.5.4.4", []string{"SN", "surname"}},
	{"2.5.4.12", []string{"title"}},
	{"2.5.4.11", []string{"OU", "organizationalUnitName"}},
	{"2.5.4.10", []string{"O", "organizationName"}},
	{"2.5.4.9", []string{"street", "streetAddress"}},
	{"2.5.4.17", []string{"postalCode"}},
	{"2.5.4.7", []string{"L", "localityName"}},
	{"2.5.4.8", []string{"ST", "S", "stateOrProvinceName"}},
	{"2.5.4.6", []string{"C", "countryName"}},
	{"0.9.2342.19200300.100.1.25", []string{"DC", "domainComponent"}},
}

// attribute is one pair of a type and a value.
type attribute struct{ oid, value string }

// encodedSET is a relative distinguished name. encoding/asn1 reads a SET because of the suffix.
type encodedSET []struct {
	Type  asn1.ObjectIdentifier
	Value string
}

// Of returns the canonical text of a certificate's subject. Errors: CodeInvalid if the subject is
// empty or has a value that is not text; CodeTooLarge.
func Of(cert *x509.Certificate) (string, error) {
	var encoded []encodedSET
	if rest, err := asn1.Unmarshal(cert.RawSubject, &encoded); err != nil || len(rest) > 0 {
		return "", warden.Errorf(warden.CodeInvalid, "", "the subject has a value that is not text")
	}
	var name [][]attribute
	for _, set := range encoded {
		var part []attribute
		for _, a := range set {
			part = append(part, attribute{a.Type.String(), a.Value})
		}
		if len(part) > 0 {
			name = append(name, part)
		}
	}
	return format(name)
}

// format returns the canonical text of a name, none of whose parts is empty.
func format(name [][]attribute) (string, error) {
	if len(name) == 0 {
		return "", warden.Errorf(warden.CodeInvalid, "", "the subject is empty")
	}
	type part struct {
		rank int // the lowest index in kinds
		text string
	}
	var parts []part
	for _, attributes := range name {
		rank, texts := len(kinds), []string{}
		for _, a := range attributes {
			label := a.oid
			if i := slices.IndexFunc(kinds, func(k kind) bool { return k.oid == a.oid }); i >= 0 {
				rank, label = min(rank, i), kinds[i].names[0]
			}
			texts = append(texts, label+"="+formatValue(a.value))
		}
		slices.Sort(texts)
		parts = append(parts, part{rank, strings.Join(texts, "+")})
	}
	reversed := slices.Clone(parts)
	slices.Reverse(reversed)
	if slices.CompareFunc(reversed, parts, func(a, b part) int { return cmp.Or(a.rank-b.rank, strings.Compare(a.text, b.text)) }) < 0 {
		parts = reversed
	}
	var texts []string
	for _, p := range parts {
		texts = append(texts, p.text)
	}
	text := strings.Join(texts, ",")
	if len(text) > Max {
		return "", warden.Errorf(warden.CodeTooLarge, "", "the subject has %d bytes, and the limit is %d", len(text), Max)
	}
	return text, nil
}

// formatValue folds and escapes a value. It escapes every byte outside ASCII, so that the text does
// not depend on a version of Unicode, and so that letters that look alike are told apart.
func formatValue(value string) string {
	var b strings.Builder
	value = strings.Join(strings.FieldsFunc(value, func(r rune) bool { return r == ' ' }), " ")
	for i, c := range []byte(value) {
		switch {
		case strings.IndexByte(`,+;<>\`, c) >= 0, c == '#' && i == 0:
			b.WriteByte('\\')
			b.WriteByte(c)
		case c >= utf8.RuneSelf, unicode.IsControl(rune(c)), c == '\'', c == '"', c == '`':
			fmt.Fprintf(&b, `\%02X`, c)
		default:
			b.WriteRune(unicode.ToLower(rune(c)))
		}
	}
	return b.String()
}
