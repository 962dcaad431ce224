package tunnel

import (
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// Require makes every tunnel need a preshared key, and ends the sessions that began with another
// key or without one. If the key is empty, no tunnel works. After an error, Mend retries.
func (t *Tunnels) Require(preshared []byte) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	key, err := wgtypes.NewKey(preshared)
	if err != nil {
		rand.Read(key[:]) // no other host has this key
	}
	if key == t.preshared {
		return nil
	}
	t.preshared, t.settled = key, false
	var failed error
	for _, d := range t.devices {
		failed = errors.Join(failed, t.set(d, nil, nil))
	}
	return failed
}

// IsBehind reports whether a device may still have sessions from before the last call of Require.
func (t *Tunnels) IsBehind() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.ContainsFunc(t.devices, func(d *device) bool {
		if d.engine != nil {
			return d.preshared != t.preshared
		}
		_, err := netlink.LinkByName(d.name()) // The device may exist, but be unreadable.
		return !errors.As(err, new(netlink.LinkNotFoundError))
	})
}

// require sets the preshared key for the peers that the device gets from now on. If a present peer
// has another key, require removes all peers: WireGuard uses the key only in handshakes, so a
// session would outlive a mere change of the key by minutes.
func (d *device) require(key wgtypes.Key) error {
	state, err := d.engine.read()
	if err != nil || slices.ContainsFunc(state.Peers, func(p wgtypes.Peer) bool { return p.PresharedKey != key }) {
		if err := d.engine.configure(wgtypes.Config{ReplacePeers: true}); err != nil {
			return fmt.Errorf("ending the sessions of %s: %w", d.name(), err)
		}
		clear(d.has)
		clear(d.shook)
	}
	d.preshared = key
	return nil
}
