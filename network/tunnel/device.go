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

// devices are the names of the two tunnel devices that a node can have. A node needs both only
// during a key rotation.
var devices = [2]string{"wdf0", "wdf1"}

const (
	keepalive = 25 * time.Second // firewalls on the path forget a UDP flow after 30 s
	atOnce    = 256              // the maximum number of peers in one message to an engine

	// alias is the format of a device's alias. Older versions write and read only the epoch.
	alias = "warden keys of epoch %d port %d"
)

// engine encrypts the packets of one device.
type engine interface {
	configure(wgtypes.Config) error
	read() (*wgtypes.Device, error)
	isDead() bool
	close() // releases resources in this process; the device keeps working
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
	slot   int    // index in devices
	port   uint32 // the UDP port
	epoch  uint64
	key    wgtypes.Key // the private key
	engine engine      // nil if the device is not running on the host
	made   time.Time   // when the key was generated
	opened time.Time   // when the engine started
	has    map[wgtypes.Key]link
	// stale holds the peers that may still have a session with a dead engine. The next engine
	// contacts them, and removes them from this map.
	stale map[wgtypes.Key]bool

	preshared wgtypes.Key // the preshared key of all peers, or zero

	isPrepared bool // Config.Prepare has succeeded since the engine began
	wasReady   bool // the device has been prepared at least once, so peers may know its key
	isBlocked  bool // the device has never had an engine, and another program uses its port

	shook    map[wgtypes.Key]time.Time // last handshake of each peer, as last read
	contacts map[wgtypes.Key]*contact  // where each peer is dialed, and whether it answers
	quiet    time.Time                 // when the last packet arrived or the last peer left
}

// link is a device's configuration for one peer. The zero value means that the peer is not
// configured.
type link struct {
	endpoint  netip.AddrPort
	blocks    string // the allowed prefixes, separated by spaces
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

// since returns the earliest time at which the peer could have sent a packet to the device.
func (d *device) since(p *peer) time.Time {
	if p.since.After(d.opened) {
		return p.since
	}
	return d.opened
}

// set configures the peers in want, and removes those whose link is the zero value. It sends
// removals first, and skips peers that are unchanged.
func (d *device) set(want map[wgtypes.Key]link) error {
	var gone, put []wgtypes.PeerConfig
	for key, l := range want {
		old := d.has[key]
		switch {
		case old == l:
		case l == link{}:
			gone = append(gone, wgtypes.PeerConfig{PublicKey: key, Remove: true})
		default:
			c := l.config(key, old)
			if d.preshared != (wgtypes.Key{}) {
				c.PresharedKey = &d.preshared
			}
			put = append(put, c)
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

// config returns the update that turns old into l. It omits an unchanged endpoint, because
// WireGuard may since have learned a better one from the peer's packets.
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

// look reads the handshake times and traffic counters of all peers from the engine.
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
		// Compare the counters of each peer separately, because their sum would also change when a
		// peer drops its old key.
		if c := d.contact(p.PublicKey); c.update(p, time.Now()) {
			d.quiet = time.Now()
			// Record that the engine has switched its endpoint to the packet's source address.
			if l, ok := d.has[p.PublicKey]; ok {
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

// factory creates and finds devices on the host.
type factory struct {
	dir    string
	logger *slog.Logger
	died   func()
	// addLink asks the kernel to create a device. Tests replace it to simulate a kernel that has
	// WireGuard.
	addLink func(netlink.Link) error
}

// make creates the device on the host or restarts its process, and sets its key. The caller must
// configure the peers.
func (fac factory) make(d *device, mtu int) error {
	e, err := fac.engine(d, mtu)
	if err != nil {
		return fmt.Errorf("creating the tunnel %s: %w", d.name(), err)
	}
	c := wgtypes.Config{PrivateKey: &d.key, ReplacePeers: true}
	// Only the kernel's engine needs this. A process starts with its device up and its port open.
	if _, ok := e.(*kernel); ok {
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

// setUp records the epoch in the device's alias, sets the MTU, and brings the device up.
func (d *device) setUp(mtu int) error {
	rt, err := netlink.LinkByName(d.name())
	if err != nil {
		return err
	}
	return errors.Join(d.mark(), setMTU(rt, mtu), netlink.LinkSetUp(rt))
}

// mark records the epoch and the port in the device's alias, where the next process finds them.
func (d *device) mark() error {
	rt, err := netlink.LinkByName(d.name())
	if err != nil {
		return err
	}
	return netlink.LinkSetAlias(rt, fmt.Sprintf(alias, d.epoch, d.port))
}

// explainPort replaces EADDRINUSE with an error that names the port. It returns other errors
// unchanged.
func explainPort(err error, port uint32) error {
	if errors.Is(err, unix.EADDRINUSE) {
		return fmt.Errorf("another program on this host uses UDP port %d", port)
	}
	return err
}

// engine creates the device, or reuses an existing one, and returns its engine. It uses the
// kernel's WireGuard if available, and starts a wireguard-go process otherwise.
func (fac factory) engine(d *device, mtu int) (engine, error) {
	name := d.name()
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.MTU = name, mtu
	old, err := netlink.LinkByName(name)
	if err != nil {
		err = fac.addLink(&netlink.Wireguard{LinkAttrs: attrs})
	} else if old.Type() != "wireguard" {
		err = unix.EOPNOTSUPP // the kernel had no WireGuard when the device was created
	}
	switch {
	case err == nil:
		return newKernel(name)
	case errors.Is(err, unix.EOPNOTSUPP):
		return fac.startUserspace(d, mtu)
	}
	return nil, err
}

// find returns the device that an earlier process created in a slot, or nil if there is none. If
// the device's engine has died, its key is lost, so the returned device has a new key and no
// engine.
func (fac factory) find(slot int) (*device, error) {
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
		e, err = fac.findUserspace(d.name(), nil)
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
	// If in doubt, keep announcing the key, because peers may be using it.
	d.wasReady = err != nil || len(addresses) > 0
	for _, p := range state.Peers {
		l := link{keepalive: p.PersistentKeepaliveInterval > 0, endpoint: endpointOf(p)}
		// Keep an endpoint with a recent handshake: it works, and it may be a port on a NAT.
		if time.Since(p.LastHandshakeTime) < fresh {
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

// isThere reports whether the device exists on the host. It also brings the device up if it is
// down.
func (fac factory) isThere(d *device) bool {
	rt, err := netlink.LinkByName(d.name())
	if err == nil && rt.Attrs().Flags&net.FlagUp == 0 {
		err = netlink.LinkSetUp(rt)
	}
	return !errors.As(err, new(netlink.LinkNotFoundError))
}

// remove deletes the device. Its process ends with it.
func (fac factory) remove(d *device) error {
	rt, err := netlink.LinkByName(d.name())
	if err == nil {
		err = netlink.LinkDel(rt)
	}
	if err != nil && !errors.As(err, new(netlink.LinkNotFoundError)) {
		return fmt.Errorf("deleting the device %s: %w", d.name(), err)
	}
	if u, ok := d.engine.(*userspace); ok {
		_ = u.stop() // the process holds the port that the next device of this name needs
		<-u.bounded
	}
	if _, ok := d.engine.(*kernel); !ok {
		if err := unbound(fac.dir, d.name()); err != nil {
			return fmt.Errorf("removing the cgroup of %s: %w", d.name(), err)
		}
	}
	if d.engine != nil {
		d.engine.close()
		d.engine = nil
	}
	return nil
}
