package nodes

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/control/internal/needs"
	"warden/store"
)

// readdress adds and removes host addresses in the node's record. Tasks cannot connect to these
// addresses.
func readdress(v *store.View, n *api.Node, r *api.UpdateNodeRequest) (warnings []string, err error) {
	if len(r.AddressesAdd)+len(r.AddressesRemove) == 0 {
		return nil, nil
	}
	if v.ApplyVersion() < warden.AddressesVersion {
		return nil, needs.Upgrade("changing the addresses of node "+n.Hostname, "this becomes available when all managers are upgraded")
	}
	for _, text := range r.AddressesRemove {
		at := slices.Index(n.AddedIps, plain(text))
		if at < 0 {
			warnings = append(warnings, fmt.Sprintf("nobody added the address %q to it", warden.Clip(text)))
			continue
		}
		n.AddedIps = slices.Delete(n.AddedIps, at, at+1)
	}
	for _, text := range r.AddressesAdd {
		text = plain(text)
		if at, _ := netip.ParseAddr(text); at.Is6() && v.ApplyVersion() < warden.IPv6Version {
			return nil, needs.Upgrade("adding an address to node "+n.Hostname, "older managers take only IPv4 addresses")
		}
		if !slices.Contains(n.AddedIps, text) {
			n.AddedIps = append(n.AddedIps, text)
		}
	}
	return warnings, nil
}

// plain returns the canonical form of an IP address. It returns any other text unchanged.
func plain(text string) string {
	if at, err := netip.ParseAddr(strings.Trim(text, "[]")); err == nil {
		return at.Unmap().String()
	}
	return text
}
