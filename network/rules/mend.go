package rules

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"warden"
	"warden/api"
)

// Mend compares the host's network with its desired state and repairs the differences. It returns
// the problems that only an operator can solve. It reads the elements of the packet filter only if
// somebody has changed the filter since the last call. It also repeats failed cuts of connections.
func (h *Host) Mend(ctx context.Context) ([]*api.NetworkFinding, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	uncut := h.cutter.repeat()
	if h.own.address == 0 {
		return nil, uncut
	}
	err := firstError(
		h.devices,
		func() error { return h.mendTasks(ctx) },
		func() error { return h.filter.mendEgress(h.rt.Handle, h.loadFilter) },
		h.mendFilter,
		h.forwardIPv6,
		func() error { return h.sync() },
		h.watch,
	)
	if err != nil {
		h.isLoaded = false
		return nil, warden.Wrap("repairing the host's network", errors.Join(err, ctx.Err()))
	}
	h.isLoaded = true
	findings, err := h.findings()
	return findings, errors.Join(err, uncut)
}

// findings returns the problems that only an operator can fix.
func (h *Host) findings() ([]*api.NetworkFinding, error) {
	all := slices.Concat(h.filter.blocked, h.filter.firewalld.findings())
	if f, err := h.filter.legacy(); err != nil {
		return nil, warden.Wrap("reading the host's legacy iptables rules", err)
	} else if f != nil {
		all = append(all, f)
	}
	return append(all, h.overlapFindings()...), nil
}

// mendTasks recreates or reconfigures the missing and broken devices of tasks. It skips a task
// whose namespace is gone, because that task has ended and Detach will clean it up.
func (h *Host) mendTasks(ctx context.Context) error {
	all, err := h.rt.LinkList()
	if err != nil {
		return err
	}
	there := map[string]netlink.Link{}
	for _, link := range all {
		there[link.Attrs().Name] = link
	}
	for _, l := range h.cluster.locals {
		link := there[taskDevice(l.address)]
		if link != nil {
			if err := h.latch(link); err != nil {
				return err
			}
		}
		isUp := link != nil && link.Attrs().MTU == h.taskMTU(l) && link.Attrs().Flags&unix.IFF_UP != 0
		if (isUp && l.hasIPv6 == h.givesIPv6(l)) || l.netns == "" {
			continue
		}
		if _, err := os.Stat(l.netns); err != nil || ctx.Err() != nil {
			continue
		}
		if err := h.plug(l); err != nil {
			return fmt.Errorf("task %s: %w", l.TaskID, err)
		}
	}
	h.ipv6.isSettled = true
	return nil
}

// Remove undoes everything that the Host has set up. It does not remove the tunnels.
func (h *Host) Remove() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	err := errors.Join(h.unforward(h.elements.has[setClosed]), h.unforwardIPv6(), h.filter.remove(), h.filter.closeNeighbours())
	h.clear()
	h.own, h.ipv6, h.filter.hasIPv6 = settings{}, ipv6State{}, false
	// If another firewall keeps NAT active, existing UDP flows would still be sent to the tasks'
	// addresses.
	h.cutter.cut(sweep{recheck: true})
	all, listed := h.rt.LinkList()
	err = errors.Join(err, listed)
	for _, link := range all {
		if name := link.Attrs().Name; name == passing || strings.HasPrefix(name, tasks[:3]) && strings.HasPrefix(link.Attrs().Alias, aliasOurs) {
			err = errors.Join(err, ignore(h.rt.LinkDel(link), unix.ENODEV))
		}
	}
	return warden.Wrap("removing the host's network", errors.Join(err, h.removeRoutes()))
}
