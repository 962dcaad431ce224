package control

import (
	"fmt"
	"net/netip"
	"slices"

	"warden"
	"warden/api"
	"warden/internal/shellword"
	"warden/store"
)

// readdress adds and removes host addresses in the node's record. Tasks cannot connect to these
// addresses.
func readdress(v *store.View, n *api.Node, r *api.UpdateNodeRequest) (warnings []string, err error) {
	if len(r.AddressesAdd)+len(r.AddressesRemove) == 0 {
		return nil, nil
	}
	if v.ApplyVersion() < warden.AddressesVersion {
		return nil, upgradeFirst("changing the addresses of node "+n.Hostname, "this becomes available when all managers are upgraded")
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
		if text = plain(text); !slices.Contains(n.AddedIps, text) {
			n.AddedIps = append(n.AddedIps, text)
		}
	}
	return warnings, nil
}

// plain returns the canonical form of an IP address. It returns any other text unchanged.
func plain(text string) string {
	if at, err := netip.ParseAddr(text); err == nil {
		return at.Unmap().String()
	}
	return text
}

// unconfirmed lists the addresses that nodes report but no operator has added. It skips an address
// that several nodes report, because that address belongs to a container bridge, which has the same
// address on each host and is unreachable from outside.
func unconfirmed(v *store.View) (notes []*api.NodeFinding) {
	if v.ApplyVersion() < warden.AddressesVersion {
		return nil
	}
	reported := map[string]int{}
	for _, n := range v.Nodes() {
		for _, ip := range n.GetDescription().GetNetwork().GetIps() {
			reported[ip]++
		}
	}
	for _, n := range v.Nodes() {
		for _, ip := range n.UnconfirmedIPs() {
			if reported[ip] == 1 && len(notes) < findingsMax {
				notes = append(notes, &api.NodeFinding{NodeId: n.Id, Hostname: n.Hostname, Finding: &api.NetworkFinding{Class: "address", Text: fmt.Sprintf("tasks can call its programs at %s, an address that only the node itself reports", ip),
					Hint: fmt.Sprintf("if this is right, refuse the address to tasks: `wardenctl node update --address-add %s %s`",
						ip, shellword.Quote(n.Hostname))}})
			}
		}
	}
	return notes
}
