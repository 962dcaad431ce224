package rules

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// socketMTU returns the MTU that a socket in a namespace has for an address.
func socketMTU(t *testing.T, ns string, kind int, to [4]byte) (mtu int) {
	t.Helper()
	within(t, ns, func() error {
		s, err := unix.Socket(unix.AF_INET, kind|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer unix.Close(s)
		if kind == unix.SOCK_STREAM { // In repair mode, connect finds the route and sends nothing.
			must(t, unix.SetsockoptInt(s, unix.IPPROTO_TCP, unix.TCP_REPAIR, 1))
		}
		must(t, unix.Connect(s, &unix.SockaddrInet4{Addr: to, Port: 9}))
		mtu, err = unix.GetsockoptInt(s, unix.IPPROTO_IP, unix.IP_MTU)
		return err
	})
	return mtu
}

func TestWhichPacketsAreLarge(t *testing.T) {
	l := newLab(t, Config{})
	remote, outside := [4]byte{10, 192, 1, 2}, [4]byte{192, 0, 2, 9}
	has := func(what, at string, kind int, to [4]byte, want int) {
		t.Helper()
		if got := socketMTU(t, l.at[at], kind, to); got != want {
			t.Errorf("the MTU of %s = %d, want %d", what, got, want)
		}
	}
	resize := func(mtu string) {
		t.Helper()
		ipBatch(t, l.at["b"], "link set wdf0 mtu "+mtu)
		_, err := l.hosts["b"].Mend(t.Context())
		must(t, err)
	}
	resize("8920")
	has("a task's TCP in the cluster", "b1", unix.SOCK_STREAM, remote, 8920)
	has("a task's UDP", "b1", unix.SOCK_DGRAM, remote, tunnelMTU)
	has("a task's TCP to the outside", "b1", unix.SOCK_STREAM, outside, tunnelMTU)
	ipBatch(t, l.at["b1"], "route add 10.192.1.2 dev eth0 mtu 1300")
	has("a task's own route", "b1", unix.SOCK_STREAM, remote, 1300)

	has("a path without a probe", "b", unix.SOCK_DGRAM, remote, tunnelMTU)
	must(t, l.hosts["b"].SetPathMTU("a", 8000))
	has("a probed path", "b", unix.SOCK_DGRAM, remote, 8000)
	must(t, l.hosts["b"].Apply(l.states["b"], l.states["b"].Everything(), l.ways))
	has("the path after an update of the peer", "b", unix.SOCK_DGRAM, remote, 8000)
	l.restart("b")
	has("the path in the next process", "b", unix.SOCK_DGRAM, remote, 8000)
	resize("4000")
	has("a path above the tunnel's MTU", "b", unix.SOCK_DGRAM, remote, 4000)
	resize("1300")
	has("a path on a small link", "b", unix.SOCK_DGRAM, remote, 1300)
}

func TestLargePacketsKeepATasksSysctls(t *testing.T) {
	l := newLab(t, Config{})
	task := labTasks[1].Local
	task.Sysctls = map[string]string{"net.ipv4.tcp_mtu_probing": "2"}
	within(t, l.at["b1"], func() error { return setAll(sysctl{"ipv4/tcp_mtu_probing", 2}) })
	must(t, l.hosts["b"].Attach(task, l.at["b1"]))
	ipBatch(t, l.at["b"], "link set wdf0 mtu 8920")
	_, err := l.hosts["b"].Mend(t.Context())
	must(t, err)
	for id, want := range map[string]string{"b1": "2\n", "b3": "1\n"} {
		within(t, l.at[id], func() error {
			got, err := os.ReadFile("/proc/sys/net/ipv4/tcp_mtu_probing")
			if string(got) != want {
				t.Errorf("tcp_mtu_probing of %s = %q, want %q", id, got, want)
			}
			return err
		})
	}
}
