// Package tunnel encrypts the traffic between nodes with WireGuard. It uses the kernel's WireGuard,
// or runs wireguard-go in a confined process if the kernel has none. It creates the node's keys,
// and exchanges packets only with the peers that a network.State lists.
//
//	t, err := tunnel.New(tunnel.Config{Dir: dir}) // finds the devices of an earlier process
//	t.Conflict()                                  // finds a UDP port that another program uses
//	t.Keys()                                      // for the node's report
//	t.Apply(state, delta)                         // after State.Take
//	t.Open()                                      // creates the devices, once traffic needs them
//	t.Way(nodeID)                                 // the device to a node, for routes
//	t.Revive()                                    // when Config.Died was called
//	t.Mend()                                      // every few seconds
//
// Each key rotation of the cluster begins a new epoch with new keys. During a rotation, a node has
// two devices. It moves its traffic for a peer to the new device after both nodes have exchanged
// packets over it. So no packet is lost, even if a firewall closes the second UDP port. A change of
// the cluster's UDP ports is such a rotation: each new device takes one of the new ports.
//
// Package rules sets the addresses and routes of the devices. Keys returns a new key only after
// Config.Prepare has given the key's device its address, so that no peer sends to a device that
// would drop its packets.
//
// Invariants: a private key exists only in memory and never leaves the host. As soon as Apply
// returns, no packet goes to or comes from a node that the state does not list.
package tunnel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"warden"
	"warden/api"
	"warden/network"
)

// Config holds the settings of Tunnels.
type Config struct {
	Dir    string // private folder, for the sockets of wireguard-go
	Logger *slog.Logger
	// Died is called when a wireguard-go process has exited. It must not block or call a method of
	// Tunnels.
	Died func()

	// Prepare makes a device that was just created ready to receive packets. It must not call a
	// method of Tunnels. After an error, Mend calls it again. It may be nil.
	Prepare func(device string) error
}

const (
	// keptPeers is the largest number of peers for which a node keeps all tunnels open with
	// keepalives. With more peers, tunnels open on demand.
	keptPeers = 256
	// silence is the time after which both ends of a tunnel send keepalives, instead of only one.
	// Either end may be behind a firewall that admits only replies.
	silence = 10 * time.Second
	// wakeTime is how long a restarted engine sends keepalives to a peer, so that the peer replaces
	// its session with the dead engine.
	wakeTime = 5 * time.Second
	// fresh is the age after which a session carries no traffic (WireGuard's Reject-After-Time).
	fresh = 180 * time.Second
	// oldTime is the longest time for which an old key is kept for peers that have no new key.
	oldTime = 10 * time.Minute
	// checkTime is the timeout of Check. It allows for WireGuard's retry after 5 s.
	checkTime  = 6 * time.Second
	checkPause = 100 * time.Millisecond
)

// quietTime is how long an old device is kept after its last packet arrived and its last peer left.
// Tests shorten it.
var quietTime = 30 * time.Second

// Tunnels manages the tunnels from this node to all its peers. It is safe for concurrent use.
type Tunnels struct {
	cfg     Config
	factory factory

	mu      sync.Mutex // guards the fields below
	devices []*device  // one or two, the older first
	open    bool       // the devices should exist on the host
	number  uint32     // this node's number
	zone    string
	epoch   uint64 // the cluster's key epoch
	path    dataPath
	self    *api.NetworkPeer // this node, as the others see it
	pools   []string         // the prefixes of task addresses
	mtu     int
	peers   map[string]*peer
	settled bool      // no timer or rotation is pending, so Mend can skip the peers
	looked  time.Time // when the handshake times were last read

	preshared wgtypes.Key // the key that every peer must have; zero unless Require was called
}

// peer is another node.
type peer struct {
	*api.NetworkPeer
	way   *device   // the device for this peer's traffic; nil if the nodes share no key epoch
	since time.Time // when the peer first appeared in the state
	wake  time.Time // until this time, send keepalives even if the peer should initiate
}

