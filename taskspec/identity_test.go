package taskspec_test

import (
	"fmt"
	"strings"
	"testing"

	"warden"
	"warden/taskspec"
)

// wantRefusal wants an error with the text, or no error if the text is empty.
func wantRefusal(t *testing.T, call string, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Errorf("%s = %v, want %q", call, err, text)
	}
}

// Each name is refused with the text under which it is listed; the names under "" are accepted.
func TestIdentityNames(t *testing.T) {
	for want, names := range map[string][]string{
		"":               {"db", "Shop_DB", "localhost-proxy", "3scale", "cafe"},
		"has a dot":      {"bank.example", "127.0.0.1"},
		"loopback":       {"localhost", "LocalHost", "IP6-localhost", "ip6-loopback", "localhost6"},
		"IP address":     {"0", "2130706433", "0X7F000001"},
		"not a DNS name": {"", "a,OU=pci", "a/b", "*"},
	} {
		for _, name := range names {
			wantRefusal(t, "CheckIdentityName("+name+")", taskspec.CheckIdentityName(name), want)
		}
	}
	longest := strings.Repeat("a.", 126) + "a"
	for want, names := range map[string][]string{
		"":           {"host", "shop_db.example.org", "xn--bcher-kva.example", "localhost.example.org", longest},
		"wildcard":   {"*", "*.example.org"},
		"loopback":   {"localhost", "db.localhost", "localhost.localdomain"},
		"IP address": {"10.0.0.1", "127.1", "::1"},
		"limit":      {longest + "a"},
		"each part":  {"", "DB.org", "db.org.", "a..org", "-a.org", "bücher.example", "a.org\x00.b.org", "a.org\n", strings.Repeat("a", 64) + ".org"},
	} {
		for _, name := range names {
			wantRefusal(t, "CheckIdentityDNS("+name+")", taskspec.CheckIdentityDNS(name), want)
		}
	}
}

func numberedNames(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("n%03d.example.org", i))
	}
	return names
}

func TestZonesAllowDNSNames(t *testing.T) {
	// The last three entries are invalid, and must allow nothing.
	p := taskspec.Policy{IdentityDNS: []string{"*.shop.example", "db.example", "*", "db", "*.localhost"}}
	for name, want := range map[string]bool{"a.shop.example": true, "a.b.shop.example": true, "db.example": true,
		"shop.example": false, "myshop.example": false, "*.shop.example": false, "a.db.example": false, "db": false, "a.localhost": false} {
		if got := p.AllowsIdentityDNS(name); got != want {
			t.Errorf("AllowsIdentityDNS(%q) = %v, want %v", name, got, want)
		}
	}
	for pattern, want := range map[string]string{"*.internal": "", "db.example": "", "*": "a * stands", "a*.org": "a * stands", "*.*.org": "a * stands",
		"*.": "each part", "db": "no dot", "*.localhost": "loopback", "*.0.0.1": "IP address"} {
		wantRefusal(t, "CheckIdentityPatterns("+pattern+")", taskspec.CheckIdentityPatterns([]string{pattern}), want)
	}
	wantRefusal(t, "CheckIdentityPatterns(256 names)", taskspec.CheckIdentityPatterns(numberedNames(256)), "")
	wantRefusal(t, "CheckIdentityPatterns(257 names)", taskspec.CheckIdentityPatterns(numberedNames(257)), "limit")
}

// CheckIdentity refuses a bad owner, mode, signal or DNS name. A task with an identity must leave
// room for one more variable, and keep files and mounts out of /run/identity.
func TestCheckIdentity(t *testing.T) {
	for want, id := range map[string]taskspec.Identity{
		"":             {UID: 65535, GID: 65535, Mode: 0o777, Signal: "SIGHUP", DNSNames: numberedNames(warden.IdentityDNSMax)},
		"gid 65536":    {UID: 65536},
		"gid 65537":    {GID: 65537},
		"mode":         {Mode: 0o4400},
		"not exist":    {Signal: "SIGNONE"},
		"can handle":   {Signal: "SIGKILL"},
		"limit is 100": {DNSNames: numberedNames(warden.IdentityDNSMax + 1)},
		"no dot":       {DNSNames: []string{"db"}},
		"repeated":     {DNSNames: []string{"a.org", "a.org"}},
	} {
		wantRefusal(t, fmt.Sprintf("CheckIdentity(%v)", id), taskspec.CheckIdentity("web", taskspec.Spec{Identity: &id}), want)
	}
	for n, want := range map[int]string{warden.EnvMax - 1: "", warden.EnvMax: "the node adds"} {
		s := taskspec.Spec{Identity: &taskspec.Identity{}, Program: taskspec.Program{Env: make([]string, n)}}
		wantRefusal(t, fmt.Sprintf("CheckIdentity(%d variables)", n), taskspec.CheckIdentity("web", s), want)
	}
	for target, want := range map[string]string{"/run/identity": "is for", "/run/identity/key.pem": "is for", "/run/identity2": ""} {
		file := []taskspec.File{{Target: target}}
		for _, s := range []taskspec.Spec{{Files: file}, {Configs: file}, {Program: taskspec.Program{Mounts: []taskspec.Mount{{Target: target}}}}} {
			wantRefusal(t, "CheckIdentity(no identity)", taskspec.CheckIdentity("a.b", s), "")
			s.Identity = &taskspec.Identity{}
			wantRefusal(t, "CheckIdentity("+target+")", taskspec.CheckIdentity("web", s), want)
		}
	}
}
