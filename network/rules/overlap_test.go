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

// TestClientUsesAPortAgain: a client, for example a load balancer, calls several nodes from one port of its own, and reaches the same task by all
// of them. To the task all would be one connection.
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
	within(t, l.at["client"], func() error { // its delayed acknowledgements stay away
		return netlink.LinkSetDown(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Name: "eth0"}})
	})
	within(t, l.at["b"], func() error { // they can be cut as all others
		for _, want := range []int{len(open), 0} {
			n, task := 0, binary.BigEndian.Uint32([]byte{10, 192, 2, 2})
			cuts, _, err := sweep{gone: map[uint32]bool{task: true}}.read()
			err = errors.Join(err, connections(func(c connection) {
				if c.to == task && c.answered { // a late packet may begin another entry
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

// TestNodeWithMoreAddresses: a program of a node calls a published port from an address that no manager has seen, and the task is on that node itself.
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
