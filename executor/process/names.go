package process

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"

	"warden/executor"
	"warden/taskspec"
)

// What a task finds in /etc/resolv.conf and /etc/hosts.

const nameFileMax = 1 << 20 // bytes that are read of such a file

// resolvConf returns the task's /etc/resolv.conf where it is another than the node's, else nil.
func (j initJob) resolvConf() []byte {
	c := j.Container
	if j.Network != taskspec.NetworkOwn && len(c.DNSServers)+len(c.DNSSearches)+len(c.DNSOptions) == 0 {
		return nil
	}
	return resolvConfOf(readNames("/etc/resolv.conf"), j.Network == taskspec.NetworkOwn, c)
}

// resolvConfOf returns a resolv.conf(5) with what c asks for, and the rest as in host. With own, the only server is that of the task's network, which
// asks the servers of c itself. Pure.
func resolvConfOf(host []byte, own bool, c taskspec.Container) []byte {
	servers, searches, options := c.DNSServers, either(c.DNSSearches, executor.SearchDomains(host)), c.DNSOptions
	if own {
		servers, options = []string{executor.Nameserver}, append([]string{"ndots:0"}, options...) // of two values the last counts
	}
	var theirs struct{ servers, options []string }
	for line := range strings.Lines(string(host)) {
		f := strings.Fields(line)
		switch {
		case len(f) < 2:
		case f[0] == "nameserver":
			theirs.servers = append(theirs.servers, f[1])
		case f[0] == "options":
			theirs.options = append(theirs.options, f[1:]...)
		}
	}
	if !own {
		servers, options = either(servers, theirs.servers), either(options, theirs.options)
	}
	if slices.Equal(searches, []string{"."}) { // the service asks for no search domain
		searches = nil
	}
	var b bytes.Buffer
	for _, s := range servers {
		fmt.Fprintln(&b, "nameserver", s)
	}
	for _, line := range [][]string{append([]string{"search"}, searches...), append([]string{"options"}, options...)} {
		if len(line) > 1 {
			fmt.Fprintln(&b, strings.Join(line, " "))
		}
	}
	return b.Bytes()
}

func either(a, b []string) []string {
	if len(a) > 0 {
		return a
	}
	return b
}

// hosts returns the /etc/hosts of a task that has a name or entries of its own, else nil. Its name is that of its address, or of the loopback.
func (j initJob) hosts() []byte {
	if !j.FromImage && j.Container.Hostname == "" && len(j.Container.Hosts) == 0 {
		return nil
	}
	var known []byte
	if j.Network != taskspec.NetworkOwn && j.Network != taskspec.NetworkNone {
		known = readNames("/etc/hosts")
	}
	return hostsOf(known, j.Hostname, ownAddresses(j.Network), j.Container.HostsOn(executor.Loopback))
}

// hostsOf returns a hosts(5) with known at its beginning, or the loopback where that is empty. Pure.
func hostsOf(known []byte, hostname string, addresses []string, entries []taskspec.HostEntry) []byte {
	b := bytes.NewBuffer(bytes.TrimRight(known, "\n"))
	if b.Len() == 0 {
		b.WriteString("127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback")
	}
	b.WriteString("\n")
	for _, a := range addresses {
		fmt.Fprintln(b, a, hostname)
	}
	for _, e := range entries {
		fmt.Fprintln(b, e.Address, e.Name)
	}
	return b.Bytes()
}

// ownAddresses returns the addresses that a task's hostname stands for.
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

// readNames reads the beginning of a file of the host; nothing where it cannot.
func readNames(path string) []byte {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	b, _ := io.ReadAll(io.LimitReader(f, nameFileMax))
	return b
}
