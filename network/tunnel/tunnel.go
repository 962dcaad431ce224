// Package tunnel encrypts the traffic between nodes with WireGuard. It uses the kernel's WireGuard, or runs wireguard-go in a process of its own if
// the kernel has none. It creates the node's keys, and exchanges packets only with the peers that a network.State names.
//
//	t, err := tunnel.New(tunnel.Config{Dir: dir})  // finds what an earlier process has made
//	t.Conflict()                                   // finds a UDP port that another program uses
//	t.Keys()                                       // for the node's report
//	t.Apply(state, delta)                          // after each set that network.State took
//	t.Open()                                       // when there is traffic to carry: creates the devices
//	t.Way(nodeID)                                  // the device to a node, for routes
//	t.Revive()                                     // when Config.Died was called
//	t.Mend()                                       // every few seconds
//
// Each key rotation of the cluster begins a new epoch with new keys. During a rotation, a node has two devices. It moves its traffic for a peer to the
// new device after both nodes have exchanged packets over it. So no packet is lost, even if a firewall closes the second UDP port.
// A change of the cluster's UDP ports is such a rotation: each new device takes one of the new ports.
//
// Package rules sets the addresses and routes of the devices. Keys returns a new key only after
// Config.Prepare has given the key's device its address, so that no peer sends to a device that
// would drop its packets.
//
// What must always hold: a private key exists only in memory and never leaves the host. As soon as Apply returns, no packet goes to or comes from a
// node that the state does not name.
package tunnel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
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

// Config has the settings of Tunnels.
type Config struct {
	Dir    string // private folder, for the sockets of wireguard-go
	Logger *slog.Logger
	Died   func() // called when a process of wireguard-go has ended; it must not block, nor call

	// Prepare makes a device that was just created ready to receive packets. It must not call a
	// method of Tunnels. After an error, Mend calls it again. It may be nil.
	Prepare func(device string) error
}

const (
	keptPeers  = 256               // with so many a node keeps the tunnels open; with more, traffic opens them
	silence    = 10 * time.Second  // after it both ends keep the tunnel open: each may have a firewall that lets in nothing but answers
	wakeTime   = 5 * time.Second   // for a peer to be told to forget a dead process's session
	fresh      = 180 * time.Second // a session that is older carries nothing (WireGuard's Reject-After-Time)
	oldTime    = 10 * time.Minute  // the longest that old keys are kept for peers that have no new ones
	checkTime  = 6 * time.Second   // WireGuard tries again after 5 s
	checkPause = 100 * time.Millisecond
)

// quietTime is how long an old device stays after the last packet came on it and the last peer moved away. Tests wait less.
var quietTime = 30 * time.Second

// Tunnels has the tunnels of a node to all other nodes. Safe for concurrent use.
type Tunnels struct {
	cfg   Config
	maker maker

	mu      sync.Mutex // guards what follows
	devices []*device  // one or two, the older first
	open    bool       // they are to be on the host
	number  uint32     // the node's own
	zone    string
	epoch   uint64 // of the cluster
	path    dataPath
	self    *api.NetworkPeer // this node, as the others see it
	pools   []string         // prefixes of the addresses of tasks
	mtu     int
	peers   map[string]*peer
	settled bool      // nothing changes by itself
	looked  time.Time // when handshakes were read last
}

// peer is another node.
type peer struct {
	*api.NetworkPeer
	way   *device   // that traffic to it takes; nil: none has keys of both
	since time.Time // when the state named it
	wake  time.Time // until then it is called even if it has to begin
}

