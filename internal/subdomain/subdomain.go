// Package subdomain compares DNS names with domains, as the name constraints of X.509 do (RFC 5280
// §4.2.1.10). All arguments must be in lower case.
//
// A domain covers itself and all names below it. With a leading dot, it covers only the names below
// it. The empty domain covers every name.
package subdomain

import (
	"slices"
	"strings"
)

// Within reports whether one of the domains covers name. name may itself be a domain, and one of
// the domains must then cover all of it.
func Within(name string, domains ...string) bool {
	return slices.ContainsFunc(domains, func(domain string) bool {
		below := "." + strings.TrimPrefix(domain, ".")
		return domain == "" || name == domain || strings.HasSuffix(name, below)
	})
}

// Common returns the domains that cover exactly the names that both a and b cover, sorted.
func Common(a, b []string) []string {
	common := slices.DeleteFunc(slices.Concat(a, b), func(domain string) bool {
		return !Within(domain, a...) || !Within(domain, b...)
	})
	slices.Sort(common)
	return slices.Compact(common)
}
