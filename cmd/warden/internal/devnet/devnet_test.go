package devnet

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"warden/internal/netns"
	"warden/test/leaktest"
	"warden/test/testcluster"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// isolated runs the test again in a network namespace of its own, which plays the host. It returns
// true in that run.
func isolated(t *testing.T) bool {
	const mark = "DEVNET_TEST_ISOLATED"
	if os.Getenv(mark) != "" {
		return true
	}
	testcluster.Root(t)
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=2m")
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), mark+"=1"), &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	return false
}

// echo answers at the address, over TCP and UDP.
func echo(t *testing.T, at netip.AddrPort) error {
	l, p := must(net.Listen("tcp", at.String())), must(net.ListenPacket("udp", at.String()))
	t.Cleanup(func() { l.Close(); p.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			io.Copy(c, c)
			c.Close()
		}
	}()
	go func() {
		b := make([]byte, 100)
		for size, from, err := p.ReadFrom(b); err == nil; size, from, err = p.ReadFrom(b) {
			p.WriteTo(b[:size], from)
		}
	}()
	return nil
}

func call(protocol string, to netip.AddrPort) error {
	c, err := net.DialTimeout(protocol, to.String(), 20*time.Second)
	if err != nil {
		return err
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(20 * time.Second))
	c.Write([]byte("hello"))
	_, err = io.ReadFull(c, make([]byte, 5))
	return err
}

// A node reaches other nodes, the host's address, and the listed resolvers and proxies, but no
// other port on the host's loopback. Two clusters get separate subnets, and Close removes their
// interfaces.
func TestWhatNodesReach(t *testing.T) {
	if !isolated(t) {
		return
	}
	at := netip.MustParseAddrPort
	registry, resolver, stub, proxy, private := at("192.0.2.1:443"), at("192.0.2.1:53"), at("127.0.0.53:53"), at("127.0.0.1:3128"), at("127.0.0.1:5432")
	must(0, netns.LoopbackUp())
	must(0, bringUp("lo", registry.Addr(), 32))
	for _, server := range []netip.AddrPort{registry, resolver, stub, proxy, private} {
		echo(t, server)
	}
	n := must(New(2, []netip.AddrPort{resolver, stub}, []netip.AddrPort{proxy}))
	peer := netip.AddrPortFrom(n.Address(1), 80)
	n.Do(1, func() error { return echo(t, peer) })
	if err := call("tcp", peer); err != nil {
		t.Errorf("the host calls a node: %v", err)
	}
	for _, c := range []struct {
		protocol string
		to       netip.AddrPort
		answers  bool
	}{
		{"tcp", peer, true}, {"udp", peer, true}, {"tcp", registry, true}, {"tcp", proxy, true},
		{"udp", resolver, true}, {"tcp", resolver, true}, {"udp", stub, true}, {"tcp", stub, true},
		{"tcp", private, false}, {"tcp", at("192.0.2.1:1"), false},
	} {
		if err := n.Do(0, func() error { return call(c.protocol, c.to) }); (err == nil) != c.answers {
			t.Errorf("a node calls %s over %s = %v, want an answer: %t", c.to, c.protocol, err, c.answers)
		}
	}
	second := must(New(1, nil, nil))
	if second.subnet.Overlaps(n.subnet) {
		t.Errorf("two clusters have the subnet %s", n.subnet)
	}
	second.Close()
	n.Close()
	if left := must(net.Interfaces()); len(left) != 1 {
		t.Errorf("after Close the host has %v, want only its loopback", left)
	}
}

func TestSettingsOfTheHost(t *testing.T) {
	got := fmt.Sprint(NameServers("# nameserver 10.0.0.1\nnameserver 127.0.0.53\nnameserver\t192.0.2.1 # x\nnameserver 127.0.0.53\nnameserver x\n"),
		LoopbackPorts("http://me:pw@localhost:3128/", "127.0.0.1:3128", "", "https://proxy.example:1,registry.example=http://[::1]:5000"))
	if want := "[127.0.0.53:53 192.0.2.1:53] [127.0.0.1:3128 [::1]:5000]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
