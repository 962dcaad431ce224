package executor

import (
	"io"
	"os"
	"slices"
	"strings"
)

// Loopback is the address of the node for a task that shares its network. Executors put it in place
// of taskspec.HostGateway. For a task with taskspec.NetworkOwn, the caller of Start has already
// replaced HostGateway with the node's address in the cluster's pools.
const Loopback = "127.0.0.1"

const resolvConfMax = 1 << 20 // limit for reading the node's resolv.conf, in bytes

// NodeSearchDomains returns the DNS search domains of this node, which a task inherits unless its
// service names some. It returns nil if /etc/resolv.conf names none or cannot be read.
func NodeSearchDomains() []string {
	f, err := os.Open("/etc/resolv.conf")
	if err != nil {
		return nil
	}
	defer f.Close()
	conf, _ := io.ReadAll(io.LimitReader(f, resolvConfMax))
	return SearchDomains(conf)
}

// SearchDomains returns the domains of the last "search" or "domain" line in a resolv.conf(5). It
// omits the root domain, which systemd-resolved writes when it has no other domain.
func SearchDomains(conf []byte) (domains []string) {
	for line := range strings.Lines(string(conf)) {
		if i := strings.IndexAny(line, "#;"); i >= 0 {
			line = line[:i]
		}
		switch f := strings.Fields(line); {
		case len(f) < 2:
		case f[0] == "search":
			domains = f[1:]
		case f[0] == "domain":
			domains = f[1:2]
		}
	}
	return slices.DeleteFunc(domains, func(d string) bool { return d == "." })
}
