package storetest

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"

	"warden/api"
	"warden/store"
)

// checkNetworks checks the invariants of addresses, networks and ports, above all that none is
// assigned twice.
func checkNetworks(t interface {
	Fatalf(format string, args ...any)
}, v *store.View) {
	var blocks []netip.Prefix
	in := func(text string, owned []*api.AddressBlock) bool {
		at, err := netip.ParseAddr(text)
		return err == nil && slices.ContainsFunc(owned, func(b *api.AddressBlock) bool { return netip.MustParsePrefix(b.Prefix).Contains(at) })
	}
	for _, b := range v.AddressBlocks() { // sorted by address, so only neighbours can overlap
		p, err := netip.ParsePrefix(b.Prefix)
		if err != nil || (v.Node(b.NodeId) == nil) == (v.Network(b.NetworkId) == nil) {
			t.Fatalf("block %v is invalid or does not have exactly one owner", b)
		}
		if len(blocks) > 0 && blocks[len(blocks)-1].Overlaps(p) {
			t.Fatalf("blocks %s and %s overlap", blocks[len(blocks)-1], p)
		}
		blocks = append(blocks, p)
	}
	holders := map[string]string{}
	hold := func(what, who string) {
		if other := holders[what]; other != "" {
			t.Fatalf("%s and %s both have %s", other, who, what)
		}
		holders[what] = who
	}
	for _, n := range v.Nodes() {
		if n.Network == nil {
			continue
		}
		if !in(n.Network.Address, v.BlocksByNode(n.Id)) {
			t.Fatalf("node %s has address %s, which is in none of its blocks", n.Id, n.Network.Address)
		}
		hold(n.Network.Address, "node "+n.Id)
		hold(fmt.Sprint("number ", n.Network.Number), "node "+n.Id)
		for _, k := range n.Network.Keys {
			// a node may report its own key twice
			if key := fmt.Sprintf("key %x", k.PublicKey); holders[key] != "node "+n.Id {
				hold(key, "node "+n.Id)
			}
			if hash := sha256.Sum256(k.PublicKey); v.TombstoneByKey(hash[:]) != nil {
				t.Fatalf("node %s has a tunnel key of a removed node", n.Id)
			}
		}
	}
	for _, task := range v.Tasks() {
		if !task.Holds() || v.Node(task.NodeId) == nil {
			continue
		}
		if task.Spec.OwnNetwork() != (task.Address != "") {
			t.Fatalf("task %s has address %q and network %v", task.Id, task.Address, task.Spec.Network)
		}
		if task.Address == "" {
			continue
		}
		hold(task.Address, "task "+task.Id)
		if !in(task.Address, v.BlocksByNode(task.NodeId)) {
			t.Fatalf("task %s has address %s, which is in no block of its node", task.Id, task.Address)
		}
		for _, a := range task.Spec.Network.Networks {
			if needsRecords(v, task) && v.Network(a.NetworkId) == nil {
				t.Fatalf("task %s is in network %s, which is gone", task.Id, a.NetworkName)
			}
		}
	}
	for _, n := range v.Networks() {
		if len(v.BlocksByNetwork(n.Id)) == 0 {
			t.Fatalf("network %s has no addresses", n.Name)
		}
		for _, zone := range n.Zones {
			if v.Zone(zone) == nil {
				t.Fatalf("network %s is open to zone %q, which does not exist", n.Name, zone)
			}
		}
	}
	for _, s := range v.Services() {
		networks := s.Spec.Task.GetNetwork().GetNetworks()
		for _, a := range networks {
			if n := v.Network(a.NetworkId); n == nil || !slices.Contains(n.Zones, s.Spec.Task.Zone) {
				t.Fatalf("service %s is in network %s, which does not exist or is not open to its zone", s.Id, a.NetworkName)
			}
		}
		if want := len(networks); s.Spec.EndpointMode != api.EndpointMode_ENDPOINT_MODE_DNSRR && len(s.VirtualIps) != want {
			t.Fatalf("service %s has %d virtual IPs, want %d", s.Id, len(s.VirtualIps), want)
		}
		for _, ip := range s.VirtualIps {
			hold(ip.Address, "service "+s.Id)
			if !in(ip.Address, v.BlocksByNetwork(ip.NetworkId)) {
				t.Fatalf("service %s has virtual IP %s, which is in no block of its network", s.Id, ip.Address)
			}
		}
		if len(s.Ports) != len(s.Spec.Ports) {
			t.Fatalf("service %s publishes %v, and asks for %v", s.Id, s.Ports, s.Spec.Ports)
		}
		for _, p := range s.Ports {
			for i, zone := range append([]string{s.Spec.Task.Zone}, p.Zones...) {
				if i > 0 && zone == s.Spec.Task.Zone { // the port lists the service's own zone
					continue
				}
				if at := fmt.Sprintf("port %d/%s in zone %s", p.Published, p.Protocol.Word(), zone); p.Mode == api.PublishMode_PUBLISH_INGRESS {
					hold(at, "service "+s.Id)
				}
			}
		}
	}
}
