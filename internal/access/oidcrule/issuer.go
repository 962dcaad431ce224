package oidcrule

import (
	"cmp"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
)

const (
	// IssuersMax limits the issuers of a cluster.
	IssuersMax = 16
	// KeysBytesMax limits OIDCIssuer.Keys.
	KeysBytesMax = 16 << 10
	// PersonTTL is the default lifetime of a person's key, and the longest lifetime of any key.
	PersonTTL = 12 * time.Hour
	// JobTTL is the default lifetime of a CI job's key.
	JobTTL = 15 * time.Minute
	// DefaultRedirect is where the browser returns. The client chooses a free port.
	DefaultRedirect = "http://127.0.0.1/callback"

	scopesMax    = 16
	textBytesMax = 255
)

func invalid(format string, args ...any) error {
	return warden.Errorf(warden.CodeInvalid, "", format, args...)
}

// CheckIssuers requires valid issuers that are sorted by name. Errors: CodeInvalid, CodeTooLarge.
func CheckIssuers(issuers []*api.OIDCIssuer) error {
	if len(issuers) > IssuersMax {
		return warden.Errorf(warden.CodeTooLarge, "", "the cluster would have %d OIDC issuers; the limit is %d", len(issuers), IssuersMax)
	}
	for i, issuer := range issuers {
		if i > 0 && issuers[i-1].GetName() >= issuer.GetName() {
			return invalid("the OIDC issuers are not sorted")
		}
		if err := CheckIssuer(issuer); err != nil {
			return err
		}
	}
	return nil
}

// CheckIssuer checks the form of an issuer's record, but only the size of its keys. No error quotes
// a URL, which may hold a password. Errors: CodeInvalid, CodeTooLarge.
func CheckIssuer(i *api.OIDCIssuer) error {
	if err := cmp.Or(warden.CheckName("issuer", i.GetName()), warden.CheckText("the issuer's URL", i.GetUrl(), warden.IssuerBytes),
		warden.CheckText("the client ID", i.GetClientId(), textBytesMax), warden.CheckText("the secret", i.GetPublicSecret(), textBytesMax),
		warden.CheckText("the redirect URL", i.GetRedirectUrl(), textBytesMax)); err != nil {
		return err
	}
	badScope := func(s string) bool {
		return s == "" || len(s) > textBytesMax || strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' })
	}
	hasClientSettings := i.GetPublicSecret() != "" || i.GetRedirectUrl() != "" || len(i.GetScopes()) > 0
	switch ttl := time.Duration(i.GetKeyTtlNs()); {
	case !Secure(i.GetUrl()) || strings.ContainsAny(i.GetUrl(), "?# ") || strings.Contains(i.GetUrl(), "/.well-known/"):
		return warden.Hint(invalid("the issuer must be an HTTPS URL without a user, a query or /.well-known/"),
			`give the value of the claim "iss" in the provider's tokens, such as https://id.example.org`)
	case i.GetRedirectUrl() != "" && (!OnLoopback(i.GetRedirectUrl()) || strings.ContainsAny(i.GetRedirectUrl(), "?# ")):
		return warden.Hint(invalid("the redirect must be an HTTP URL on a loopback address"), "write it like http://localhost:8250/callback")
	case i.GetClientId() == "" && hasClientSettings:
		return warden.Hint(invalid("scopes, a redirect and a secret are settings of a client"), "add --client-id")
	case len(i.GetScopes()) > scopesMax || slices.ContainsFunc(i.GetScopes(), badScope):
		return invalid("an issuer has at most %d scopes, and each is one word", scopesMax)
	case len(i.GetKeys()) > KeysBytesMax:
		return warden.Errorf(warden.CodeTooLarge, "", "the issuer's keys have %d bytes; the limit is %d", len(i.GetKeys()), KeysBytesMax)
	case ttl != 0 && (ttl < warden.TokenTTLMin || ttl > PersonTTL):
		return warden.Hint(invalid("a key from an ID token cannot live for %s", ttl), "give a lifetime of at most 12h")
	}
	return nil
}

// Secure reports whether nobody on the network can read or answer requests to the URL.
func Secure(address string) bool {
	return isHTTPS(address) || OnLoopback(address)
}

// isHTTPS reports whether the URL is HTTPS to a host, and has no user.
func isHTTPS(address string) bool {
	u, err := url.Parse(address)
	if err != nil || u.User != nil {
		return false
	}
	return u.Scheme == "https" && u.Hostname() != ""
}

// OnLoopback reports whether the URL is plain HTTP to this host.
func OnLoopback(address string) bool {
	u, err := url.Parse(address)
	if err != nil || u.User != nil || u.Scheme != "http" {
		return false
	}
	ip, _ := netip.ParseAddr(u.Hostname())
	return ip.IsLoopback() || u.Hostname() == "localhost"
}

// SameIssuer reports whether two URLs differ at most in case and in a final slash.
func SameIssuer(a, b string) bool {
	return strings.EqualFold(strings.TrimSuffix(a, "/"), strings.TrimSuffix(b, "/"))
}

// KeyTTL returns the lifetime of the key that a login gets.
func KeyTTL(i *api.OIDCIssuer, browser bool) time.Duration {
	if browser {
		return cmp.Or(time.Duration(i.GetKeyTtlNs()), PersonTTL)
	}
	return cmp.Or(time.Duration(i.GetKeyTtlNs()), JobTTL)
}

// CheckBindings requires sorted bindings in canonical form, for issuers that the cluster has.
// Errors: CodeInvalid, CodeNotFound, CodeTooLarge.
func CheckBindings(c *api.Cluster, bindings []string) error {
	if len(bindings) > BindingsMax {
		return warden.Errorf(warden.CodeTooLarge, "", "the operator would have %d bindings; the limit is %d", len(bindings), BindingsMax)
	}
	for i, text := range bindings {
		sorted := i == 0 || bindings[i-1] < text
		switch b, err := ParseBinding(text); {
		case err != nil:
			return err
		case b.String() != text || !sorted:
			return invalid("the bindings are not sorted and in canonical form")
		case c.OIDCIssuer(b.Issuer) == nil:
			return NoIssuer(b.Issuer)
		}
	}
	return nil
}

// NoIssuer returns the error for an unknown name.
func NoIssuer(name string) error {
	return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "the cluster has no OIDC issuer %q", warden.Clip(name)),
		"an admin lists the issuers with `wardenctl oidc ls`")
}
