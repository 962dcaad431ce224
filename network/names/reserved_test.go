package names

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"warden/api"
)

func TestReservedNamesAreNotForwarded(t *testing.T) {
	file := filepath.Join(t.TempDir(), "resolv.conf")
	if err := os.WriteFile(file, []byte("search node.example\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s := New(Config{Resolvers: file})
	s.Reserve(func(name string, _, searches []string) bool { return name == "db."+strings.Join(searches, "") })
	for reserved, searches := range map[string][]string{"DB.node.example.": nil, "db.own.example.": {"own.example"}} {
		task := newClient(s, &api.Task{Spec: &api.TaskSpec{Container: &api.Container{DnsSearches: searches, Hostname: "web.other.example"}}})
		for name, want := range map[string]bool{reserved: false, "db.other.example.": true} {
			query, err := new(dns.Msg).SetQuestion(name, dns.TypeA).Pack()
			if got := task.judge(query, dns.MinMsgSize).outside != nil; err != nil || got != want {
				t.Errorf("judge(%s) forwards = %v, %v, want %v", name, got, err, want)
			}
		}
	}
}

func TestTheDomainOfTheHostNameIsASearchDomain(t *testing.T) {
	s := New(Config{Resolvers: os.DevNull})
	withDomain := &api.Task{Spec: &api.TaskSpec{Container: &api.Container{Hostname: "web.shop.example"}}}
	if got := s.outside.searchesOf(withDomain); len(got) != 1 || got[0] != "shop.example" {
		t.Errorf("searchesOf(web.shop.example) = %q, want shop.example", got)
	}
}
