package join

import (
	"net/netip"

	"warden/advertise"
)

// SkewMax is the largest difference between the clocks of a joining node and the manager.
//
// Deprecated: Join and Server apply the limit themselves.
const SkewMax = joinerSkewMax

// Advertised checks an advertised "host:port". If the host is missing, it fills in from, the
// address that the node's connection came from.
//
// Deprecated: use advertise.Host.Address.
func Advertised(address string, from netip.Addr) (string, error) {
	return advertise.Host{Seen: from}.Address(address)
}
