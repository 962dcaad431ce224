package tunnel

import (
	"bytes"
	"testing"
	"time"
)

// Hosts that require a preshared key exchange packets only if both have the same one. A restart
// with that key keeps their session.
func TestPresharedKey(t *testing.T) {
	hosts := connected(t, 2)
	a, b := hosts[0], hosts[1]
	require := func(h *host, key []byte) { h.in(func() error { return h.Require(key) }) }
	apart := func(when string) {
		t.Helper()
		if speaks(b, a, 300*time.Millisecond) {
			t.Errorf("the hosts exchange packets %s", when)
		}
	}
	key := bytes.Repeat([]byte{1}, 32)
	require(a, key)
	apart("over a session from before the key")
	require(b, bytes.Repeat([]byte{2}, 32))
	apart("with different keys")
	require(b, key)
	meet(hosts)

	a.Close()
	a.begin()
	require(a, key)
	if !speaks(b, a, firstTime) {
		t.Error("the next process has ended a session with the right key")
	}
	for what, d := range map[string]*device{"": a.devices[0], "an earlier key": {engine: a.devices[0].engine}, "no engine": {slot: a.devices[0].slot}} {
		a.in(func() error {
			if got := (&Tunnels{devices: []*device{d}, preshared: a.preshared}).IsBehind(); got != (what != "") {
				t.Errorf("IsBehind(a device with the fault %q) = %t", what, got)
			}
			return nil
		})
	}
	tell(hosts, 0)
	require(a, nil)
	require(b, nil)
	apart("although both lack the key")
}

func TestAddressesHaveNoZone(t *testing.T) {
	if got := parseAll([]string{"fe80::1%eth0\nsecond line", "fd00::1"}); len(got) != 1 {
		t.Errorf("parseAll() = %q, want only fd00::1", got)
	}
}
