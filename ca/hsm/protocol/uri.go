package protocol

import (
	"encoding/hex"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"warden"
)

// URIBytesMax limits the length of a URI.
const URIBytesMax = 4096

const scheme = "pkcs11:"

// names lists the attributes that a URI may have. The attributes in the second row have no effect,
// and are accepted because p11tool prints them.
var names = []string{
	"module-path", "serial", "token", "slot-id", "object", "id", "pin-value", "pin-source",
	"model", "manufacturer", "type", "library-description", "library-manufacturer", "library-version",
}

// ParseURI returns the decoded attributes of a PKCS#11 URI (RFC 7512), and the URI without its PIN.
// Any attribute may appear before or after the question mark. An id may be percent-encoded or
// hexadecimal, and is returned as hexadecimal. Errors: CodeInvalid. No error quotes the URI,
// because any part of a mistyped URI may be the PIN.
func ParseURI(uri string) (attributes map[string]string, redacted string, err error) {
	uri = strings.TrimSpace(uri)
	switch {
	case len(uri) > URIBytesMax:
		return nil, "", InvalidURI("the URI has more than %d bytes", URIBytesMax)
	case len(uri) < len(scheme) || !strings.EqualFold(uri[:len(scheme)], scheme):
		return nil, "", InvalidURI("the URI does not start with %q", scheme)
	case !utf8.ValidString(uri) || strings.ContainsFunc(uri, unicode.IsControl):
		return nil, "", InvalidURI("the URI contains a line break or another unprintable character")
	}
	attributes = map[string]string{}
	var shown [2][]string // the fields of the path and of the query, without the PIN
	for i, part := range strings.SplitN(uri[len(scheme):], "?", 2) {
		for field := range strings.FieldsFuncSeq(part, func(r rune) bool { return r == ';' || r == '&' }) {
			name, raw, ok := strings.Cut(field, "=")
			if !ok || !slices.Contains(names, name) {
				return nil, "", InvalidURI("attribute %d of the URI is unknown or has no value", len(attributes)+1)
			}
			if _, twice := attributes[name]; twice {
				return nil, "", InvalidURI("the URI has %s twice", name)
			}
			attributes[name], err = decode(name, raw)
			if err != nil {
				return nil, "", err
			}
			if name != "pin-value" {
				shown[i] = append(shown[i], field)
			}
		}
	}
	redacted = scheme + strings.Join(shown[0], ";")
	if len(shown[1]) > 0 {
		redacted += "?" + strings.Join(shown[1], "&")
	}
	return attributes, redacted, nil
}

func decode(name, raw string) (string, error) {
	value, err := url.PathUnescape(raw)
	switch {
	case err != nil:
		return "", InvalidURI("%s in the URI has a %% without two hexadecimal digits", name)
	case name == "pin-value":
		return value, nil // A PIN may contain any character.
	case strings.Contains(raw, "=") || strings.Contains(strings.ToLower(value), "pin-value"):
		return "", InvalidURI("a semicolon is missing after %s in the URI", name)
	case name == "id":
		if _, err := hex.DecodeString(raw); err != nil {
			value = hex.EncodeToString([]byte(value))
		}
	case strings.ContainsFunc(value, unicode.IsControl):
		return "", InvalidURI("%s in the URI contains an unprintable character", name)
	}
	return value, nil
}

// InvalidURI returns an error whose hint shows the form of a URI.
func InvalidURI(format string, args ...any) error {
	return Errorf(warden.CodeInvalid, "write it in quotes, as 'pkcs11:module-path=/usr/lib/MODULE.so;token=TOKEN;object=KEY?pin-source=/etc/warden/pins/FILE', "+
		"and percent-encode ; & ? = % in values", format, args...)
}
