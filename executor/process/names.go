package process

import (
	"net"

	"warden/executor"
	"warden/executor/internal/etcfile"
	"warden/taskspec"
)

// This file decides on a task's /etc/resolv.conf and /etc/hosts.

// resolvConf returns the task's /etc/resolv.conf, or nil if the task uses the node's file
// unchanged.
func (j initJob) resolvConf() []byte {
	c := j.Container
	if j.Network != taskspec.NetworkOwn && len(c.DNSServers)+len(c.DNSSearches)+len(c.DNSOptions) == 0 {
		return nil
	}
	return etcfile.ResolvConf(etcfile.Read("/etc/resolv.conf"), j.Network == taskspec.NetworkOwn, c)
}

// hosts returns the task's /etc/hosts, or nil for a host program without its own hostname or host
// entries. The hostname resolves to the task's own addresses, or to the loopback address if it has
// none.
func (j initJob) hosts() []byte {
	if !j.FromImage && j.Container.Hostname == "" && len(j.Container.Hosts) == 0 {
		return nil
	}
	var known []byte
	if j.Network != taskspec.NetworkOwn && j.Network != taskspec.NetworkNone {
		known = etcfile.Read("/etc/hosts")
	}
	return etcfile.Hosts(known, j.Hostname, ownAddresses(j.Network), j.Container.HostsOn(executor.Loopback))
}

// ownAddresses returns the addresses that the task's hostname resolves to.
func ownAddresses(network string) (addresses []string) {
	if network == taskspec.NetworkOwn {
		all, _ := net.InterfaceAddrs()
		for _, a := range all {
			if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
				addresses = append(addresses, n.IP.String())
			}
		}
	}
	if len(addresses) == 0 {
		return []string{"127.0.0.1"}
	}
	return addresses
}
