package tokens

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"warden"
)

// Rule is what the state holds of a token: which joiner it admits, and as what. Empty Hostname and CIDR admit any; an empty
// Zone is the default one; a zero UsesMax does not limit; a zero RevokedAt is not revoked. There is no token without an
// end: a zero ExpiresAt is long past.
type Rule struct {
	Role, Zone, Hostname, CIDR string
	ExpiresAt, RevokedAt       time.Time
	RootLeftAt                 time.Time // when the cluster stopped trusting the root that the token pins; zero: it trusts it
	UsesMax, Uses              uint64
}

// Attempt is what is known of a joiner that has proven the token. Hostname is its own word: a binding to it keeps honest
// mistakes out, not a liar.
type Attempt struct {
	Hostname string
	IP       netip.Addr // as the manager sees it
	Now      time.Time
}

// Admit returns nil if the rule admits the attempt, and otherwise why not and what to do: CodeWrongRoot, CodeRevoked, CodeExpired,
// CodeBinding, CodeUsedUp; CodeCorrupt for a rule that cannot be read. CodeUsedUp comes last: an attempt that gets it is
// refused for nothing else. Host names compare without regard to letter case, addresses with IPv4-mapped ones taken as IPv4. Pure.
func (r Rule) Admit(a Attempt) error {
	const op = "admitting the node"
	const mint = "create a new token on a manager: wardenctl swarm join-token "
	refuse := func(code warden.Code, hint, format string, args ...any) error {
		return warden.Hint(warden.Errorf(code, op, format, args...), hint)
	}
	if r.Role != "manager" && r.Role != "worker" {
		return refuse(warden.CodeCorrupt, "revoke the token and create another", "the token's role %q is unknown", r.Role)
	}
	if !r.RootLeftAt.IsZero() {
		return refuse(warden.CodeWrongRoot, mint+r.Role, "the root CA that the token names was replaced at %s", warden.FormatTime(r.RootLeftAt))
	}
	if !r.RevokedAt.IsZero() {
		return refuse(warden.CodeRevoked, mint+r.Role, "the token was revoked at %s", warden.FormatTime(r.RevokedAt))
	}
	if !a.Now.Before(r.ExpiresAt) {
		return refuse(warden.CodeExpired, mint+r.Role, "the token expired at %s, the manager's clock says %s", warden.FormatTime(r.ExpiresAt), warden.FormatTime(a.Now))
	}
	if r.Hostname != "" && !strings.EqualFold(a.Hostname, r.Hostname) {
		return refuse(warden.CodeBinding, "join from that host, or "+mint+r.Role, "the token is bound to host name %q, this host says %q", r.Hostname, warden.Clip(a.Hostname))
	}
	if r.CIDR != "" {
		prefix, err := ParseCIDR(r.CIDR)
		if err != nil {
			return refuse(warden.CodeCorrupt, "revoke the token and create another", "the token's CIDR %q cannot be read", warden.Clip(r.CIDR))
		}
		if !prefix.Contains(a.IP.Unmap().WithZone("")) {
			return refuse(warden.CodeBinding, "join from such an address, or "+mint+r.Role, "the token is bound to addresses in %s, the manager sees %s", prefix, a.IP.Unmap())
		}
	}
	if r.UsesMax != 0 && r.Uses >= r.UsesMax {
		return refuse(warden.CodeUsedUp, mint+r.Role, "the token's %s used", plural(r.UsesMax))
	}
	return nil
}

// ParseCIDR reads the address range that a token is bound to, in its one spelling: "10.1.0.0/16", "2001:db8::/32", without
// bits set behind the prefix and not IPv4-mapped. Errors: CodeInvalid with a hint.
func ParseCIDR(s string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(s)
	if err != nil || p.Addr().Is4In6() || p.Masked().String() != s {
		return netip.Prefix{}, warden.Hint(warden.Errorf(warden.CodeInvalid, "parsing CIDR", "%q is not an address range", warden.Clip(s)),
			"write it like 10.1.0.0/16 or 2001:db8::/32, with zeros after the prefix; for one address append /32 or /128")
	}
	return p, nil
}

func plural(n uint64) string {
	if n == 1 {
		return "one use is"
	}
	return fmt.Sprintf("%d uses are all", n)
}
