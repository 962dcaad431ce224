package rules

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden"
)

// `nft flush ruleset` removes Warden's table unless the table has an owner. The latch stops the
// traffic of tasks until the table is back, even if no process of Warden runs:
//
//  1. A BPF program sets markUnfiltered on each packet that arrives on one of Warden's devices.
//  2. The table's first rule clears that mark.
//  3. A policy rule discards the packets that still have it.
//
// The kernel finds the route to the host's own addresses before it reaches the policy rule. Such
// packets fail the reverse-path check instead, which uses the mark because of src_valid_mark. IPv6
// has no such check, so there an IPsec policy blocks the mark.
//
// The packets are dropped silently, so TCP sends them again. A kernel that cannot run the program
// has no latch.
//
// The program also drops all protocols that no table sees, except ARP. That includes IPv6, unless
// the device carries it. The sysctl disable_ipv6 is not enough, because a write to
// net.ipv6.conf.all changes it on every device.

func latchProgram(carriesIPv6 bool) []instruction {
	// EtherTypes, as a little-endian machine loads them
	const ipv4, ipv6, arp = 0x0008, 0xdd86, 0x0608
	second := int32(ipv4)
	if carriesIPv6 {
		second = ipv6
	}
	return []instruction{
		{bpfLoad, 0x12, bpfProtocol, 0}, // r2 = the packet's protocol
		{bpfIfEqual, 0x02, 4, ipv4},     // go on at the mark
		{bpfIfEqual, 0x02, 3, second},
		{bpfIfEqual, 0x02, 2, arp},
		{bpfSet, 0x00, 0, bpfDrop},
		{unix.BPF_JMP | unix.BPF_EXIT, 0, 0, 0},
		{bpfSet, 0x02, 0, markUnfiltered},
		{bpfStore, 0x21, bpfMark, 0}, // the packet's mark = r2
		{bpfSet, 0x00, 0, bpfGoOn},
		{unix.BPF_JMP | unix.BPF_EXIT, 0, 0, 0},
	}
}

// latchRule returns the policy rule `fwmark 0xd5 blackhole`.
func (v family) latchRule(priority int) *netlink.Rule {
	r := v.policyRule(priority, unix.RT_TABLE_UNSPEC, markUnfiltered, ^uint32(0), nil)
	r.Type = unix.FR_ACT_BLACKHOLE
	return r
}

// latchPolicy returns the IPsec policy `dir in mark 0xd5 action block`.
func latchPolicy() *netlink.XfrmPolicy {
	all := ipNet(v6.everywhere())
	return &netlink.XfrmPolicy{Src: all, Dst: all, Dir: netlink.XFRM_DIR_IN, Action: netlink.XFRM_POLICY_BLOCK,
		Mark: &netlink.XfrmMark{Value: markUnfiltered, Mask: ^uint32(0)}}
}

// latchInput makes latchPolicy come and go with Warden's policy rules for IPv6. present has the
// kernel's rules. A host that never had these rules does not load the modules for IPsec.
func (h *Host) latchInput(present []netlink.Rule, wanted []*netlink.Rule) error {
	err := inside(h.cfg.Netns, func() error {
		switch {
		case len(wanted) > 0:
			// The kernel writes an audit record even for a failed attempt to add a policy.
			if has, err := netlink.XfrmPolicyGet(latchPolicy()); err == nil && has.Action == netlink.XFRM_POLICY_BLOCK {
				return nil
			}
			return netlink.XfrmPolicyUpdate(latchPolicy())
		case slices.ContainsFunc(present, func(r netlink.Rule) bool { return r.Protocol == protocolOurs }):
			return ignore(netlink.XfrmPolicyDel(latchPolicy()), unix.ENOENT)
		}
		return nil
	})
	return warden.Wrap("changing the IPsec policy that guards the host's programs", err)
}

// LacksLatch reports whether the host has turned out not to run BPF programs.
func (h *Host) LacksLatch() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.filter.isBlind
}

// latch sets up or repairs the latch of one device, and turns IPv6 on or off there. It ignores a
// device that has vanished with its task.
func (h *Host) latch(link netlink.Link) error {
	name := link.Attrs().Name
	carriesIPv6 := h.filter.hasIPv6 && !strings.HasPrefix(name, tunnels[:3])
	program, settings := latchProgram(carriesIPv6), []sysctl{conf6(name, "disable_ipv6", 1)}
	if carriesIPv6 {
		settings = append(quietIPv6(name), conf6(name, "force_forwarding", 1))
	}
	err := inside(h.cfg.Netns, func() error {
		if err := setAll(settings...); err != nil || h.filter.isBlind {
			return err
		}
		conf := "ipv4/conf/" + name + "/"
		if err := setAll(sysctl{conf + "src_valid_mark", 1}, sysctl{conf + "rp_filter", 2}); err != nil {
			return err
		}
		if has, _ := hasProgram(h.rt.Handle, link, netlink.HANDLE_MIN_INGRESS, program); has {
			return nil
		}
		_, err := attachProgram(link, netlink.HANDLE_MIN_INGRESS, program)
		return err
	})
	if err = ignore(err, os.ErrNotExist, unix.ENODEV); err != nil {
		return fmt.Errorf("making %s depend on the packet filter: %w", name, err)
	}
	return nil
}