// New returns the tunnels of this process's network namespace. It adopts the devices of an earlier
// process. It changes nothing on the host, except that it kills a tunnel's process that hangs.
func New(cfg Config) (*Tunnels, error) {
	t := &Tunnels{cfg: cfg, peers: map[string]*peer{}, mtu: UsualMTU, path: dataPath{DataPath: warden.TunnelPort}}
	t.factory = factory{dir: cfg.Dir, logger: cfg.Logger, died: cfg.Died, addLink: netlink.LinkAdd}
	for slot := range devices {
		d, err := t.factory.find(slot)
		if err != nil {
			return nil, err
		}
		if d != nil {
			t.devices, t.open = append(t.devices, d), true
		}
	}
	if len(t.devices) == 0 {
		d, err := newDevice(0, 0, warden.TunnelPort)
		if err != nil {
			return nil, err
		}
		t.devices = []*device{d}
	}
	slices.SortFunc(t.devices, byEpoch)
	t.epoch = t.newest().epoch
	// Keep the device's current MTU until the peers are known.
	if link, err := netlink.LinkByName(t.newest().name()); err == nil {
		t.mtu = min(link.Attrs().MTU, mtuMax)
	}
	return t, nil
}

func (t *Tunnels) newest() *device { return t.devices[len(t.devices)-1] }

// Keys returns the public keys that other nodes may use, the older one first.
func (t *Tunnels) Keys() []*api.TunnelKey {
	t.mu.Lock()
	defer t.mu.Unlock()
	keys := make([]*api.TunnelKey, 0, len(t.devices))
	for _, d := range t.devices {
		if !t.isAnnounced(d) {
			continue
		}
		public := d.key.PublicKey()
		keys = append(keys, &api.TunnelKey{Epoch: d.epoch, PublicKey: public[:], Port: d.port})
	}
	return keys
}

// isAnnounced reports whether other nodes may learn the key of a device. A node's only key needs no
// device: the node gets its address with that key, and creates the device when there is traffic.
func (t *Tunnels) isAnnounced(d *device) bool {
	return d.wasReady || len(t.devices) == 1 && !d.isBlocked
}

// Kind returns the WireGuard implementation in use: "kernel" or "userspace". It returns "" before
// Open.
func (t *Tunnels) Kind() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch t.newest().engine.(type) {
	case *kernel:
		return "kernel"
	case *userspace:
		return "userspace"
	}
	return ""
}

// Free returns the reason why a tunnel process of this node has no memory cgroup of its own. It
// returns nil if all processes have one, or if there are no processes.
func (t *Tunnels) Free() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, d := range t.devices {
		if u, ok := d.engine.(*userspace); ok && u.isBounded() && u.free != nil {
			return u.free
		}
	}
	return nil
}

// Unconfined returns an error if New has adopted a process that is not fully confined, and Mend has
// not replaced it yet.
func (t *Tunnels) Unconfined() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, d := range t.devices {
		if u, ok := d.engine.(*userspace); ok && u.unconfined != nil {
			return u.unconfined
		}
	}
	return nil
}

// Notes returns warnings about problems that do not stop the tunnels.
func (t *Tunnels) Notes() []*api.NetworkFinding {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.portNotes()
}

// IsOpen reports whether the node has devices, including devices that disappeared and must be
// recreated.
func (t *Tunnels) IsOpen() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.open
}

// Way returns the name of the device that leads to a node, or "".
func (t *Tunnels) Way(nodeID string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.peers[nodeID]; p != nil && p.way != nil {
		return p.way.name()
	}
	return ""
}

// Open creates the devices that do not exist yet. Tasks need only the older device, so Open leaves
// a failure of the newer one to Mend.
func (t *Tunnels) Open() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.open {
		t.mtu = t.measure()
	}
	t.open = true
	err := t.repair()
	if t.devices[0].isPrepared && !t.newest().wasReady {
		return nil
	}
	return err
}

// Revive recreates the devices that have disappeared, and restarts the processes that have exited.
func (t *Tunnels) Revive() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.repair()
}

// repair creates the missing devices and restarts dead engines. It is a no-op before Open.
func (t *Tunnels) repair() error {
	if !t.open {
		return nil
	}
	var failed error
	for _, d := range t.devices {
		if d.engine != nil {
			if !d.engine.isDead() && t.factory.isThere(d) {
				failed = errors.Join(failed, t.prepare(d))
				continue
			}
			if u, ok := d.engine.(*userspace); ok {
				if end := u.stop(); end != nil {
					t.cfg.Logger.Warn("the process of a tunnel has ended", "device", d.name(), "error", end)
				}
			}
			d.engine.close()
			d.engine = nil
			t.cfg.Logger.Warn("a tunnel device disappeared; creating it again", "device", d.name())
			for key := range d.has { // use d.has, because t.peers is empty until the state arrives
				if len(d.has) <= keptPeers || time.Since(d.shook[key]) < fresh {
					d.stale[key] = true
				}
			}
		}
		t.settled = false
		err := t.factory.make(d, t.mtu)
		if err == nil {
			err = errors.Join(t.prepare(d), t.set(d, nil, nil))
		}
		failed = errors.Join(failed, err)
	}
	return failed
}

