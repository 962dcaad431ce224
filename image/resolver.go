//go:build linux

package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"
)

// resolver holds the host's settings for names, from hosts(5) and resolv.conf(5). Package net
// cannot keep them for a process without files, because it reads them again every five seconds. It
// still does the queries, and chooses among the addresses in an answer.
type resolver struct {
	hosts   map[string][]string // the addresses of each name in lower case
	servers []string            // with their ports
	search  []string
	tcp     bool

	ndots, attempts, seconds int
}

// readResolver takes an unreadable file as empty, like package net.
func readResolver() *resolver {
	hosts, _ := os.ReadFile("/etc/hosts")
	conf, _ := os.ReadFile("/etc/resolv.conf")
	hostname, _ := os.Hostname()
	return parseResolver(string(hosts), string(conf), hostname)
}

func parseResolver(hosts, conf, hostname string) *resolver {
	r := &resolver{hosts: map[string][]string{}, ndots: 1, attempts: 2, seconds: 5}
	eachEntry(hosts, func(address string, names []string) {
		for _, name := range names {
			if isAddress(address) {
				r.hosts[hostKey(name)] = append(r.hosts[hostKey(name)], address)
			}
		}
	})
	if _, domain, ok := strings.Cut(hostname, "."); ok {
		r.search = []string{domain}
	}
	eachEntry(conf, func(key string, values []string) {
		switch {
		case key == "nameserver" && isAddress(values[0]) && len(r.servers) < 3:
			r.servers = append(r.servers, net.JoinHostPort(values[0], "53"))
		case key == "search" || key == "domain":
			r.search = values
		case key == "options":
			for _, option := range values {
				for format, to := range map[string]*int{"ndots:%d": &r.ndots, "attempts:%d": &r.attempts, "timeout:%d": &r.seconds} {
					_, _ = fmt.Sscanf(option, format, to) // fails for another option
				}
				r.tcp = r.tcp || option == "use-vc"
			}
		}
	})
	if r.servers == nil {
		r.servers = []string{"127.0.0.1:53", "[::1]:53"}
	}
	return r
}

// eachEntry calls use for each line that has two words or more before its comment.
func eachEntry(text string, use func(first string, rest []string)) {
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		if words := strings.Fields(line); len(words) > 1 {
			use(words[0], words[1:])
		}
	}
}

func hostKey(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

func isAddress(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

// connect is like net.Dialer.DialContext.
func (r *resolver) connect(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	known := r.hosts[hostKey(host)]
	if isAddress(host) {
		known = []string{host}
	}
	var first error
	for _, ip := range known {
		d := net.Dialer{Timeout: connectTime / time.Duration(len(known))}
		c, err := d.DialContext(ctx, network, net.JoinHostPort(ip, port))
		if err == nil {
			return c, nil
		}
		first = cmp.Or(first, err)
	}
	if first != nil {
		return nil, first
	}
	end := time.Now().Add(connectTime)
	for _, name := range r.candidates(host) {
		for _, server := range slices.Repeat(r.servers, min(max(r.attempts, 1), 5)) {
			d := net.Dialer{Deadline: end, Resolver: r.at(server)}
			c, err := d.DialContext(ctx, network, net.JoinHostPort(name, port))
			lookup, failed := errors.AsType[*net.DNSError](err)
			if !failed {
				return c, err
			}
			lookup.Name, lookup.Server = host, server
			if first = cmp.Or(first, err); lookup.IsNotFound {
				break
			}
		}
	}
	return nil, first
}

// candidates returns the absolute names that host may stand for, in the order of their lookups.
func (r *resolver) candidates(host string) (names []string) {
	if strings.HasSuffix(host, ".") {
		return []string{host}
	}
	for _, domain := range r.search {
		if domain = hostKey(domain); domain != "" {
			names = append(names, host+"."+domain+".")
		}
	}
	if strings.Count(host, ".") >= r.ndots {
		return slices.Insert(names, 0, host+".")
	}
	return append(names, host+".")
}

// at returns a resolver for one attempt at one server. The attempt's time begins with this call.
func (r *resolver) at(server string) *net.Resolver {
	d := net.Dialer{Deadline: time.Now().Add(time.Duration(max(r.seconds, 1)) * time.Second)}
	return &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		if r.tcp {
			network = "tcp"
		}
		c, err := d.DialContext(ctx, network, server)
		if err == nil { // The caller is about to set a deadline of its own.
			time.AfterFunc(time.Until(d.Deadline), func() { _ = c.SetDeadline(d.Deadline) })
		}
		return c, err
	}}
}
