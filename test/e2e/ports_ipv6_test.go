package e2e

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden/internal/netns"
	"warden/test/bed"
	"warden/test/testcluster"
)

// TestPortsOfTheHostOverIPv6 allows IPv6 on a host whose programs listen on published ports, but
// only over IPv6.
func TestPortsOfTheHostOverIPv6(t *testing.T) {
	t.Parallel()
	const everywhere, single, free = 2200, 2201, 2202
	b := bed.New(t)
	client, m := b.Client("client"), b.Hosts([]string{"m"}, bed.WithIPv6())[0]
	b.Echo(m, client)
	listen := func(address string) (l net.Listener, err error) {
		err = netns.Do(filepath.Join(filepath.Dir(m.Root()), "ns/net"), func() error { l, err = net.Listen("tcp6", address); return err })
		return l, err
	}
	answers := func(f bed.Family, port int) {
		t.Helper()
		callers(t, client, "tcp", m.At(f, port), 1, client.IPOf(f))
	}
	m.Ctl("swarm", "init", "--availability", "active")
	m.Ctl("service", "create", "--detach", "--name", "web", "-p", "2200:80", "-p", "2201:80", "-p", "2202:80",
		"host", bed.EchoPath, "serve", "web", "80")
	answers(bed.IPv4, free)
	ftpd, err := listen(m.At(bed.IPv6, single))
	if err != nil {
		t.Fatal(err)
	}
	defer ftpd.Close()
	sshd, err := listen(":2200")
	if err != nil {
		t.Fatal(err)
	}
	defer sshd.Close()

	m.Ctl("zone", "update", "--ipv6", "allow", "default")
	answers(bed.IPv6, free)
	answers(bed.IPv4, everywhere)
	answers(bed.IPv4, single)
	for port, program := range map[int]net.Listener{everywhere: sshd, single: ftpd} {
		conn, err := client.Dial(m.At(bed.IPv6, port), limit)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = program.(*net.TCPListener).SetDeadline(time.Now().Add(limit))
		accepted, err := program.Accept()
		if err != nil {
			t.Fatalf("the program at port %d has lost its IPv6 clients: %v", port, err)
		}
		accepted.Close()
	}
	if l, err := listen(":2202"); err == nil {
		l.Close()
		t.Error("a program can open the port of a service")
	}
	isNoted := func() bool {
		out, stderr, _ := m.Try("network", "check")
		return strings.Contains(out+stderr, "2200/tcp at all IPv6 addresses")
	}
	testcluster.AwaitTrue(t, "the node names the program's place", isNoted)

	// After restarts, each program still has its port, and each task still has IPv6.
	sshd.Close()
	version := func() string {
		return m.Ctl("task", "inspect", "--format", "{{.Version.Index}} {{json .IPv6}}", "web.1")
	}
	before := version()
	m.Stop()
	m.Start()
	testcluster.AwaitTrue(t, "the node names the place again", isNoted)
	m.KillPart("internal-network")
	testcluster.AwaitTrue(t, "the node names the place again", isNoted)
	answers(bed.IPv6, free)
	if a, err := client.Call("tcp", m.At(bed.IPv6, everywhere)); err == nil {
		t.Errorf("%s answers in place of the program", a.Server)
	}

	if out, err := m.Run(m.Warden(), "release-port", "--state-dir", strings.TrimPrefix(m.State(), m.Root()), "2200"); err != nil {
		t.Fatal(err, out)
	}
	answers(bed.IPv6, everywhere)
	if now := version(); now != before {
		t.Errorf("the restarts have changed the task from %q to %q", before, now)
	}
	m.Ctl("zone", "update", "--ipv6", "forbid", "default")
	testcluster.Until(t, "a program can open the port", func() bool {
		l, err := listen(":2202")
		return err == nil && l.Close() == nil
	})
}
