package plane

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"warden/api"
	"warden/internal/shellword"
	"warden/network"
	"warden/network/tunnel"
)

// These are the limits of one network check.
const (
	peersAsked = 64 // how many randomly chosen peers are tested
	// echoTries is the number of pings per test. The first may wait for the tunnel's handshake.
	echoTries = 4
	// echoLonger is the number of extra pings by the node that waits for its peer's handshake.
	echoLonger = 3
	echoTime   = 300 * time.Millisecond // timeout of one ping
	smallest   = 576                    // bytes; every link carries packets of this size
)

// check diagnoses the node's network and returns the problems. If task and address are given, it
// tests the path from that local task to the address. With only an address, it looks up the route.
func (rc *reconciler) check(ctx context.Context, task, address string) []*api.NetworkFinding {
	if to, err := netip.ParseAddr(address); err == nil && task == "" {
		return routeFindings(to)
	}
	rc.mu.Lock()
	found, isOpen, a := rc.ports.findings(), rc.isOpen, rc.attached[task]
	var others []string
	if isOpen && address == "" {
		others = needed(rc.believed())
	} else if ip, err := netip.ParseAddr(address); isOpen && err == nil {
		if id := blocksOf(rc.believed()).node(ip); id != "" {
			others = []string{id}
		}
	}
	rc.mu.Unlock()
	found = append(found, rc.hostFaults(rc.crowdedOf)...)
	if task != "" && a == nil {
		return append(found, &api.NetworkFinding{Class: "not-connected", Text: "task " + task + " is not connected to the network"})
	}
	// If another program diverts the traffic, all further tests would fail and wrongly blame
	// firewalls.
	if !isOpen || slices.ContainsFunc(found, isDiverted) {
		return found
	}
	closed := rc.reach(ctx, others)
	if len(closed) > 0 || a == nil || address == "" {
		return append(found, closed...)
	}
	if !echo(ctx, a.netns(), address, 0, echoTries) {
		found = append(found, &api.NetworkFinding{Class: "dropped", Text: fmt.Sprintf("packets from task %s do not reach %s, but the two nodes reach each other", task, address),
			Hint: firewalls})
	}
	return found
}

// notes returns warnings about the node's network that do not keep it from working.
func (rc *reconciler) notes() []*api.NetworkFinding {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if rc.made == nil {
		return nil
	}
	return slices.Concat(rc.made.tunnel.Notes(), rc.ports.notes(), rc.resolverNotes(), rc.pathNotes(), rc.unprotected())
}

// resolverNotes says so if the zone's egress list keeps all queries from the node's resolvers. The
// caller holds rc.mu, and rc.made is not nil.
func (rc *reconciler) resolverNotes() []*api.NetworkFinding {
	barred := rc.made.names.BarredResolvers()
	if len(barred) == 0 {
		return nil
	}
	zone, entry := rc.believed().Settings.GetZone(), netip.AddrPortFrom(barred[0].Addr().WithZone("").Unmap(), barred[0].Port())
	return []*api.NetworkFinding{{Class: "egress",
		Text: fmt.Sprintf("tasks cannot resolve outside names, because the egress list of zone %s lacks the node's resolver %s", zone, barred[0]),
		Hint: fmt.Sprintf("if they need such names, open the resolver to every service of the zone: "+
			"`wardenctl zone update --egress-add %s %s`", shellword.Quote(entry.String()), zone)}}
}

const firewalls = "check the firewalls of both nodes: they must accept packets from and to the devices wd*"

// reach tests the tunnels to up to peersAsked of the nodes concurrently, and returns the problems.
func (rc *reconciler) reach(ctx context.Context, nodes []string) []*api.NetworkFinding {
	rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	return testAll(nodes[:min(len(nodes), peersAsked)], func(id string) *api.NetworkFinding { return rc.way(ctx, id) })
}

// testAll tests the nodes concurrently, and returns the findings in the order of the nodes.
func testAll(nodes []string, test func(id string) *api.NetworkFinding) []*api.NetworkFinding {
	found := make([]*api.NetworkFinding, len(nodes))
	var all sync.WaitGroup
	for i, id := range nodes {
		all.Go(func() { found[i] = test(id) }) // ends after a few timeouts
	}
	all.Wait()
	return slices.DeleteFunc(found, isNil)
}