// prepare calls Config.Prepare once for each engine of a device.
func (t *Tunnels) prepare(d *device) error {
	if d.isPrepared {
		return nil
	}
	if t.cfg.Prepare != nil {
		if err := t.cfg.Prepare(d.name()); err != nil {
			return err
		}
	}
	d.isPrepared, d.wasReady = true, true
	return nil
}

// Apply updates the peers that d lists from s. It returns the IDs of the nodes that are not in d
// but whose device (see Way) changed. After an error, Mend retries.
func (t *Tunnels) Apply(s *network.State, d network.Delta) (moved []string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	own := s.Settings
	isFirst := own.GetNumber() != t.number || own.GetZone() != t.zone
	if !isFirst && !d.Settings && len(d.Peers) == 0 {
		return nil, nil
	}
	all := s.Peers().Peers
	changed := map[string]bool{}
	for _, e := range d.Peers {
		changed[e.ID] = true
	}
	if isFirst {
		t.number, t.zone = own.GetNumber(), own.GetZone()
		for id := range t.peers {
			changed[id] = true
		}
		for id := range all {
			changed[id] = true
		}
	}
	gone := map[wgtypes.Key]link{}
	if isFirst {
		// Remove the peers that an earlier process configured, unless the state still lists them.
		for _, d := range t.devices {
			for key := range d.has {
				gone[key] = link{}
			}
		}
	}
	for id := range changed {
		in, old := all[id], t.peers[id]
		if old != nil {
			for _, d := range t.devices {
				gone[keyOf(old, d.epoch)] = link{}
			}
		}
		if in != nil && in.GetNumber() == t.number {
			t.self = in
		}
		if in == nil || in.GetNumber() == t.number {
			delete(t.peers, id)
		} else if old != nil {
			old.NetworkPeer = in
		} else {
			t.peers[id] = &peer{NetworkPeer: in, since: time.Now()}
		}
	}
	if own != nil {
		t.epoch, t.pools = own.GetEpoch(), own.GetPools()
		t.setPath(api.DataPathOf(own.GetDataPathPort()))
	}
	err = t.turn()
	for id := range changed {
		if p := t.peers[id]; p != nil {
			p.way = t.choose(p)
		}
	}
	t.settled = false
	for _, d := range t.devices {
		err = errors.Join(err, t.set(d, gone, changed))
	}
	return t.move(changed), err
}

// turn creates a second key if a rotation requires one. If no peer can have used the current key,
// turn assigns that key to the cluster's epoch instead.
func (t *Tunnels) turn() error {
	d := t.newest()
	if len(t.devices) == 2 { // the older device must be retired first
		return nil
	}
	if d.engine == nil && (!t.open || d.isBlocked) {
		d.epoch = t.epoch
		return nil
	}
	if d.epoch > t.epoch {
		return t.setBack(d)
	}
	epoch := t.lacks()
	if epoch == d.epoch {
		return nil
	}
	next, err := newDevice(1-d.slot, epoch, t.portFor(1-d.slot))
	if err != nil {
		return err
	}
	t.cfg.Logger.Info("created a new tunnel key", "epoch", epoch, "device", next.name(), "port", next.port)
	t.devices = append(t.devices, next)
	slices.SortFunc(t.devices, byEpoch)
	return t.repair()
}

// setBack assigns the device's key to the cluster's epoch, after a recovery or a restored backup
// has lowered the epoch. Otherwise the node would share no epoch with nodes that start later. Each
// peer becomes reachable again once it has done the same.
func (t *Tunnels) setBack(d *device) error {
	t.cfg.Logger.Warn("the cluster has lost a rotation of the tunnel keys", "epoch", t.epoch, "key_epoch", d.epoch)
	d.epoch = t.epoch
	gone := map[wgtypes.Key]link{}
	for key := range d.has {
		gone[key] = link{}
	}
	return errors.Join(t.set(d, gone, nil), d.mark())
}

