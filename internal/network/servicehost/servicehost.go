// Package servicehost derives a valid host name (RFC 1123) from the name of a service. Strict TLS
// clients need one, because they refuse the underscore in the names of a stack's services.
//
// The host name depends only on the service's name, which is unique in the cluster in any letter
// case. Managers certify the host name and nodes resolve it, so the rule must never change.
//
// Invariants: two names that differ in more than case have different host names. Every host name
// is Reserved, and the callers give a reserved name to nobody else.
package servicehost

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"warden/internal/lazy"
)

// Domain ends every host name. ICANN has reserved the top-level domain for private use.
const Domain = "svc.warden.internal"

// hashed begins the label of a name whose parts cannot be labels.
const hashed = "x--"

var label = lazy.Regexp(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// Of returns the host name of a service. The parts between the underscores become labels in reverse
// order, so shop_api has api.shop.svc.warden.internal. A hyphen could not replace the underscore,
// because shop-api may be another service. If a part cannot be a label, a hash stands for the name.
func Of(service string) string {
	name := strings.ToLower(service)
	parts := strings.Split(name, "_")
	for _, part := range parts {
		// Clients decode a label with "xn--" as Punycode, and refuse it if that fails.
		if !label().MatchString(part) || strings.HasPrefix(part, hashed) || strings.HasPrefix(part, "xn--") {
			sum := sha256.Sum256([]byte(name))
			return fmt.Sprintf("%s%x.%s", hashed, sum[:16], Domain)
		}
	}
	slices.Reverse(parts)
	return strings.Join(parts, ".") + "." + Domain
}

// Reserved reports whether a DNS name has the labels of Domain. They count in the middle too,
// because a resolver that does not find a name tries it again with each search domain at its end.
func Reserved(name string) bool {
	return strings.Contains("."+strings.ToLower(name)+".", "."+Domain+".")
}