// way tests the tunnel to another node. It returns nil if the tunnel works.
func (rc *reconciler) way(ctx context.Context, id string) *api.NetworkFinding {
	rc.mu.Lock()
	peer, own := rc.believed().Peers().Peers[id], rc.believed().Settings.GetNumber()
	rc.mu.Unlock()
	gateway, tries := peer.GetAddress(), echoTries
	// Both nodes may be running a check, and simultaneous handshakes both fail. So the node with
	// the lower number pings longer before it starts a handshake.
	if own < peer.GetNumber() {
		tries += echoLonger
	}
	if !echo(ctx, "", gateway, 0, tries) {
		if f := rc.made.tunnel.Check(ctx, id); f != nil {
			if rule := rc.made.rules.PolicyFor(peer.GetIps()); rule != "" && f.GetClass() == api.FindingSilent {
				f.Hint += ". Also check this host's " + rule
			}
			return f
		}
		if !echo(ctx, "", gateway, 0, echoTries) {
			return dropped(id)
		}
	}
	device, err := net.InterfaceByName(rc.made.tunnel.Way(id))
	if err != nil || ctx.Err() != nil {
		return nil
	}
	mtu := min(device.MTU, max(tunnel.UsualMTU, rc.made.rules.PathMTU(id)))
	if echo(ctx, "", gateway, mtu, echoTries) {
		return nil
	}
	fits := largestEcho(ctx, gateway, smallest, mtu)
	const around = 20 + 8 + 32 // header bytes of IPv4, UDP and WireGuard
	return &api.NetworkFinding{Class: api.FindingLarge, PeerId: id,
		Text: fmt.Sprintf("large packets are lost on the way to node %s or back: "+
			"packets of about %d bytes get through, but the nodes send up to %d", id, fits+around, mtu+around),
		Hint: sameMTU}
}

const sameMTU = "compare the MTU of both hosts (`ip link`) and of the network between them. All must have the same one"

func dropped(peer string) *api.NetworkFinding {
	return &api.NetworkFinding{Class: api.FindingDropped, PeerId: peer, Hint: firewalls,
		Text: fmt.Sprintf("the tunnel to node %s is up, but packets do not get through", peer)}
}

// needed returns the IDs of the nodes with which this node exchanges packets. These are the nodes
// whose tasks the local tasks may call, or all peers if any port is published.
func needed(s *network.State) []string {
	for id, scope := range s.Scopes {
		if strings.HasPrefix(id, network.PortsScope("")) && len(scope.Services) > 0 {
			return slices.Compact(slices.Sorted(maps.Values(blocksOf(s).nodes)))
		}
	}
	return nodesWith(s, func(*api.TaskEndpoint) bool { return true })
}

// nodesWith returns the sorted IDs of the other nodes that have a matching task which this node may
// call.
func nodesWith(s *network.State, matches func(*api.TaskEndpoint) bool) []string {
	blocks, nodes := blocksOf(s), map[string]bool{}
	for _, scope := range s.Scopes {
		for _, t := range scope.Tasks {
			if ip, err := netip.ParseAddr(t.GetAddress()); err == nil && matches(t) {
				nodes[blocks.node(ip)] = true
			}
		}
	}
	delete(nodes, "")
	return slices.Sorted(maps.Keys(nodes))
}

// blocks maps the address blocks of nodes to node IDs.
type blocks struct {
	nodes map[netip.Prefix]string
	bits  []int // the distinct prefix lengths in nodes
}

// blocksOf returns the address blocks of all nodes except this one.
func blocksOf(s *network.State) blocks {
	all := blocks{nodes: map[netip.Prefix]string{}}
	for id, p := range s.Peers().Peers {
		for _, text := range p.GetBlocks() {
			b, err := netip.ParsePrefix(text)
			if err != nil || p.GetNumber() == s.Settings.GetNumber() {
				continue
			}
			all.nodes[b.Masked()] = id
			if !slices.Contains(all.bits, b.Bits()) {
				all.bits = append(all.bits, b.Bits())
			}
		}
	}
	return all
}

func (b blocks) node(ip netip.Addr) string {
	for _, bits := range b.bits {
		if p, err := ip.Prefix(bits); err == nil && b.nodes[p] != "" {
			return b.nodes[p]
		}
	}
	return ""
}
