package nodes

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"warden"
	"warden/api"
)

// readdress adds and removes host addresses in the node's record. Tasks cannot connect to these
// addresses.
func readdress(n *api.Node, r *api.UpdateNodeRequest) (warnings []string) {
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
		if !slices.Contains(n.AddedIps, text) {
			n.AddedIps = append(n.AddedIps, text)
		}
	}
	return warnings
}

// plain returns the canonical form of an IP address. It returns any other text unchanged.
func plain(text string) string {
	if at, err := netip.ParseAddr(strings.Trim(text, "[]")); err == nil {
		return at.Unmap().String()
	}
	return text
}
