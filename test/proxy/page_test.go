package proxy_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// production makes a cluster whose workers are in the hardened zone prod, as in
// docs/start/production.md. Its manager runs no tasks.
func production(t *testing.T, b *bed.Bed, workers ...string) (m *bed.Host, w []*bed.Host) {
	t.Helper()
	hosts := b.Hosts(append([]string{"m1"}, workers...))
	m, w = hosts[0], hosts[1:]
	m.Ctl("swarm", "init", "--production", "--keep", filepath.Join(t.TempDir(), "keep"))
	for _, h := range w {
		h.Join(m.Token("--zone", "prod", "worker"), m)
	}
	b.AwaitReady(m, len(hosts))
	return m, w
}

// TestPage runs the commands of docs/run/proxy.md on a cluster, and calls the services from
// outside, on every node, also while they are updated.
func TestPage(t *testing.T) {
	testcluster.Root(t)
	testcluster.Need(t, "haproxy", "nginx", "curl", "python3")
	page, err := os.ReadFile("../../docs/run/proxy.md")
	if err != nil {
		t.Fatal(err)
	}
	b := bed.New(t)
	m, w := production(t, b, "w1", "w2")
	client := b.Client("client")
	run := func(text string) {
		for _, line := range regexp.MustCompile(`(?m)^wardenctl (.*)$`).FindAllStringSubmatch(text, -1) {
			args := strings.Fields(line[1])
			if last := len(args) - 1; args[0] == "config" { // its file is on the page
				args[last] = write(t, filepath.Base(args[last]))
			}
			m.Ctl(args...)
		}
	}
	answers := func(want string, argv ...string) {
		t.Helper()
		testcluster.Await(t, time.Minute, func() error {
			out, err := client.Run(argv...)
			if err != nil || !strings.Contains(out, want) {
				ps, _, _ := m.Try("service", "ps", "proxy")
				return fmt.Errorf("%v: %v: %s\n%s", argv, err, out, ps)
			}
			return nil
		})
	}
	const shop = "Host: shop.example.org"

	text, rest, _ := strings.Cut(string(page), "\n## ")
	run(text)
	// No request may fail during the update, so all tasks must be ready before it, and each proxy
	// must have found the shop. Each of the 16 connections reaches one of the proxies by chance.
	m.Ctl("service", "scale", "--detach=false", "shop=2", "proxy=2")
	for _, at := range w {
		answers("Directory listing", "curl", "-sSf", "--fail-early", "-m", "5", "-H", shop, "-H", "Connection: close", "http://"+at.IP+"/?[1-16]")
		answers("404", "curl", "-sI", "-m", "5", "-H", shop, "-o", "/dev/null", "-w", "%{http_code}", "http://"+at.IP+"/etc/passwd")
	}

	var failed []string
	asked := 0
	end, ended := make(chan struct{}), make(chan struct{})
	go func() { // ends with end
		defer close(ended)
		for ; ; asked++ {
			select {
			case <-end:
				return
			default:
			}
			if out, err := client.Run("curl", "-sSf", "-m", "20", "-H", shop, "http://"+w[asked%len(w)].IP+"/"); err != nil {
				failed = append(failed, fmt.Sprint(err, out))
			}
		}
	}()
	m.Ctl("service", "update", "--detach=false", "--env-add", "VERSION=2", "shop")
	close(end)
	<-ended
	if len(failed) > 0 {
		t.Errorf("%d of %d requests over an update failed, the first: %s", len(failed), asked, failed[0])
	}

	m.Ctl("service", "rm", "proxy")
	_, text, _ = strings.Cut(rest, "nginx\n")
	run(text)
	for _, at := range w {
		answers("Directory listing", "curl", "-sS", "-m", "5", "-H", shop, "http://"+at.IP+"/")
	}
}

// TestNetworksPage runs the first example of docs/run/networks.md. The database must ask for its
// password, and the published server must not give that password away.
func TestNetworksPage(t *testing.T) {
	testcluster.Root(t)
	testcluster.Need(t, "redis-server", "redis-cli", "curl", "python3")
	page, err := os.ReadFile("../../docs/run/networks.md")
	if err != nil {
		t.Fatal(err)
	}
	b := bed.New(t)
	m, w := production(t, b, "w1")
	if out, err := m.Shell(t.TempDir(), "set -e"+strings.Split(string(page), "```")[1]); err != nil {
		t.Fatalf("the example fails: %v: %s", err, out)
	}
	for command, want := range map[string]string{
		"redis-cli -h db ping": "NOAUTH",
		"REDISCLI_AUTH=$(cat /run/secrets/db-password) redis-cli -h db ping": "PONG",
		"curl -sI " + w[0].IP + "/run/secrets/db-password":                   "404 File not found",
	} {
		testcluster.Await(t, time.Minute, func() error {
			if out, stderr, _ := m.Try("service", "exec", "web", "sh", "-c", command); !strings.Contains(out, want) {
				return fmt.Errorf("%s = %q, %q, want %q", command, out, stderr, want)
			}
			return nil
		})
	}
}