func byEpoch(a, b *device) int { return cmp.Compare(a.epoch, b.epoch) }

// lacks returns the epoch for which a node with one key should create a second key. It returns the
// epoch of the existing key if no second key is needed.
//
// Two nodes can communicate only if they have keys of the same epoch, and each node has at most two
// keys. When the cluster's epoch rises several times in a row, all nodes must therefore pass
// through the same epochs, whichever epoch they heard of first. So lacks picks the epoch that most
// peers have. A node that has just joined may be ahead of peers that are still rotating, and
// creates a key of their older epoch.
func (t *Tunnels) lacks() uint64 {
	own := t.newest()
	if own.epoch >= t.epoch && time.Since(own.made) > oldTime {
		return own.epoch
	}
	least, next := own.epoch+1, own.epoch+1
	if own.epoch >= t.epoch {
		least, next = 0, own.epoch
	}
	votes := map[uint64]int{}
	for _, p := range t.peers {
		keys := p.GetKeys() // the older one first
		if len(keys) == 0 {
			continue
		}
		newest := keys[len(keys)-1].GetEpoch()
		switch {
		case own.epoch >= t.epoch:
			// Skip a peer with a single key, because it creates a matching key itself.
			if len(keys) > 1 && newest < own.epoch {
				votes[newest]++
			}
		case keyOf(p, own.epoch) == wgtypes.Key{}:
			votes[keys[0].GetEpoch()]++
		default:
			votes[max(newest, own.epoch+1)]++
		}
	}
	for epoch, n := range votes {
		if epoch >= least && epoch <= t.epoch && (n > votes[next] || n == votes[next] && epoch > next) {
			next = epoch
		}
	}
	return next
}

// choose returns the device to use for a peer. It prefers the newest device that has a recent
// handshake with the peer or is already in use. Otherwise it returns the oldest device for whose
// epoch the peer has a key, or nil.
func (t *Tunnels) choose(p *peer) *device {
	var common *device
	for _, d := range t.devices {
		key := keyOf(p, d.epoch)
		if key == (wgtypes.Key{}) || !t.isAnnounced(d) {
			continue
		}
		if common == nil || d == p.way || time.Since(d.shook[key]) < fresh {
			common = d
		}
	}
	return common
}

// move switches every peer to its best device. It returns the IDs of the peers that switched,
// except those in known.
func (t *Tunnels) move(known map[string]bool) (moved []string) {
	for id, p := range t.peers {
		if way := t.choose(p); way != p.way {
			p.way = way
			if !known[id] {
				moved = append(moved, id)
			}
		}
	}
	return moved
}

// keyOf returns the peer's public key for an epoch, or the zero value if it has none.
func keyOf(p *peer, epoch uint64) (key wgtypes.Key) {
	for _, k := range p.GetKeys() {
		if k.GetEpoch() == epoch && len(k.GetPublicKey()) == len(key) {
			copy(key[:], k.GetPublicKey())
		}
	}
	return key
}

// set configures the peers in changed on a device, or all peers if changed is nil. It removes the
// keys in gone from the device, unless one of these peers still has the key.
func (t *Tunnels) set(d *device, gone map[wgtypes.Key]link, changed map[string]bool) error {
	if d.engine == nil {
		return nil
	}
	if d.preshared != t.preshared {
		if err := d.require(t.preshared); err != nil {
			return err
		}
		changed = nil
	}
	want := map[wgtypes.Key]link{}
	for key := range gone {
		if _, ok := d.has[key]; ok {
			want[key] = link{}
		}
	}
	calls := 0
	add := func(p *peer) {
		if key := keyOf(p, d.epoch); key != (wgtypes.Key{}) {
			if d.stale[key] {
				p.wake = time.Now().Add(wakeTime)
			}
			want[key] = t.link(d, p, &calls)
		}
	}
	for id := range changed {
		if p := t.peers[id]; p != nil {
			add(p)
		}
	}
	for _, p := range t.peers {
		if changed != nil {
			break
		}
		add(p)
	}
	return d.set(want)
}

