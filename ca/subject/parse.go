package subject

import (
	"crypto/x509"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"warden"
)

// typedMax limits the input of Parse. It leaves room for spaces and for the long names of types.
const typedMax = 8 * Max

// Parse returns the canonical text of a subject as a person has typed or pasted it. It accepts RFC
// 4514 ("CN=alice,O=Acme"), the output of `openssl x509 -subject` ("subject=O = Acme, CN = alice"),
// and the argument of `openssl req -subj` ("/O=Acme/CN=alice"). Errors: CodeInvalid, CodeTooLarge.
func Parse(typed string) (string, error) {
	op := fmt.Sprintf("reading the subject %q", warden.Clip(typed))
	if len(typed) > typedMax {
		return "", warden.Errorf(warden.CodeTooLarge, op, "it has more than %d bytes", typedMax)
	}
	name, err := parse(strings.TrimSpace(strings.TrimPrefix(strings.TrimSpace(typed), "subject=")))
	if err != nil {
		return "", warden.Hint(warden.Recode(warden.CodeInvalid, op, err),
			"write it as 'CN=alice,O=Acme'; `openssl x509 -in cert.pem -noout -subject -nameopt RFC2253` prints the subject of a certificate")
	}
	text, err := format(name)
	return text, warden.Wrap(op, err)
}

func parse(s string) (name [][]attribute, err error) {
	between := byte(',')
	if rest, ok := strings.CutPrefix(s, "/"); ok {
		s, between = rest, '/'
	}
	for end := between; end != 0; {
		if end == between {
			name = append(name, nil)
		}
		label, rest, ok := strings.Cut(s, "=")
		if !ok {
			return nil, fmt.Errorf("%q is not TYPE=VALUE", warden.Clip(s))
		}
		var a attribute
		a.oid, err = parseType(strings.TrimSpace(label))
		if err != nil {
			return nil, err
		}
		a.value, end, s, err = parseValue(strings.TrimLeft(rest, " "), between)
		if err != nil {
			return nil, err
		}
		name[len(name)-1] = append(name[len(name)-1], a)
	}
	return name, nil
}

// parseType returns the OID of a type that is given by its name or its number.
func parseType(label string) (string, error) {
	for _, k := range kinds {
		if slices.ContainsFunc(k.names, func(name string) bool { return strings.EqualFold(name, label) }) {
			return k.oid, nil
		}
	}
	oid, err := x509.ParseOID(label)
	if err != nil {
		return "", fmt.Errorf("%q is neither a known type, such as CN or O, nor an OID", warden.Clip(label))
	}
	return oid.String(), nil
}

// parseValue reads a value up to end, which is the separator between, '+', or 0 at the end of s.
func parseValue(s string, between byte) (value string, end byte, rest string, err error) {
	// Programs print the DER of a value in this form if they do not know the type (RFC 4514 §2.4).
	if between == ',' && strings.HasPrefix(s, "#") {
		return "", 0, "", errors.New("a value in hexadecimal, after #, must be given as text")
	}
	var b []byte
	s, quoted := strings.CutPrefix(s, `"`)
	for s != "" {
		c := s[0]
		s = s[1:]
		switch {
		case c == '\\' && s == "":
			return "", 0, "", errors.New("a backslash is at the end")
		case c == '\\':
			digits := strings.TrimPrefix(s, "x") // OpenSSL's form with slashes has \xC3.
			if decoded, err := hex.DecodeString(digits[:min(2, len(digits))]); err == nil && len(decoded) == 1 {
				b, s = append(b, decoded[0]), digits[2:]
			} else {
				b, s = append(b, s[0]), s[1:]
			}
		case quoted && c == '"':
			quoted = false
		case !quoted && (c == between || c == '+'):
			return string(b), c, s, nil
		default:
			b = append(b, c)
		}
	}
	if quoted {
		return "", 0, "", errors.New("a quotation mark is not closed")
	}
	return string(b), 0, "", nil
}
