package api

import (
	"slices"
	"strings"
)

// OIDCIssuer returns the issuer with the name, or nil.
func (c *Cluster) OIDCIssuer(name string) *OIDCIssuer {
	if i := slices.IndexFunc(c.GetOidcIssuers(), func(o *OIDCIssuer) bool { return o.GetName() == name }); i >= 0 {
		return c.OidcIssuers[i]
	}
	return nil
}

// IssuerOf returns the name of the issuer in a binding of claims.
func IssuerOf(binding string) string {
	name, _, _ := strings.Cut(binding, ":")
	return name
}

// Issuer returns the name of the login's issuer, or "" if l is nil.
func (l *OIDCLogin) Issuer() string { return IssuerOf(l.GetBinding()) }

// Person returns who has logged in, as "ISSUER:SUBJECT" or "ISSUER:SUBJECT (NAME)". It returns ""
// if l is nil. The subject comes first, because some providers let users choose the name.
func (l *OIDCLogin) Person() string {
	switch {
	case l == nil:
		return ""
	case l.Name == "":
		return l.Issuer() + ":" + l.Subject
	}
	return l.Issuer() + ":" + l.Subject + " (" + l.Name + ")"
}

// IsPerson reports whether the reference is a result of OIDCLogin.Person, or one of its two parts.
func IsPerson(reference, person string) bool {
	return person != "" && (person == reference || strings.HasPrefix(person, reference+" (") || strings.HasSuffix(person, " ("+reference+")"))
}
