package tunnel

import (
	"errors"
	"net"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"warden/test/wire"
)

// TestSendToBothFamilies checks that packets reach an IPv6 peer, from the tunnel's port, although
// the same sockets send to an IPv4 peer in between.
func TestSendToBothFamilies(t *testing.T) {
	h := wire.Host{Number: 1, Netns: wire.Space(t)}
	const port = 51999
	bind := newBind(nil, port)
	defer bind.Close()
	var peer *net.UDPConn
	h.Do(t, func() error {
		lo := &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: 1}}
		own := &netlink.Addr{IPNet: &net.IPNet{IP: net.ParseIP("fd66::3"), Mask: net.CIDRMask(128, 128)}}
		if err := errors.Join(netlink.LinkSetUp(lo), wire.AddIPv6(lo, own)); err != nil {
			return err
		}
		_, _, opened := bind.Open(0)
		var err error
		peer, err = net.ListenUDP("udp6", &net.UDPAddr{Port: 7000})
		return errors.Join(opened, err)
	})
	defer peer.Close()
	send := func(address string) {
		to, err := bind.ParseEndpoint(address)
		if err == nil {
			err = bind.Send([][]byte{[]byte("hello")}, to)
		}
		if err != nil {
			t.Fatalf("sending to %s: %v", address, err)
		}
	}
	for range 20 {
		send("127.0.0.1:7000")
		send("[fd66::3]:7000")
		_ = peer.SetReadDeadline(time.Now().Add(time.Minute))
		packet := make([]byte, 100)
		if n, from, err := peer.ReadFromUDP(packet); err != nil || string(packet[:n]) != "hello" || from.Port != port {
			t.Fatalf("the peer got %q from %v, %v", packet[:n], from, err)
		}
	}
}