// link returns the desired configuration of a peer on a device. On a node with more than keptPeers
// peers, *calls counts the peers that need keepalives for a rotation, so that their number stays
// limited.
func (t *Tunnels) link(d *device, p *peer, calls *int) link {
	l := link{blocks: strings.Join(p.GetBlocks(), " "), endpoint: t.endpoint(d, p)}
	// If both ends start a handshake at the same moment, both fail and retry after 5 s. So only the
	// node with the higher number initiates.
	begins := t.number > p.GetNumber()
	now := time.Now()
	switch isNew := d == t.newest(); {
	case now.Before(p.wake):
		l.keepalive = true
	case !isNew && p.way != d: // the peer has left this old device and needs no keepalive
	case len(t.peers) <= keptPeers:
		l.keepalive = begins || now.Sub(d.since(p)) > silence
	case isNew && p.way != d && begins:
		// The peer cannot move to the new device without a handshake, which keepalives trigger.
		*calls++
		l.keepalive = *calls <= keptPeers
	}
	return l
}

func portOf(p *peer, epoch uint64) uint16 {
	for _, k := range p.GetKeys() {
		if k.GetEpoch() == epoch {
			return uint16(k.GetPort())
		}
	}
	return 0
}

// Mend repairs devices and peers, follows the MTU of the host, tries other addresses of peers that
// do not answer, and continues a rotation of the keys. It returns the nodes whose device (see Way)
// changed.
func (t *Tunnels) Mend() (moved []string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	err = t.followMTU()
	t.checkProcesses()
	err = errors.Join(t.repair(), err)
	if t.settled && time.Since(t.looked) < time.Minute {
		return nil, err
	}
	t.looked = time.Now()
	for _, d := range t.devices {
		err = errors.Join(err, d.look())
	}
	// These steps run before move, because the routes follow a move only after Mend has returned.
	// Until then the old device must still exist.
	err = errors.Join(err, t.retire(), t.abandon(), t.turn())
	moved = t.move(nil)
	mayRedial := t.redial()
	for _, d := range t.devices {
		err = errors.Join(err, t.set(d, nil, nil))
	}
	t.settled = err == nil && len(t.devices) == 1 && !mayRedial && !t.isWaiting()
	return moved, err
}

// checkProcesses stops each process that hangs, and each adopted one that is not confined, such as
// one of release 0.4. The latter runs until the peers are known, because its successor needs them.
func (t *Tunnels) checkProcesses() {
	for _, d := range t.devices {
		switch u, ok := d.engine.(*userspace); {
		case !ok || u.isDead():
		case u.unconfined == nil:
			u.probe(t.mtu)
		case t.number != 0:
			_ = d.look() // finds the peers with a session, which the successor must call
			u.replace(u.unconfined)
		}
	}
}

// isWaiting reports whether a pending timer will change the keepalive setting of any peer.
func (t *Tunnels) isWaiting() bool {
	now := time.Now()
	for _, p := range t.peers {
		if now.Before(p.wake) || len(t.peers) <= keptPeers && now.Sub(t.newest().since(p)) <= silence+wakeTime {
			return true
		}
	}
	return false
}

// retire removes the older device once it is unused, or after oldTime.
func (t *Tunnels) retire() error {
	if len(t.devices) < 2 {
		return nil
	}
	old, next := t.devices[0], t.devices[1]
	if time.Since(next.made) < oldTime || t.needsOldPort() {
		for _, p := range t.peers {
			if p.way == old {
				old.quiet = time.Now()
				return nil
			}
		}
		if !next.wasReady || time.Since(old.quiet) < quietTime || time.Since(next.made) < quietTime {
			return nil
		}
	}
	if err := t.factory.remove(old); err != nil {
		return err
	}
	t.cfg.Logger.Info("removed the old tunnel key", "epoch", old.epoch, "device", old.name())
	t.devices = t.devices[1:]
	if next.opened.IsZero() && t.path.Has(old.port) { // another program has the second port
		next.port = old.port
		return t.repair()
	}
	return nil
}

// Check diagnoses the tunnel to a node, and returns nil if the tunnel works. It forces a new
// handshake, so call it only for a node that does not answer.
func (t *Tunnels) Check(ctx context.Context, nodeID string) *api.NetworkFinding {
	finding, began := t.begin(nodeID), time.Now()
	if finding != nil {
		finding.PeerId = nodeID
	}
	for (finding.GetClass() == api.FindingSilent || finding.GetClass() == noRoute) && time.Since(began) < checkTime && ctx.Err() == nil {
		warden.Sleep(ctx, checkPause)
		if t.speaks(nodeID) {
			return nil
		}
	}
	if finding.GetClass() == api.FindingSilent && t.hears(nodeID) {
		finding.Class = api.FindingOneWay
		finding.Text = fmt.Sprintf("UDP packets arrive from node %s, but packets to it are lost", nodeID)
		finding.Hint = fmt.Sprintf("open UDP ports %s in the firewall of that node, and in the firewalls between the two", t.ports())
	}
	return finding
}

