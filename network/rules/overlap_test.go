package rules

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"warden/api"
	"warden/network"
)

// TestClientUsesAPortAgain lets a client, such as a load balancer, connect to several nodes from
// the same source port. All connections reach the same task, where they would look like one
// connection unless their ports are changed.
func TestClientUsesAPortAgain(t *testing.T) {
	l := newLab(t, Config{})
	dialer := net.Dialer{Timeout: patience, LocalAddr: &net.TCPAddr{Port: 43210}, Control: func(_, _ string, c syscall.RawConn) (err error) {
		failed := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_REUSEADDR, 1) })
		return errors.Join(failed, err)
	}}
	var open []net.Conn
	for _, n := range labNodes {
		at := n.GetIps()[0] + ":80"
		within(t, l.at["client"], func() error {
			c, err := dialer.Dial("tcp4", at)
			if err == nil {
				t.Cleanup(func() { c.Close() })
				open = append(open, c)
			}
			return err
		})
		want := []byte("b1 sees 10.99.0.100")
		got := make([]byte, len(want))
		if _, err := io.ReadFull(open[len(open)-1], got); err != nil || string(got) != string(want) {
			t.Fatalf("%s answers %q, %v", at, got, err)
		}
	}
	for i, c := range open {
		word, got := fmt.Appendf(nil, "word %d", i), make([]byte, 6)
		_ = c.SetDeadline(time.Now().Add(patience))
		_, err := c.Write(word)
		if err == nil {
			_, err = io.ReadFull(c, got)
		}
		if err != nil || string(got) != string(word) {
			t.Errorf("the connection by way of %s says %q, %v", c.RemoteAddr(), got, err)
		}
	}
	// Disconnect the client, so that its delayed ACKs create no conntrack entries.
	within(t, l.at["client"], func() error {
		return netlink.LinkSetDown(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "eth0"}})
	})
	// These connections can be deleted like any others.
	within(t, l.at["b"], func() error {
		for _, want := range []int{len(open), 0} {
			n, task := 0, binary.BigEndian.Uint32([]byte{10, 192, 2, 2})
			cuts, _, err := sweep{gone: map[uint32]bool{task: true}}.read()
			err = errors.Join(err, connections(func(c connection) {
				// a late packet may create another, unanswered entry
				if of4(c.to) == task && c.answered {
					n++
				}
			}), send(cuts))
			if err != nil || n != want {
				t.Errorf("%d connections of the task cut, %v, want %d", n, err, want)
			}
		}
		return nil
	})
}

// TestNodeWithMoreAddresses lets a program on a node connect to a published port from an address
// that no manager has seen. The serving task is on that same node.
func TestNodeWithMoreAddresses(t *testing.T) {
	l := newLab(t, Config{})
	address(t, l.at["b"], "eth0", "10.99.0.22/24")
	b := api.Clone(labNodes[1])
	b.SaidIps = []string{"10.99.0.2", "10.99.0.22"}
	l.takeAll(&api.NetworkScope{Id: network.PeersScope("default"), PutPeers: []*api.NetworkPeer{b}})
	within(t, l.at["b"], func() error {
		c, err := (&net.Dialer{Timeout: patience, LocalAddr: &net.TCPAddr{IP: net.IPv4(10, 99, 0, 22)}}).Dial("tcp4", "10.99.0.1:80")
		if err != nil {
			return err
		}
		defer c.Close()
		got := make([]byte, 64)
		n, err := c.Read(got)
		if want := "b1 sees 10.192.1.1"; string(got[:n]) != want {
			t.Errorf("the answer is %q, %v, want %q", got[:n], err, want)
		}
		return nil
	})
}
