package rules

import (
	"encoding/binary"
	"net/netip"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// dropsFragment checks that a node does not keep a fragment that one of its tasks sends with a
// foreign source address. The kernel would join the fragment with those of the address's owner.
func (l *lab) dropsFragment(node, task, source, to string) {
	l.Helper()
	const moreFragments = 0x2000
	packet := append(datagram(source, to), make([]byte, 7)...) // a fragment's data has 8n bytes
	binary.BigEndian.PutUint16(packet[4:], 1)                  // the datagram's ID
	binary.BigEndian.PutUint16(packet[6:], moreFragments)
	l.drops("a task sends a fragment from another task's address", source, "b1", to, inside(l.at[task], func() error {
		s, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
		if err != nil {
			return err
		}
		defer unix.Close(s)
		return unix.Sendto(s, packet, 0, &unix.SockaddrInet4{Addr: netip.MustParseAddrPort(to).Addr().As4()})
	}))
	var sockets []byte
	must(l, inside(l.at[node], func() (err error) {
		sockets, err = os.ReadFile("/proc/thread-self/net/sockstat")
		return err
	}))
	if !strings.Contains(string(sockets), "FRAG: inuse 0 ") {
		l.Errorf("node %s keeps a fragment with a forged source:\n%s", node, sockets)
	}
}
