package netshare

import (
	"context"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"warden/internal/network/egress"
	"warden/taskspec"
)

// choose resolves the share's server, and returns an address that the zone's egress list allows.
// Under a list, it also fixes the share's port, because the kernel would try others.
func choose(ctx context.Context, s *taskspec.Share, list *egress.List, zone string) (netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, silenceMax)
	defer cancel()
	all, err := net.DefaultResolver.LookupNetIP(ctx, "ip", s.Server)
	if err != nil {
		return netip.Addr{}, err
	}
	// As in Docker, an address of IPv4 comes first.
	wants4 := !strings.HasSuffix(s.Options["proto"], "6")
	other := func(a netip.Addr) bool { return a.Unmap().Is4() != wants4 }
	all = append(slices.DeleteFunc(slices.Clone(all), other), all...)
	i := slices.IndexFunc(all, func(a netip.Addr) bool { return list.Allows(callOf(s, a)) })
	if i < 0 {
		return netip.Addr{}, egress.Refusal(zone, callOf(s, all[0]))
	}
	if list != nil && !usesPortmapper(s) {
		s.Options["port"] = strconv.Itoa(int(portOf(s)))
	}
	return all[i].Unmap(), nil
}

// usesPortmapper reports whether the share has NFS version 3, whose server names further ports.
func usesPortmapper(s *taskspec.Share) bool {
	return s.Type == taskspec.ShareNFS && !strings.HasPrefix(s.Options["vers"], "4")
}

func portOf(s *taskspec.Share) uint16 {
	if port, err := strconv.ParseUint(s.Options["port"], 10, 16); err == nil && port != 0 {
		return uint16(port)
	}
	if s.Type == taskspec.ShareCIFS {
		return 445
	}
	return 2049
}

// callOf returns what an egress list must allow for a mount of the share from an address.
func callOf(s *taskspec.Share, a netip.Addr) egress.Rule {
	if usesPortmapper(s) {
		return egress.Host(a)
	}
	return egress.Call(netip.AddrPortFrom(a, portOf(s)), egress.TCP)
}

// callsFile is the file in the task's directory that lists the result of callOf for each share.
const callsFile = "share-calls"

func noteCalls(dir string, calls []string) error {
	path := filepath.Join(dir, callsFile)
	if err := os.WriteFile(path+".new", []byte(strings.Join(calls, "\n")), 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

// Calls returns what an egress list must allow for the shares of the task in dir, or nil if the
// mounter has not noted that yet. It reads only a local file.
func Calls(dir string) []egress.Rule {
	text, _ := os.ReadFile(filepath.Join(dir, callsFile))
	calls, _ := egress.ParseAll([]string{string(text)}) // Only the mounter writes the file.
	return calls
}
