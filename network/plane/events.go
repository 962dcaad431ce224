package plane

import (
	"errors"
	"slices"
	"sync"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// watchHost calls changed whenever a device, an address, a route or a policy rule is deleted on the
// host, whether or not it belongs to Warden. Calling stop ends the watch.
//
// Additions are ignored, because they break nothing that needs an immediate repair. A router
// advertisement that renews an address or a route is an addition, too. The packet filter is not
// watched, because a subscriber to its events makes every change of a set element more expensive.
// Package rules polls the filter instead.
func watchHost(changed func()) (stop func(), err error) {
	c, err := netlink.Dial(unix.NETLINK_ROUTE, nil)
	if err != nil {
		return func() {}, err
	}
	var running sync.WaitGroup
	stop = func() {
		c.Close()
		running.Wait()
	}
	for _, g := range []uint32{unix.RTNLGRP_LINK, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV4_ROUTE, unix.RTNLGRP_IPV4_RULE,
		unix.RTNLGRP_IPV6_IFADDR, unix.RTNLGRP_IPV6_ROUTE, unix.RTNLGRP_IPV6_RULE} {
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
			if err != nil || slices.ContainsFunc(messages, isDeletion) {
				changed()
			}
		}
	})
	return stop, nil
}

func isDeletion(m netlink.Message) bool {
	return slices.Contains([]netlink.HeaderType{unix.RTM_DELLINK, unix.RTM_DELADDR, unix.RTM_DELROUTE, unix.RTM_DELRULE}, m.Header.Type)
}