// New returns the tunnels of this process's network namespace. It changes nothing there.
func New(cfg Config) (*Tunnels, error) {
	t := &Tunnels{cfg: cfg, peers: map[string]*peer{}, mtu: mtuMax, path: dataPath{DataPath: warden.TunnelPort}}
	t.maker = maker{dir: cfg.Dir, logger: cfg.Logger, died: cfg.Died, addLink: netlink.LinkAdd}
	for slot := range devices {
		d, err := t.maker.find(slot)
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
	if link, err := netlink.LinkByName(t.newest().name()); err == nil { // until the peers are known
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

// Kind returns what encrypts: "kernel" or "userspace"; "" before Open.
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

// Free returns why the processes of this node's tunnels have no memory cgroup of their own; nil: they have, or there are none.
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

// IsOpen reports whether the node has devices, including those that disappeared and have to be made again.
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

// Revive creates the devices again that have disappeared, or whose process has ended.
func (t *Tunnels) Revive() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.repair()
}

// repair makes devices that are to be there and are not, or whose process has died.
func (t *Tunnels) repair() error {
	if !t.open {
		return nil
	}
	var failed error
	for _, d := range t.devices {
		if d.engine != nil {
			if !d.engine.isDead() && t.maker.isThere(d) {
				failed = errors.Join(failed, t.prepare(d))
				continue
			}
			d.engine.close()
			d.engine = nil
			t.cfg.Logger.Warn("a tunnel device disappeared; creating it again", "device", d.name())
			for key := range d.has { // t.peers is empty until the state is known
				if len(d.has) <= keptPeers || time.Since(d.shook[key]) < fresh {
					d.stale[key] = true
				}
			}
		}
		t.settled = false
		err := t.maker.make(d, t.mtu)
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

// Apply updates the peers that d names from s. It returns other nodes whose device (see Way) changed. After an error, Mend tries again.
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
		for _, d := range t.devices { // peers that an earlier process had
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

// turn makes a second key if this node lacks one. A key that no peer can have used is taken for the cluster's epoch.
func (t *Tunnels) turn() error {
	d := t.newest()
	if len(t.devices) == 2 { // the older one has to go first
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

// setBack takes a key for the cluster's epoch after a recovery or a restored backup has lowered that. Otherwise the node would share no epoch with
// nodes that start later. Its peers are back when they have done the same.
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

// lacks returns the epoch of the key that a node with one key lacks; that of the key itself: none. Two nodes can speak if both have keys of one epoch, and each
// has two keys at most. So when the cluster's epoch rises several times in a row, all nodes have to go through the same epochs, whatever they heard of first: the next one
// is what most peers have. A node that has just joined is ahead of peers that are on their way, and makes a key for them.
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
			if len(keys) > 1 && newest < own.epoch { // one with a single key makes another itself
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

// choose returns the device for a peer: the newest by which the two have spoken, else the one that it has.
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

// move has all peers take the way that is best, and returns those that changed and are not in known.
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

// keyOf returns the peer's public key of an epoch; the zero value: it has none.
func keyOf(p *peer, epoch uint64) (key wgtypes.Key) {
	for _, k := range p.GetKeys() {
		if k.GetEpoch() == epoch && len(k.GetPublicKey()) == len(key) {
			copy(key[:], k.GetPublicKey())
		}
	}
	return key
}

// set makes the peers of a device what they should be: those in changed, or all where it is nil. gone are keys that may have no peer any more.
func (t *Tunnels) set(d *device, gone map[wgtypes.Key]link, changed map[string]bool) error {
	if d.engine == nil {
		return nil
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

// link returns how a device is to reach a peer. calls counts those that it calls though the node has too many peers for that.
func (t *Tunnels) link(d *device, p *peer, calls *int) link {
	l := link{blocks: strings.Join(p.GetBlocks(), " "), endpoint: t.endpoint(d, p)}
	// If both ends start the handshake at the same moment, both fail, and try again after 5 s. So the higher number starts.
	begins := t.number > p.GetNumber()
	now := time.Now()
	switch isNew := d == t.newest(); {
	case now.Before(p.wake):
		l.keepalive = true
	case !isNew && p.way != d: // it has moved away
	case len(t.peers) <= keptPeers:
		l.keepalive = begins || now.Sub(d.since(p)) > silence
	case isNew && p.way != d && begins: // it cannot move before the two have spoken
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
// do not answer, and continues a rotation of the keys. It returns the nodes whose device (see Way) changed.
func (t *Tunnels) Mend() (moved []string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	err = errors.Join(t.repair(), t.followMTU())
	if t.settled && time.Since(t.looked) < time.Minute {
		return nil, err
	}
	t.looked = time.Now()
	for _, d := range t.devices {
		err = errors.Join(err, d.look())
	}
	err = errors.Join(err, t.retire(), t.abandon(), t.turn()) // before move: routes follow a move only after Mend has returned
	moved = t.move(nil)
	mayRedial := t.redial()
	for _, d := range t.devices {
		err = errors.Join(err, t.set(d, nil, nil))
	}
	t.settled = err == nil && len(t.devices) == 1 && !mayRedial && !t.isWaiting()
	return moved, err
}

// isWaiting reports whether what is wanted of a peer will change with time.
func (t *Tunnels) isWaiting() bool {
	now := time.Now()
	for _, p := range t.peers {
		if now.Before(p.wake) || len(t.peers) <= keptPeers && now.Sub(t.newest().since(p)) <= silence+wakeTime {
			return true
		}
	}
	return false
}

// retire takes the older device away once nobody uses it.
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
	if err := t.maker.remove(old); err != nil {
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

// Check finds out why no packets come through the tunnel to a node; nil: the tunnel works. It starts a new handshake, so call it only for a node that
// does not answer.
func (t *Tunnels) Check(ctx context.Context, nodeID string) *api.NetworkFinding {
	finding, began := t.begin(nodeID), time.Now()
	if finding != nil {
		finding.PeerId = nodeID
	}
	for (finding.GetClass() == api.FindingSilent || finding.GetClass() == noRoute) && time.Since(began) < checkTime && ctx.Err() == nil {
		select {
		case <-time.After(checkPause):
		case <-ctx.Done():
		}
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

// noRoute is the class of a finding that is gone when the node answers: it may know a better way than this one.
const noRoute = "no-route"

// begin forgets the session with a node and calls it. It returns what is wrong if it does not answer.
func (t *Tunnels) begin(nodeID string) *api.NetworkFinding {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.peers[nodeID]
	switch {
	case p == nil:
		return &api.NetworkFinding{Class: "no-peer", Text: "this node has no tunnel to node " + nodeID,
			Hint: "nodes of two zones get a tunnel only if a network or a published port connects the zones"}
	case p.way == nil:
		return &api.NetworkFinding{Class: "no-key", Text: "the tunnel to node " + nodeID + " is waiting for new keys", Hint: "this ends when both nodes have a session with a manager"}
	case p.way.engine == nil:
		return &api.NetworkFinding{Class: "no-tunnel", Text: "the tunnel device of this node is missing"}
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
	to := p.way.has[key].endpoint
	if _, err := netlink.RouteGet(to.Addr().AsSlice()); to.IsValid() && errors.Is(err, unix.ENETUNREACH) {
		return &api.NetworkFinding{Class: noRoute, Text: fmt.Sprintf("this node has no route to node %s at %s, so their tasks cannot reach each other", nodeID, to.Addr()),
			Hint: "give both nodes addresses of the same family, IPv4 or IPv6, or add the route"}
	}
	return &api.NetworkFinding{Class: api.FindingSilent, Text: fmt.Sprintf("node %s does not answer at %s (UDP)", nodeID, list(t.endpoints(p.way, p))),
		Hint: fmt.Sprintf("if the node is up, open UDP ports %s in the firewalls of both nodes and between them", t.path)}
}

// speaks reports whether a node has answered since begin.
func (t *Tunnels) speaks(nodeID string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.peers[nodeID]
	return p != nil && p.way != nil && p.way.look() == nil && !p.way.shook[keyOf(p, p.way.epoch)].IsZero()
}

// hears reports whether anything came from a node since begin, though no session came of it.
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
		failed = errors.Join(failed, t.maker.remove(d))
		if err := os.Remove(t.cfg.Dir + "/" + d.name()); err != nil && !errors.Is(err, os.ErrNotExist) {
			failed = errors.Join(failed, err)
		}
	}
	if failed != nil {
		return fmt.Errorf("removing the tunnels: %w", failed)
	}
	d, err := newDevice(0, t.epoch, t.path.Ports()[0])
	t.devices, t.open = []*device{d}, false
	return err
}

// Close frees what t uses in this process. The tunnels keep working.
func (t *Tunnels) Close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, d := range t.devices {
		if d.engine != nil {
			d.engine.close()
		}
	}
}
