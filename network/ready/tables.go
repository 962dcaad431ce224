package ready

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"

	"warden/api"
	"warden/internal/netns"
)

// tables queries the kernel's socket tables of one network namespace with sock_diag(7).
type tables struct {
	fd       int
	readable bool // false if the kernel was built without sock_diag
}

// These are the kernel's numbers for the states of sockets.
const (
	stateSynReceived    = 3
	stateClose          = 7 // the state of a UDP socket that is bound but not connected
	stateListen         = 10
	stateNewSynReceived = 12 // like stateSynReceived, before the kernel has created a full socket
)

// clientPorts is the start of the kernel's default range of ephemeral ports.
const clientPorts = 32768

func openTables(path string) (t tables, err error) {
	err = netns.Do(path, func() error {
		t.fd, err = unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
		return err
	})
	if err != nil {
		return t, fmt.Errorf("reading which ports are open: %w", err)
	}
	t.bound()
	nothing := func(socket) bool { return false }
	t.readable = t.list(unix.AF_INET, unix.IPPROTO_TCP, 0, nothing) == nil && t.list(unix.AF_INET, unix.IPPROTO_UDP, 0, nothing) == nil
	return t, nil
}

// bound keeps reads from blocking forever. The kernel answers at once or never.
func (t tables) bound() {
	_ = unix.SetsockoptTimeval(t.fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: 1})
}

func (t tables) close() { unix.Close(t.fd) }

// listens reports whether a socket would receive packets that others send to the address.
func (t tables) listens(p api.Protocol, to netip.AddrPort) bool {
	r := request{family: unix.AF_INET, protocol: unix.IPPROTO_TCP, local: to}
	if to.Addr().Is6() {
		r.family = unix.AF_INET6
	}
	if p == api.Protocol_PROTOCOL_UDP {
		r.protocol = unix.IPPROTO_UDP
	}
	found := false
	err := t.ask(r, func(s socket) bool {
		found = r.protocol == unix.IPPROTO_UDP || s.state == stateListen
		return false
	})
	return err == nil && found
}

// any reports whether the task listens on any address other than loopback. A UDP socket counts only
// if its port is not ephemeral.
func (t tables) any() bool {
	found := false
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		_ = t.list(family, unix.IPPROTO_TCP, 1<<stateListen, func(s socket) bool {
			found = found || !s.local.Addr().Unmap().IsLoopback()
			return !found
		})
		_ = t.list(family, unix.IPPROTO_UDP, 1<<stateClose, func(s socket) bool {
			found = found || !s.local.Addr().Unmap().IsLoopback() && s.local.Port() < clientPorts
			return !found
		})
	}
	return found
}

// list calls each for every socket whose state is in the bit mask states, until each returns false.
func (t tables) list(family, protocol byte, states uint32, each func(socket) bool) error {
	return t.ask(request{family: family, protocol: protocol, states: states}, each)
}

// socket is an entry of the tables.
type socket struct {
	state byte
	local netip.AddrPort
	queue uint32 // for a listening socket, the length of its accept queue
	uid   uint32
	inode uint32

	device     uint32 // the index of the device that the socket is tied to, or 0
	isIPv6Only bool   // IPV6_V6ONLY is set
}

// request is a sock_diag query. If local is set, it asks for the socket that receives packets sent
// to that address. Otherwise it asks for all sockets in the given states.
type request struct {
	family, protocol byte
	states           uint32
	local            netip.AddrPort
}

// marshal encodes the request as a struct nlmsghdr followed by a struct inet_diag_req_v2.
func (r request) marshal() []byte {
	const header, size, id = 16, 72, 24
	b := make([]byte, size)
	flags := uint16(unix.NLM_F_REQUEST)
	if !r.local.IsValid() {
		flags |= unix.NLM_F_DUMP
	}
	binary.NativeEndian.PutUint32(b, size)
	binary.NativeEndian.PutUint16(b[4:], unix.SOCK_DIAG_BY_FAMILY)
	binary.NativeEndian.PutUint16(b[6:], flags)
	b[header], b[header+1] = r.family, r.protocol
	binary.NativeEndian.PutUint32(b[header+4:], r.states)
	if r.local.IsValid() {
		port, address := b[id:], b[id+4:]
		if r.protocol == unix.IPPROTO_UDP { // for UDP, the kernel swaps source and destination
			port, address = b[id+2:], b[id+20:]
		}
		binary.BigEndian.PutUint16(port, r.local.Port())
		copy(address, r.local.Addr().AsSlice())
		binary.NativeEndian.PutUint64(b[id+40:], ^uint64(0)) // match any socket cookie
	}
	return b
}

// ask sends a request and calls each for every socket in the answer, until each returns false.
func (t tables) ask(r request, each func(socket) bool) error {
	if err := unix.Sendto(t.fd, r.marshal(), 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return err
	}
	buf := make([]byte, 8<<10) // large enough for any message from the kernel
	for more := true; ; {
		n, _, err := unix.Recvfrom(t.fd, buf, 0)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return err
		}
		messages, err := syscall.ParseNetlinkMessage(buf[:n])
		if err != nil {
			return err
		}
		for _, m := range messages {
			switch m.Header.Type {
			case unix.NLMSG_DONE, unix.NLMSG_ERROR:
				if len(m.Data) >= 4 {
					if code := int32(binary.NativeEndian.Uint32(m.Data)); code < 0 {
						return syscall.Errno(-code)
					}
				}
				return nil
			}
			if s, ok := parse(m.Data); ok && more {
				more = each(s)
			}
			if r.local.IsValid() { // the answer to a lookup has only one message
				return nil
			}
		}
	}
}

// parse reads a struct inet_diag_msg and its attributes.
func parse(b []byte) (s socket, ok bool) {
	const size, attributeIPv6Only = 72, 11 // INET_DIAG_SKV6ONLY
	if len(b) < size {
		return s, false
	}
	address := netip.AddrFrom4([4]byte(b[8:]))
	if b[0] == unix.AF_INET6 {
		address = netip.AddrFrom16([16]byte(b[8:]))
	}
	s = socket{state: b[1], local: netip.AddrPortFrom(address, binary.BigEndian.Uint16(b[4:])),
		queue: binary.NativeEndian.Uint32(b[56:]), uid: binary.NativeEndian.Uint32(b[64:]), inode: binary.NativeEndian.Uint32(b[68:])}
	s.device = binary.NativeEndian.Uint32(b[40:])
	for b = b[size:]; len(b) > unix.SizeofRtAttr; {
		if binary.NativeEndian.Uint16(b[2:]) == attributeIPv6Only {
			s.isIPv6Only = b[unix.SizeofRtAttr] != 0
		}
		aligned := (int(binary.NativeEndian.Uint16(b)) + 3) &^ 3
		b = b[min(len(b), max(aligned, unix.SizeofRtAttr)):]
	}
	return s, true
}
