package rules

import (
	"errors"
	"sync"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// guard puts back at once what others often take away: policy rules, which systemd-networkd deletes when it starts, and rules of the packet
// filter, which a firewall replaces when it is loaded again. Until the next Mend no packet of a task would find its way.
//
// It asks for the packet filter's generation again and again, which takes microseconds. To be told of changes would cost much more: as soon as
// anybody listens, the kernel writes a message for each element of each set that anybody changes.
type guard struct {
	socket *nl.NetlinkSocket
	stop   chan struct{}
	all    sync.WaitGroup
}

// glance is the time between two questions for the generation.
const glance = 200 * time.Millisecond

// watch starts the guard if there is none.
func (h *Host) watch() error {
	if h.guard != nil || h.cfg.unguarded {
		return nil
	}
	g := &guard{stop: make(chan struct{})}
	if err := inside(h.cfg.Netns, func() (err error) {
		g.socket, err = nl.Subscribe(unix.NETLINK_ROUTE, unix.RTNLGRP_IPV4_RULE)
		return err
	}); err != nil {
		return err
	}
	h.guard = g
	g.all.Go(func() { // ends with stop
		tick := time.NewTicker(glance)
		defer tick.Stop()
		for seen := uint32(0); ; {
			select {
			case <-tick.C:
				seen = h.glance(seen)
			case <-g.stop:
				return
			}
		}
	})
	g.all.Go(func() { // ends when the socket is closed
		for {
			all, _, err := g.socket.Receive()
			if err != nil && !errors.Is(err, unix.ENOBUFS) && !errors.Is(err, unix.EINTR) {
				return
			}
			for _, m := range all {
				if m.Header.Type == unix.RTM_DELRULE {
					h.restore()
				}
			}
		}
	})
	return nil
}

// glance mends the packet filter if it has another generation than it should, and than was seen before. It returns the one that it saw before
// it mended: a firewall that is loaded again makes many changes, and one may have come meanwhile. What failed is tried again.
func (h *Host) glance(seen uint32) uint32 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.isLoaded {
		return seen
	}
	now, err := h.filter.now()
	if err == nil && (now != seen && now != h.filter.generation || h.filter.hasWrongOwner()) {
		err = h.filter.mend(h.elements, h.loadFilter)
	}
	if err != nil {
		return seen
	}
	return now
}

// restore is the guard's part of Mend. What it cannot do, Mend reports.
func (h *Host) restore() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.isLoaded {
		_ = h.policy()
	}
}

// end returns when the guard has ended. The caller must not hold the lock that restore takes.
func (g *guard) end() {
	if g != nil {
		close(g.stop)
		g.socket.Close()
		g.all.Wait()
	}
}