// noRoute is the class of the finding that this node has no route to a peer. Check drops the
// finding if the peer answers anyway, because the peer may know a working address of this node.
const noRoute = "no-route"

// begin discards the session with a node and starts a new handshake. It returns the finding that
// applies if the node does not answer.
func (t *Tunnels) begin(nodeID string) *api.NetworkFinding {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.peers[nodeID]
	if p == nil || p.way == nil || p.way.engine == nil {
		return t.whySilent(nodeID)
	}
	key, only := keyOf(p, p.way.epoch), map[string]bool{nodeID: true}
	p.wake, t.settled = time.Now().Add(checkTime), false
	err := p.way.set(map[wgtypes.Key]link{key: {}})
	if err == nil {
		delete(p.way.shook, key)
		err = t.set(p.way, nil, only)
	}
	if err != nil {
		return &api.NetworkFinding{Class: "no-tunnel", Text: err.Error()}
	}
	return t.whySilent(nodeID)
}

// whySilent returns the finding for a node that does not answer. The caller holds t.mu.
func (t *Tunnels) whySilent(nodeID string) *api.NetworkFinding {
	p := t.peers[nodeID]
	switch {
	case p == nil:
		return &api.NetworkFinding{Class: "no-peer", Text: "this node has no tunnel to node " + nodeID,
			Hint: "nodes of two zones get a tunnel only if a network or a published port connects the zones"}
	case p.way == nil:
		return &api.NetworkFinding{Class: "no-key", Text: "the tunnel to node " + nodeID + " is waiting for new keys",
			Hint: "this ends when both nodes have a session with a manager"}
	case p.way.engine == nil:
		return &api.NetworkFinding{Class: "no-tunnel", Text: "the tunnel device of this node is missing"}
	}
	to := p.way.has[keyOf(p, p.way.epoch)].endpoint
	if _, err := netlink.RouteGet(to.Addr().AsSlice()); to.IsValid() && errors.Is(err, unix.ENETUNREACH) {
		return &api.NetworkFinding{Class: noRoute, Text: fmt.Sprintf("this node has no route to node %s at %s, so their tasks cannot reach each other", nodeID, to.Addr()),
			Hint: "give both nodes addresses of the same family, IPv4 or IPv6, or add the route"}
	}
	return &api.NetworkFinding{Class: api.FindingSilent, Text: fmt.Sprintf("node %s does not answer at %s (UDP)", nodeID, list(t.endpoints(p.way, p))),
		Hint: fmt.Sprintf("if the node is up, open UDP ports %s in the firewalls of both nodes and between them", t.path)}
}

// speaks reports whether a handshake with the node has succeeded since begin was called.
func (t *Tunnels) speaks(nodeID string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.peers[nodeID]
	return p != nil && p.way != nil && p.way.look() == nil && !p.way.shook[keyOf(p, p.way.epoch)].IsZero()
}

// hears reports whether any packet has arrived from the node since begin was called, even without a
// completed handshake.
func (t *Tunnels) hears(nodeID string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.peers[nodeID]
	if p == nil || p.way == nil || p.way.engine == nil {
		return false
	}
	state, err := p.way.engine.read()
	return err == nil && slices.ContainsFunc(state.Peers, func(o wgtypes.Peer) bool {
		return o.PublicKey == keyOf(p, p.way.epoch) && o.ReceiveBytes > 0
	})
}

// Remove removes the devices and their keys, and creates new keys.
func (t *Tunnels) Remove() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	var failed error
	for _, d := range t.devices {
		failed = errors.Join(failed, t.factory.remove(d))
	}
	if failed = errors.Join(failed, Forget(t.cfg.Dir)); failed != nil {
		return fmt.Errorf("removing the tunnels: %w", failed)
	}
	d, err := newDevice(0, t.epoch, t.path.Ports()[0])
	t.devices, t.open = []*device{d}, false
	return err
}

// Close releases the resources of t in this process. The tunnels keep working.
func (t *Tunnels) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, d := range t.devices {
		if d.engine != nil {
			d.engine.close()
		}
	}
}
