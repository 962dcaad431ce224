package etcfile

import (
	"testing"

	"warden/taskspec"
)

func TestResolvConf(t *testing.T) {
	const host = "# a comment\nnameserver 10.0.0.1\nsearch a.example b.example\noptions timeout:1\noptions rotate\n"
	for _, c := range []struct {
		own  bool
		c    taskspec.Container
		want string
	}{
		{true, taskspec.Container{}, "nameserver 127.0.0.11\nsearch a.example b.example\noptions ndots:0\n"},
		{true, taskspec.Container{DNSSearches: []string{"."}}, "nameserver 127.0.0.11\noptions ndots:0\n"},
		{true, taskspec.Container{DNSSearches: []string{"c.example"}, DNSOptions: []string{"ndots:2"}}, "nameserver 127.0.0.11\nsearch c.example\noptions ndots:0 ndots:2\n"},
		{false, taskspec.Container{DNSServers: []string{"10.0.0.2"}}, "nameserver 10.0.0.2\nsearch a.example b.example\noptions timeout:1 rotate\n"},
		{false, taskspec.Container{DNSSearches: []string{"c.example"}}, "nameserver 10.0.0.1\nsearch c.example\noptions timeout:1 rotate\n"},
	} {
		if got := string(ResolvConf([]byte(host), c.own, c.c)); got != c.want {
			t.Errorf("ResolvConf(own: %t, %+v) = %q, want %q", c.own, c.c, got, c.want)
		}
	}
}
