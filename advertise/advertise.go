// Package advertise decides which address other nodes dial to reach a node. It turns the input of a
// user or a node into HOST:PORT, or refuses the input with a reason. It is used at an init, on both
// sides of a join, and at a promotion.
//
// An address proves nothing: the node that answers is identified by its pinned key (package door).
// Host names are stored as they are and resolved at each dial. The caller checks whether a name can
// be resolved.
package advertise

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"warden"
	"warden/internal/lazy"
)

// Host holds the facts about a host that are used to complete a partial address.
type Host struct {
	Port       string      // the default port; if empty, an address must include a port
	Listen     netip.Addr  // the IP address that the host listens on; invalid if all or unknown
	Interfaces []Interface // the host's interfaces; nil if this code runs on another host
	Seen       netip.Addr  // the source of the host's connections, as another host sees it
}

// textMax is the maximum length of an address in a node's record, in bytes.
const textMax = 300

var namePattern = lazy.Regexp(`^[A-Za-z0-9_]([A-Za-z0-9._-]*[A-Za-z0-9_])?$`)

// Address completes given to HOST:PORT. given is an interface name, an IP address or a host name,
// each with an optional port. It can also be only a port (":2377"), or empty. Errors: CodeInvalid
// with a hint. Pure.
func (h Host) Address(given string) (string, error) {
	host, port, err := h.split(given)
	if err != nil {
		return "", err
	}
	if host == "" {
		ip, err := h.own()
		return join(ip, port), err
	}
	for _, i := range h.Interfaces {
		if i.Name == host {
			ip, err := i.address()
			return join(ip, port), err
		}
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		if ip.IsUnspecified() || ip.IsMulticast() || ip.Zone() != "" || ip.Is4In6() || ip == netip.AddrFrom4([4]byte{255, 255, 255, 255}) {
			return "", h.Refuse("nobody can connect to %s", ip)
		}
		return join(ip, port), nil
	}
	if len(host) > warden.HostnameMax || !namePattern().MatchString(host) {
		return "", h.Refuse("%.64q is neither an IP address nor a host name", host)
	}
	return net.JoinHostPort(host, port), nil
}

// Open is like Address, but returns only the port (":2377") if given has no host and the node
// listens on all addresses. The manager then fills in the address that the node connects from.
func (h Host) Open(given string) (string, error) {
	host, port, err := h.split(given)
	if err == nil && host == "" && !h.Listen.IsValid() {
		return ":" + port, nil
	}
	return h.Address(given)
}

// Has reports whether the host itself has the address.
func (h Host) Has(ip netip.Addr) bool {
	return ip.IsLoopback() || slices.ContainsFunc(h.Interfaces, func(i Interface) bool { return slices.Contains(i.Addrs, ip) })
}

// Names reports whether the HOST in address, which is HOST:PORT, is a host name rather than an IP
// address.
func Names(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	_, err := netip.ParseAddr(host)
	return err != nil
}

func join(ip netip.Addr, port string) string {
	if !ip.IsValid() {
		return ""
	}
	return net.JoinHostPort(ip.String(), port)
}

// Refuse returns a CodeInvalid error for an unusable address, with a hint that says which addresses
// would work.
func (h Host) Refuse(format string, args ...any) error {
	hint := "give --advertise-addr as HOST:PORT or :PORT, where other nodes can reach this manager"
	if h.Interfaces != nil {
		hint = "give --advertise-addr an interface, an IP address or a host name where other nodes reach this one"
		if have := list(candidates(h.Interfaces)); have != "" {
			hint += "; this host has " + have
		}
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "checking the advertised address", format, args...), hint)
}

// split splits given into host and port, and fills in the default port. host is empty if given has
// none.
func (h Host) split(given string) (host, port string, err error) {
	if len(given) > textMax {
		return "", "", h.Refuse("it is too long")
	}
	host, port, serr := net.SplitHostPort(given)
	if serr != nil { // given may lack a port.
		if h.Port == "" {
			return "", "", h.Refuse("%.64q is not HOST:PORT", given)
		}
		host, port = given, h.Port
		if inner, ok := strings.CutPrefix(given, "["); ok {
			host = strings.TrimSuffix(inner, "]")
		}
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 || strconv.FormatUint(n, 10) != port {
		return "", "", h.Refuse("the port must be a number from 1 to 65535")
	}
	return host, port, nil
}

// own returns the IP address at which other nodes reach the host, or an error if there are several.
// It falls back to loopback only if the host has no other address.
func (h Host) own() (netip.Addr, error) {
	for _, ip := range []netip.Addr{h.Listen, h.Seen} {
		if ip.IsValid() {
			return ip, nil
		}
	}
	if h.Interfaces == nil {
		return netip.Addr{}, h.Refuse("the address that the connection comes from is not known")
	}
	switch found := candidates(h.Interfaces); len(found) {
	case 0:
		return netip.AddrFrom4([4]byte{127, 0, 0, 1}), nil
	case 1:
		return found[0].ip, nil
	default:
		return netip.Addr{}, warden.Hint(warden.Errorf(warden.CodeInvalid, "finding this host's address", "this host has several addresses: %s", list(found)),
			fmt.Sprintf("choose one, such as --advertise-addr %s", found[0].ip))
	}
}
