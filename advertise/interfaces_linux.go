package advertise

import (
	"encoding/binary"
	"net/netip"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// ownPrefix begins the names of the devices that connect Warden's tasks (package network/rules).
const ownPrefix = "wd"

// outwardPorts are the kinds of bridge ports that connect a bridge to the outside. A physical card
// has the empty kind.
var outwardPorts = []string{"", "bond", "team", "vlan"}

// interfaces uses netlink, because /sys may show the interfaces of another network namespace. A
// daemon calls it every few seconds, and each task adds an interface. It therefore reads two lists
// in all, whereas package net reads the list of all addresses once for each interface.
func interfaces() ([]Interface, error) {
	links, err := dump(unix.RTM_GETLINK, unix.RTM_NEWLINK, unix.SizeofIfInfomsg)
	if err != nil {
		return nil, err
	}
	addrs, err := addresses()
	if err != nil {
		return nil, err
	}
	leadsOut := map[uint32]bool{}
	for _, link := range links {
		if bridge := attribute(link.attributes, unix.IFLA_MASTER); len(bridge) == 4 && slices.Contains(outwardPorts, kindOf(link)) {
			leadsOut[binary.NativeEndian.Uint32(bridge)] = true
		}
	}
	all := []Interface{} // Never nil, because a nil Host.Interfaces stands for another host.
	for _, link := range links {
		if flags := binary.NativeEndian.Uint32(link.header[8:]); flags&unix.IFF_UP == 0 {
			continue
		}
		i := Interface{Name: unix.ByteSliceToString(attribute(link.attributes, unix.IFLA_IFNAME)), Addrs: addrs[link.index()]}
		// A bridge that leads out carries the address of its network card.
		switch kind := kindOf(link); {
		case strings.HasPrefix(i.Name, ownPrefix), kind == "bridge" && !leadsOut[link.index()]:
			i.Reach = Inward
		case kind == "veth":
			i.Reach = Pair
		}
		all = append(all, i)
	}
	return all, nil
}

// addresses returns the IP addresses of this host by the index of their interface.
func addresses() (map[uint32][]netip.Addr, error) {
	entries, err := dump(unix.RTM_GETADDR, unix.RTM_NEWADDR, unix.SizeofIfAddrmsg)
	all := map[uint32][]netip.Addr{}
	for _, e := range entries {
		// On a point-to-point link, IFA_ADDRESS is the address of the other end.
		own := attribute(e.attributes, unix.IFA_LOCAL)
		if own == nil {
			own = attribute(e.attributes, unix.IFA_ADDRESS)
		}
		if ip, ok := netip.AddrFromSlice(own); ok {
			all[e.index()] = append(all[e.index()], ip.Unmap())
		}
	}
	return all, err
}

// entry is a link or an address, in the format of rtnetlink(7).
type entry struct{ header, attributes []byte }

// index returns the index of the entry's interface.
func (e entry) index() uint32 { return binary.NativeEndian.Uint32(e.header[4:]) }

// dump asks the kernel for a list, and returns the messages of the type reply.
func dump(request int, reply uint16, headerBytes int) (entries []entry, err error) {
	rib, err := syscall.NetlinkRIB(request, unix.AF_UNSPEC)
	if err != nil {
		return nil, err
	}
	messages, err := syscall.ParseNetlinkMessage(rib)
	for _, m := range messages {
		if m.Header.Type == reply && len(m.Data) >= headerBytes {
			entries = append(entries, entry{m.Data[:headerBytes], m.Data[headerBytes:]})
		}
	}
	return entries, err
}

// kindOf returns the kind of a link, such as "veth".
func kindOf(link entry) string {
	return unix.ByteSliceToString(attribute(attribute(link.attributes, unix.IFLA_LINKINFO), unix.IFLA_INFO_KIND))
}

// attribute returns the value of the first attribute in b that has the wanted type, or nil.
func attribute(b []byte, wanted uint16) []byte {
	for len(b) >= unix.SizeofRtAttr {
		size, kind := int(binary.NativeEndian.Uint16(b)), binary.NativeEndian.Uint16(b[2:])
		if size < unix.SizeofRtAttr || size > len(b) {
			break
		}
		if kind&^unix.NLA_F_NESTED == wanted {
			return b[unix.SizeofRtAttr:size]
		}
		b = b[min(len(b), (size+3)&^3):]
	}
	return nil
}
