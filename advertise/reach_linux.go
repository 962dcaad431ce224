package advertise

import (
	"encoding/binary"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Attributes of rtnetlink(7) that package syscall lacks.
const (
	iflaLinkInfo = 18
	iflaInfoKind = 1
)

// outwardPorts are the kinds of bridge ports that connect a bridge to the outside. A physical card
// has the empty kind.
var outwardPorts = []string{"", "bond", "team", "vlan"}

// reaches returns the Reach of the interfaces by index. It uses netlink, because /sys may show the
// interfaces of another network namespace.
func reaches() (map[int]Reach, error) {
	rib, err := syscall.NetlinkRIB(syscall.RTM_GETLINK, syscall.AF_UNSPEC)
	if err != nil {
		return nil, err
	}
	messages, err := syscall.ParseNetlinkMessage(rib)
	if err != nil {
		return nil, err
	}
	all, leadsOut := map[int]Reach{}, map[int]bool{}
	for _, m := range messages {
		if m.Header.Type != syscall.RTM_NEWLINK || len(m.Data) < syscall.SizeofIfInfomsg {
			continue
		}
		attributes, err := syscall.ParseNetlinkRouteAttr(&m)
		if err != nil {
			return nil, err
		}
		index, kind, bridge := int(binary.NativeEndian.Uint32(m.Data[4:])), "", 0
		for _, a := range attributes {
			switch {
			case a.Attr.Type == syscall.IFLA_MASTER && len(a.Value) == 4:
				bridge = int(binary.NativeEndian.Uint32(a.Value))
			case a.Attr.Type&^unix.NLA_F_NESTED == iflaLinkInfo:
				kind = kindOf(a.Value)
			}
		}
		switch kind {
		case "veth":
			all[index] = Pair
		case "bridge":
			all[index] = Inward
		}
		if bridge != 0 && slices.Contains(outwardPorts, kind) {
			leadsOut[bridge] = true
		}
	}
	for index := range leadsOut { // Such a bridge carries the address of its network card.
		all[index] = Outward
	}
	return all, nil
}

// kindOf reads the kind from the attributes within IFLA_LINKINFO.
func kindOf(b []byte) string {
	for len(b) >= syscall.SizeofRtAttr {
		size, kind := int(binary.NativeEndian.Uint16(b)), binary.NativeEndian.Uint16(b[2:])
		if size < syscall.SizeofRtAttr || size > len(b) {
			break
		}
		if kind == iflaInfoKind {
			return strings.TrimRight(string(b[syscall.SizeofRtAttr:size]), "\x00")
		}
		b = b[min(len(b), (size+3)&^3):]
	}
	return ""
}
