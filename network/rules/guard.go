package rules

import (
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// guard quickly restores two things that other programs often delete: policy rules, which
// systemd-networkd removes when it starts, and packet filter rules, which a firewall replaces when
// it reloads. It also moves the policy rules before those of a VPN that has just started. Without
// the guard, tasks would have no connectivity until the next Mend.
//
// The guard polls the generation number of the packet filter, which takes microseconds. Subscribing
// to changes would cost much more: once there is a subscriber, the kernel writes a message for
// every changed element of every set.
type guard struct {
	socket *nl.NetlinkSocket
	filter int // the netlink socket that asks for the generation
	stop   chan struct{}
	all    sync.WaitGroup
}

// glance is the interval at which the guard polls the generation number.
const glance = 200 * time.Millisecond

// watch starts the guard unless it is already running.
func (h *Host) watch() error {
	if h.guard != nil || h.cfg.unwatched {
		return nil
	}
	g := &guard{stop: make(chan struct{})}
	if err := inside(h.cfg.Netns, func() (err error) {
		if g.filter, err = openSocket(); err != nil {
			return err
		}
		if g.socket, err = nl.Subscribe(unix.NETLINK_ROUTE, unix.RTNLGRP_IPV4_RULE, unix.RTNLGRP_IPV6_RULE); err != nil {
			unix.Close(g.filter)
		}
		return err
	}); err != nil {
		return err
	}
	h.guard = g
	g.all.Go(func() { // ends when g.stop is closed
		tick := time.NewTicker(glance)
		defer tick.Stop()
		defer unix.Close(g.filter)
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
			if err != nil || slices.ContainsFunc(all, disturbs) {
				h.restore()
			}
		}
	})
	return nil
}

// disturbs reports whether a message says that a policy rule is gone, or that another program has
// added one.
func disturbs(m syscall.NetlinkMessage) bool {
	attributes := m.Data[min(len(m.Data), unix.SizeofRtMsg):]
	return m.Header.Type == unix.RTM_DELRULE || !slices.Equal(attribute(attributes, unix.FRA_PROTOCOL), []byte{protocolOurs})
}

// glance repairs the packet filter if its generation is neither the expected one nor seen, the
// result of the previous call.
//
// It returns the generation from before the repair, because a reloading firewall makes many
// changes, and one may have happened during the repair. After an error it returns seen, so that the
// next call retries.
func (h *Host) glance(seen uint32) uint32 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.isLoaded {
		return seen
	}
	now, err := h.generation()
	if err == nil && (now != seen && now != h.filter.generation || h.filter.hasWrongOwner()) {
		err = h.mendFilter()
	}
	if err != nil {
		return seen
	}
	return now
}

// generation returns the generation of the packet filter. The caller holds h.mu.
func (h *Host) generation() (uint32, error) {
	if h.guard == nil {
		return h.filter.now()
	}
	return generationOn(h.guard.filter)
}

// restore puts the policy rules in place. It ignores errors, which the next Mend reports.
func (h *Host) restore() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.isLoaded {
		_ = h.policy()
	}
}

// end stops the guard and waits for its goroutines. The caller must not hold Host.mu.
func (g *guard) end() {
	if g != nil {
		close(g.stop)
		g.socket.Close()
		g.all.Wait()
	}
}
