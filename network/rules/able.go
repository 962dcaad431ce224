package rules

import (
	"errors"
	"os"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/thread"
)

// Able tries in a new network namespace whether this host has what a Host needs. The namespace ends with the call, so nothing changes on the host.
// Errors: CodeUnsupported says in one sentence what is missing. nil can also mean that the caller may not make a namespace.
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

// missing are the kernel's answers where it does not have something.
var missing = []error{unix.EOPNOTSUPP, unix.ENOENT, unix.EAFNOSUPPORT, unix.EPROTONOSUPPORT}

// lacks returns what if err is one of the answers; without answers, of missing. A refusal is told as it is. Another error is left to the real thing.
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

// rewrite writes a setting of the namespace as it is.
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
