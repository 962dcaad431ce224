package fuzz_test

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/discovery"
)

func noVariables(string) string { return "" }

// checkFound wants a printable error, or addresses that mean the same when they are read again.
func checkFound(t *testing.T, s *discovery.Source) {
	found, err := s.Find(t.Context())
	if err != nil {
		if !warden.Printable(err.Error()) {
			t.Fatalf("Find = %q, want printable text", err)
		}
		return
	}
	for _, address := range found {
		if _, _, err := net.SplitHostPort(address); err != nil || !warden.Printable(address) || len(found) > discovery.AddressesMax {
			t.Fatalf("Find = %q, want at most %d addresses of the form HOST:PORT", found, discovery.AddressesMax)
		}
		again, err := discovery.Parse(address, noVariables)
		if err != nil {
			t.Fatalf("Parse(%q) = %v", address, err)
		}
		if got, err := again.Find(t.Context()); !slices.Equal(got, []string{address}) {
			t.Fatalf("Find(%q) = %q, %v", address, got, err)
		}
	}
}

// FuzzDiscoveryURL parses any text. Only a list is resolved, so no server is asked.
func FuzzDiscoveryURL(f *testing.F) {
	for _, seed := range []string{"a,192.0.2.[1:3]:5,[::1]", "nodes://a.", "file:///a%20b", "dns://s:53/_a._tcp.b,c:1", "etcd+https://a,b:1/x/y", "zk://u:p@a/x", "consul://a"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		switch s, err := discovery.Parse(text, noVariables); {
		case err != nil:
			if warden.CodeOf(err) != warden.CodeUsage || !warden.Printable(err.Error()) {
				t.Fatalf("Parse(%q) = %q, want a printable [usage]", text, err)
			}
		case s.Fixed():
			checkFound(t, s)
		case !warden.Printable(s.String()) || s.Registers() && strings.Contains(s.String(), "@"):
			t.Fatalf("Parse(%q) = %q, want printable text without credentials", text, s)
		}
	})
}

// FuzzDiscoveryFile reads any file of addresses.
func FuzzDiscoveryFile(f *testing.F) {
	f.Add([]byte("\ufeff# managers\r\n\r\n192.0.2.1 # one\r\nm[01:03].example:5\r\n[fe80::1%eth0]:1"))
	f.Add([]byte("\xff\xfea\x00\n\x00"))
	path := filepath.Join(f.TempDir(), "managers")
	s, err := discovery.Parse("file://"+path, noVariables)
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, content []byte) {
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		checkFound(t, s)
	})
}
