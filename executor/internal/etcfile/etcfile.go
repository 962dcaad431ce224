// Package etcfile generates the contents of a task's /etc/resolv.conf and /etc/hosts. The executors
// put the files in place.
package etcfile

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"warden/executor"
	"warden/taskspec"
)

// ResolvConf returns a resolv.conf(5) with the DNS settings of c. Settings that c leaves open
// come from host, which is the node's file. If own is true, the only server is executor.Nameserver,
// which forwards queries to the servers of c.
func ResolvConf(host []byte, own bool, c taskspec.Container) []byte {
	servers, searches, options := c.DNSServers, either(c.DNSSearches, executor.SearchDomains(host)), c.DNSOptions
	if own {
		// The last value of an option wins, so the service can override ndots.
		servers, options = []string{executor.Nameserver}, append([]string{"ndots:0"}, options...)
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

// Hosts returns a hosts(5) file that begins with known and continues with the hostname and the
// entries. If known is empty, the file begins with the usual lines for localhost.
func Hosts(known []byte, hostname string, addresses []string, entries []taskspec.HostEntry) []byte {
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

const nameFileMax = 1 << 20 // limit for reading either file of the host, in bytes

// Read returns up to nameFileMax bytes of a file of the host, or nil if the file cannot be
// opened.
func Read(path string) []byte {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	b, _ := io.ReadAll(io.LimitReader(f, nameFileMax))
	return b
}
