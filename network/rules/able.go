package rules

import (
	"errors"
	"net/netip"
	"os"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/thread"
)

// Able checks whether the kernel has the features that a Host needs. It tests them in a temporary
// network namespace, so nothing changes on the host. A CodeUnsupported error names the missing
// feature in one sentence. Able also returns nil if the caller is not allowed to create a
// namespace.
func Able() (err error) {
	_ = thread.Run(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		err = firstError(
			func() error {
				return lacks("/proc/sys/net is read-only; in a container, `docker run` needs --security-opt systempaths=unconfined", rewrite(), unix.EROFS)
			},
			func() error {
				return lacks("the kernel has no veth devices: load its module veth", tryLink(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: "a"}, PeerName: "b"}))
			},
			func() error {
				return lacks("the kernel has no VXLAN devices: load its module vxlan", tryLink(&netlink.Vxlan{LinkAttrs: netlink.LinkAttrs{Name: passing}, VxlanId: passID, Port: passPort}))
			},
			func() error {
				f := newFilter("", false)
				defer f.close()
				return lacks("the kernel has no nftables, or only a part of it: load its modules nf_tables and nft_*", f.load([4]byte{169, 254, 1, 1}, newElements()))
			},
		)
		return nil
	})
	return err
}

// hasModulesForIPv6 tries the table and the latch for IPv6 in a temporary network namespace. Like
// Able, it assumes the best if the caller may not create one.
func hasModulesForIPv6() bool {
	var err error
	_ = thread.Run(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		f, t := newFilter("", true), newBatch()
		defer f.close()
		_, err = t.table(v6, 0, v6.ruleset(netip.AddrFrom4(gateway), true, true), newElements())
		err = errors.Join(err, f.send(t), netlink.XfrmPolicyAdd(latchPolicy()))
		return nil
	})
	return err == nil
}

// missing lists the errors with which the kernel reports a missing feature.
var missing = []error{unix.EOPNOTSUPP, unix.ENOENT, unix.EAFNOSUPPORT, unix.EPROTONOSUPPORT}

// lacks returns an error with the text what if err matches one of answers, which default to
// missing. It reports a permission error with its own text. It returns nil for any other error,
// which the real setup will then report.
func lacks(what string, err error, answers ...error) error {
	if len(answers) == 0 {
		answers = missing
	}
	is := func(e error) bool { return errors.Is(err, e) }
	switch {
	case slices.ContainsFunc(answers, is):
		return warden.Errorf(warden.CodeUnsupported, "", "%s", what)
	case is(os.ErrPermission):
		return warden.Errorf(warden.CodeUnsupported, "", "this host does not let the daemon set up networks: %w", err)
	}
	return nil
}

// rewrite tests whether sysctls are writable, by writing the current value of one back.
func rewrite() error {
	path := sysctl{name: "ipv4/ip_forward"}.path()
	is, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return os.WriteFile(path, is, 0)
}

func tryLink(l netlink.Link) error {
	rt, err := netlink.NewHandle(unix.NETLINK_ROUTE)
	if err != nil {
		return err
	}
	defer rt.Close()
	return rt.LinkAdd(l)
}
