package plane

import (
	"errors"
	"slices"
	"sync"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// watched lists the netlink messages that announce deletions. Additions break nothing that needs an
// immediate repair. The packet filter is not listed, because a subscriber makes every change of a
// set element more expensive. Package rules polls the filter instead.
var watched = []struct {
	family int
	groups []uint32
	types  []netlink.HeaderType
}{
	{unix.NETLINK_ROUTE, []uint32{unix.RTNLGRP_LINK, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV4_ROUTE, unix.RTNLGRP_IPV4_RULE},
		[]netlink.HeaderType{unix.RTM_DELLINK, unix.RTM_DELADDR, unix.RTM_DELROUTE, unix.RTM_DELRULE}},
}

// watchHost calls changed whenever a device, an address, a route or a policy rule is deleted on the
// host, whether or not it belongs to Warden. Calling stop ends the watch.
func watchHost(changed func()) (stop func(), err error) {
	var conns []*netlink.Conn
	var running sync.WaitGroup
	stop = func() {
		for _, c := range conns {
			c.Close()
		}
		running.Wait()
	}
	for _, w := range watched {
		c, err := netlink.Dial(w.family, nil)
		if err != nil {
			return stop, err
		}
		conns = append(conns, c)
		for _, g := range w.groups {
			if err := c.JoinGroup(g); err != nil {
				return stop, err
			}
		}
		running.Go(func() { // ends when c is closed
			for {
				messages, err := c.Receive()
				// ENOBUFS means that the socket overflowed, so something has certainly changed.
				if err != nil && !errors.Is(err, unix.ENOBUFS) {
					return
				}
				if err != nil || slices.ContainsFunc(messages, func(m netlink.Message) bool { return slices.Contains(w.types, m.Header.Type) }) {
					changed()
				}
			}
		})
	}
	return stop, nil
}
