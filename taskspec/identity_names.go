package taskspec

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"warden"
	"warden/internal/lazy"
)

// This file decides which names may appear in a task's certificate. Deployers choose these names,
// so no name may let a task pass for a host or a service that it is not.

const (
	dnsNameMax   = 253  // bytes of a DNS name
	zoneNamesMax = 256  // entries of Policy.IdentityDNS
	anyBelow     = "*." // begins an entry that stands for all names below a domain
)

var (
	// dnsLabel allows '_', because the names of a stack's services have one.
	dnsLabel = lazy.Regexp(`^[a-z0-9]([a-z0-9_-]{0,61}[a-z0-9])?$`)
	// endsInNumber matches what resolvers read as an IPv4 address, such as 127.1 or 0x7f000001.
	endsInNumber = lazy.Regexp(`(^|\.)([0-9]+|0x[0-9a-f]+)$`)
	// loopbackName matches the names of RFC 6761, section 6.3, and those that the file /etc/hosts
	// of common systems gives to the loopback address.
	loopbackName = lazy.Regexp(`(^|\.)localhost$|^(localhost[46]?(\.localdomain[46]?)?|ipv?6-(localhost|loopback))$`)
)

// CheckIdentityName refuses a service name that must not become the DNS name of a certificate.
// Errors: CodeInvalid.
func CheckIdentityName(serviceName string) error {
	var why string
	switch name := strings.ToLower(serviceName); {
	case strings.Contains(name, "."):
		return warden.Hint(invalid("service %q cannot have an identity: its name has a dot, so its certificate could pass for a host outside the cluster", warden.Clip(serviceName)),
			"choose a name without a dot. --identity-dns adds the DNS names that the zone allows")
	case loopbackName().MatchString(name):
		why = "its certificate would pass for the loopback address of every host"
	case endsInNumber().MatchString(name):
		why = "clients read a number as an IP address"
	case !dnsLabel().MatchString(name):
		why = "its name is not a DNS name"
	default:
		return nil
	}
	return warden.Hint(invalid("service %q cannot have an identity: %s", warden.Clip(serviceName), why), "choose another name")
}

// DNSName returns the canonical spelling of a DNS name: in lower case, and without a final dot.
func DNSName(text string) string {
	return strings.TrimSuffix(strings.ToLower(strings.TrimSpace(text)), ".")
}

// ChangeDNSNames returns a sorted copy of names without those in remove and with those in add. The
// names in remove and add may have any spelling.
func ChangeDNSNames(names, remove, add []string) []string {
	set := map[string]bool{}
	for _, name := range names {
		set[name] = true
	}
	for _, text := range remove {
		delete(set, DNSName(text))
	}
	for _, text := range add {
		set[DNSName(text)] = true
	}
	return slices.Sorted(maps.Keys(set))
}

// CheckIdentityDNS refuses everything but the name of one host, spelled as DNSName returns it. It
// also refuses the names of the loopback address. Errors: CodeInvalid.
func CheckIdentityDNS(name string) error {
	refuse := func(why, hint string) error {
		return warden.Hint(invalid("a certificate cannot have the DNS name %q: %s", warden.Clip(name), why), hint)
	}
	const example = "name one host, such as db.example.org"
	_, notAddress := netip.ParseAddr(name)
	switch {
	case strings.Contains(name, "*"):
		return refuse("the name has a wildcard", example)
	case notAddress == nil || endsInNumber().MatchString(name):
		return refuse("clients read the name as an IP address", example)
	case loopbackName().MatchString(name):
		return refuse("the name stands for the loopback address of every host", example)
	case len(name) > dnsNameMax:
		return refuse(fmt.Sprintf("the name has %d bytes; the limit is %d", len(name), dnsNameMax), example)
	}
	for label := range strings.SplitSeq(name, ".") {
		if !dnsLabel().MatchString(label) {
			return refuse("each part needs 1 to 63 characters of a-z, 0-9, '-' and '_', with a letter or a digit at both ends",
				example+"; write an international name in its xn-- form")
		}
	}
	return nil
}

// checkFurtherName is CheckIdentityDNS for a name that a service adds to its own. A name without a
// dot belongs to the service of that name, even if that service does not exist yet.
func checkFurtherName(name string) error {
	if err := CheckIdentityDNS(name); err != nil || strings.Contains(name, ".") {
		return err
	}
	return warden.Hint(invalid("the DNS name %q has no dot, and only the service of that name may have such a name", name),
		"let clients call the service by its full name, which its certificate always has, or use a name such as "+name+".example.org")
}

// CheckIdentityPatterns refuses a malformed Policy.IdentityDNS. Errors: CodeInvalid, CodeTooLarge.
func CheckIdentityPatterns(patterns []string) error {
	if len(patterns) > zoneNamesMax {
		return tooLarge("%d DNS names for identities; the limit is %d", len(patterns), zoneNamesMax)
	}
	for _, pattern := range patterns {
		name, isDomain := strings.CutPrefix(pattern, anyBelow)
		if strings.Contains(name, "*") {
			return warden.Hint(invalid("a zone cannot allow the DNS names %q: a * stands only before a dot and a domain", warden.Clip(pattern)),
				"write db.example.org for one name, or '*.example.org' for all names below example.org")
		}
		check := checkFurtherName
		if isDomain {
			check = CheckIdentityDNS
		}
		if err := check(name); err != nil {
			return err
		}
	}
	return nil
}

// AllowsIdentityDNS reports whether a service of the zone may add the name to its identity. The
// result is false for a malformed name, whatever the policy lists.
func (p Policy) AllowsIdentityDNS(name string) bool {
	return checkFurtherName(name) == nil && slices.ContainsFunc(p.IdentityDNS, func(pattern string) bool {
		domain, isDomain := strings.CutPrefix(pattern, anyBelow)
		return pattern == name || isDomain && strings.HasSuffix(name, "."+domain)
	})
}

// CheckDNSNames is like Check for the further DNS names of an identity. It accepts the names in
// had, which the service has already. Errors: CodeWrongZone.
func (p Policy) CheckDNSNames(zone string, names, had []string) error {
	for _, name := range names {
		if !p.AllowsIdentityDNS(name) && !slices.Contains(had, name) {
			return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "zone %s does not allow the DNS name %s in identities", zone, name),
				fmt.Sprintf("an admin can allow it for every service of the zone: "+
					"`wardenctl zone update --identity-dns-add %s %s`", name, zone))
		}
	}
	return nil
}
