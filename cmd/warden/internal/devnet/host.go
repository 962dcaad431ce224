package devnet

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// NameServers returns the servers in the text of a resolv.conf, each once.
func NameServers(resolvConf string) (servers []netip.AddrPort) {
	for line := range strings.Lines(resolvConf) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == "nameserver" {
			if ip, err := netip.ParseAddr(f[1]); err == nil && !ip.IsUnspecified() {
				servers = append(servers, netip.AddrPortFrom(ip, 53))
			}
		}
	}
	return unique(servers)
}

// LoopbackPorts returns the ports on the loopback that the values name, each once. A value is a
// list with commas of URLs or HOST:PORT, as in the settings for proxies and mirrors.
func LoopbackPorts(values ...string) (ports []netip.AddrPort) {
	for text := range strings.SplitSeq(strings.Join(values, ","), ",") {
		if _, rest, isURL := strings.Cut(text, "://"); isURL {
			text = rest
		}
		if u, err := url.Parse("//" + text); err == nil {
			if port, err := netip.ParseAddrPort(strings.Replace(u.Host, "localhost:", "127.0.0.1:", 1)); err == nil && port.Addr().IsLoopback() {
				ports = append(ports, port)
			}
		}
	}
	return unique(ports)
}

func unique(all []netip.AddrPort) []netip.AddrPort {
	slices.SortFunc(all, netip.AddrPort.Compare)
	return slices.Compact(all)
}
