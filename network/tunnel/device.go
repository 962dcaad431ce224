package tunnel

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/wgctrl"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"warden"
)

// devices are the names of the two devices that a node can have. It needs both only while keys change.
var devices = [2]string{"wdf0", "wdf1"}

const (
	keepalive = 25 * time.Second // firewalls in between forget a UDP flow after 30 s
	atOnce    = 256              // peers in one message to an engine

	// alias is the format of a device's alias. Older versions write and read only the epoch.
	alias = "warden keys of epoch %d port %d"
)

// engine encrypts the packets of one device.
type engine interface {
	configure(wgtypes.Config) error
	read() (*wgtypes.Device, error)
	isDead() bool
	close() // in this process alone
}

// kernel is the engine of a kernel that has WireGuard.
type kernel struct {
	name   string
	client *wgctrl.Client
}

func newKernel(name string) (*kernel, error) {
	c, err := wgctrl.New()
	if err != nil {
		return nil, err
	}
	return &kernel{name, c}, nil
}

func (k *kernel) configure(c wgtypes.Config) error { return k.client.ConfigureDevice(k.name, c) }
func (k *kernel) read() (*wgtypes.Device, error)   { return k.client.Device(k.name) }
func (k *kernel) isDead() bool                     { return false }
func (k *kernel) close()                           { k.client.Close() }

// device is one of the node's devices, with the key of one epoch.
type device struct {
	slot   int    // in devices
	port   uint32 // UDP
	epoch  uint64
	key    wgtypes.Key // private
	engine engine      // nil: it is not on the host
	made   time.Time   // when its key was made
	opened time.Time   // when its engine began
	has    map[wgtypes.Key]link
	stale  map[wgtypes.Key]bool // peers that may have a session with a dead engine, until the next one has called them

	isPrepared bool // Config.Prepare has succeeded since the engine began
	wasReady   bool // the device has been prepared at least once, so peers may know its key
	isBlocked  bool // the device has never had an engine, and another program uses its port

	shook    map[wgtypes.Key]time.Time // last handshake of each peer, as last read
	contacts map[wgtypes.Key]*contact  // where each peer is dialed, and whether it answers
	quiet    time.Time                 // when the last packet arrived or the last peer left
}

// link is how a device reaches one peer. The zero value: not at all.
type link struct {
	endpoint  netip.AddrPort
	blocks    string // prefixes, with spaces between
	keepalive bool
}

func newDevice(slot int, epoch uint64, port uint32) (*device, error) {
	key, err := wgtypes.GeneratePrivateKey()
	if err != nil {
		return nil, err
	}
	return &device{slot: slot, port: port, epoch: epoch, key: key, made: time.Now(), has: map[wgtypes.Key]link{}, stale: map[wgtypes.Key]bool{},
		contacts: map[wgtypes.Key]*contact{}}, nil
}

func (d *device) name() string { return devices[d.slot] }

// since returns from when on a peer could have spoken by the device.
func (d *device) since(p *peer) time.Time {
	if p.since.After(d.opened) {
		return p.since
	}
	return d.opened
}

// set makes peers as want says, those that go first. What they are already costs nothing.
func (d *device) set(want map[wgtypes.Key]link) error {
	var gone, put []wgtypes.PeerConfig
	for key, l := range want {
		old := d.has[key]
		switch {
		case old == l:
		case l == link{}:
			gone = append(gone, wgtypes.PeerConfig{PublicKey: key, Remove: true})
		default:
			put = append(put, l.config(key, old))
		}
	}
	if d.engine == nil || len(gone)+len(put) == 0 {
		return nil
	}
	for some := range slices.Chunk(append(gone, put...), atOnce) {
		if err := d.engine.configure(wgtypes.Config{Peers: some}); err != nil {
			return fmt.Errorf("setting the peers of %s: %w", d.name(), err)
		}
		for _, p := range some {
			delete(d.stale, p.PublicKey)
			if p.Remove {
				delete(d.has, p.PublicKey)
			} else {
				d.has[p.PublicKey] = want[p.PublicKey]
			}
		}
	}
	return nil
}

// config returns what turns old into l. An endpoint that did not change is left out: the peer may have been heard from elsewhere since.
func (l link) config(key wgtypes.Key, old link) wgtypes.PeerConfig {
	interval := time.Duration(0)
	if l.keepalive {
		interval = keepalive
	}
	c := wgtypes.PeerConfig{PublicKey: key, PersistentKeepaliveInterval: &interval}
	if l.endpoint != old.endpoint {
		c.Endpoint = net.UDPAddrFromAddrPort(l.endpoint)
	}
	if l.blocks != old.blocks {
		c.ReplaceAllowedIPs = true
		for text := range strings.FieldsSeq(l.blocks) {
			if _, block, err := net.ParseCIDR(text); err == nil {
				c.AllowedIPs = append(c.AllowedIPs, *block)
			}
		}
	}
	return c
}

// look reads when peers were heard from.
func (d *device) look() error {
	if d.engine == nil {
		return nil
	}
	state, err := d.engine.read()
	if err != nil {
		return err
	}
	d.shook = make(map[wgtypes.Key]time.Time, len(state.Peers))
	for _, p := range state.Peers {
		d.shook[p.PublicKey] = p.LastHandshakeTime
		// Each peer counts by itself: a sum would also change when a peer drops its old key.
		if c := d.contact(p.PublicKey); c.update(p, time.Now()) {
			d.quiet = time.Now()
			if l, ok := d.has[p.PublicKey]; ok { // the engine answers where the packet came from
				l.endpoint = c.at
				d.has[p.PublicKey] = l
			}
		}
	}
	maps.DeleteFunc(d.contacts, func(key wgtypes.Key, _ *contact) bool { return d.has[key] == link{} })
	if d.quiet.IsZero() {
		d.quiet = time.Now()
	}
	return nil
}

// maker makes and finds devices on the host.
type maker struct {
	dir    string
	logger *slog.Logger
	died   func()
	// addLink asks the kernel for a device. A test answers for a kernel that has WireGuard.
	addLink func(netlink.Link) error
}

// make puts the device on the host, or its process back, and sets the key. Peers are left to the caller.
func (m maker) make(d *device, mtu int) error {
	e, err := m.engine(d, mtu)
	if err != nil {
		return fmt.Errorf("making the tunnel %s: %w", d.name(), err)
	}
	c := wgtypes.Config{PrivateKey: &d.key, ReplacePeers: true}
	if _, ok := e.(*kernel); ok { // a process starts with its device up and its port open
		c.ListenPort = new(int(d.port))
		err = d.setUp(mtu)
	}
	if err == nil {
		err = explainPort(e.configure(c), d.port)
	}
	if err != nil {
		e.close()
		return fmt.Errorf("setting up the tunnel %s: %w", d.name(), err)
	}
	d.engine, d.opened, d.shook, d.isPrepared = e, time.Now(), nil, false
	clear(d.has)
	return nil
}

// setUp marks the device on the host with its epoch, and takes it up.
func (d *device) setUp(mtu int) error {
	rt, err := netlink.LinkByName(d.name())
	if err != nil {
		return err
	}
	return errors.Join(d.mark(), setMTU(rt, mtu), netlink.LinkSetUp(rt))
}

// mark notes the epoch and the port on the host's device, for the next process.
func (d *device) mark() error {
	rt, err := netlink.LinkByName(d.name())
	if err != nil {
		return err
	}
	return netlink.LinkSetAlias(rt, fmt.Sprintf(alias, d.epoch, d.port))
}

// explainPort returns err, in plain words if it says that the port is taken.
func explainPort(err error, port uint32) error {
	if errors.Is(err, unix.EADDRINUSE) {
		return fmt.Errorf("another program on this host uses UDP port %d", port)
	}
	return err
}

// engine makes the device: the kernel's where it has WireGuard, else one with a process. One that is there is used.
func (m maker) engine(d *device, mtu int) (engine, error) {
	name := d.name()
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.MTU = name, mtu
	old, err := netlink.LinkByName(name)
	if err != nil {
		err = m.addLink(&netlink.Wireguard{LinkAttrs: attrs})
	} else if old.Type() != "wireguard" {
		err = unix.EOPNOTSUPP // it was so when the device was made
	}
	switch {
	case err == nil:
		return newKernel(name)
	case errors.Is(err, unix.EOPNOTSUPP):
		return m.startUserspace(d, mtu)
	}
	return nil, err
}

// find returns the device of a slot that an earlier process made; nil: there is none. Where the engine has died with the key, it has
// another key and no engine.
func (m maker) find(slot int) (*device, error) {
	rt, err := netlink.LinkByName(devices[slot])
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	epoch, port := uint64(0), uint32(warden.TunnelPort+slot)
	_, _ = fmt.Sscanf(rt.Attrs().Alias, alias, &epoch, &port)
	d, err := newDevice(slot, epoch, port)
	if err != nil {
		return nil, err
	}
	var e engine
	if rt.Type() == "wireguard" {
		e, err = newKernel(d.name())
	} else {
		e, err = m.findUserspace(d.name())
	}
	if err != nil {
		return d, nil
	}
	state, err := e.read()
	if err != nil || state.PrivateKey == (wgtypes.Key{}) {
		e.close()
		return d, nil
	}
	d.engine, d.key, d.opened = e, state.PrivateKey, time.Now()
	addresses, err := netlink.AddrList(rt, netlink.FAMILY_V4)
	d.wasReady = err != nil || len(addresses) > 0 // if in doubt, peers keep a key that they may use
	for _, p := range state.Peers {
		l := link{keepalive: p.PersistentKeepaliveInterval > 0, endpoint: endpointOf(p)}
		if time.Since(p.LastHandshakeTime) < fresh { // the endpoint works, and may be a port of a NAT
			d.contact(p.PublicKey).update(p, time.Now())
		}
		var blocks []string
		for _, ip := range p.AllowedIPs {
			blocks = append(blocks, ip.String())
		}
		l.blocks = strings.Join(blocks, " ")
		d.has[p.PublicKey] = l
	}
	return d, nil
}

// isThere reports whether the device is on the host, and has it up.
func (m maker) isThere(d *device) bool {
	rt, err := netlink.LinkByName(d.name())
	if err == nil && rt.Attrs().Flags&net.FlagUp == 0 {
		err = netlink.LinkSetUp(rt)
	}
	return !errors.As(err, new(netlink.LinkNotFoundError))
}

// remove deletes the device. Its process ends with it.
func (m maker) remove(d *device) error {
	rt, err := netlink.LinkByName(d.name())
	if err == nil {
		err = netlink.LinkDel(rt)
	}
	if err != nil && !errors.As(err, new(netlink.LinkNotFoundError)) {
		return fmt.Errorf("deleting the device %s: %w", d.name(), err)
	}
	if u, ok := d.engine.(*userspace); ok {
		u.await() // until then it has the port, which the next device of this name needs
		<-u.bounded
	}
	if _, ok := d.engine.(*kernel); !ok {
		if err := unbound(m.dir, d.name()); err != nil {
			return fmt.Errorf("removing the cgroup of %s: %w", d.name(), err)
		}
	}
	if d.engine != nil {
		d.engine.close()
		d.engine = nil
	}
	return nil
}
