package e2e

import (
	"crypto/tls"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestPortsOfTheHost: services take no port from a daemon or from a program of the host, whichever
// restarts, and root of the host hands a port over.
func TestPortsOfTheHost(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	client := b.Client("client")
	hosts := b.Hosts([]string{"m", "w"})
	m, w := hosts[0], hosts[1]
	b.Echo(m, w, client)
	sshd, err := w.Listen(":2200")
	if err != nil {
		t.Fatal(err)
	}
	defer sshd.Close()
	m.Ctl("swarm", "init", "--availability", "active")
	w.Join(m.Token("worker"), m)
	says := func(want string, args ...string) {
		t.Helper()
		testcluster.Await(t, limit, func() error {
			if out, stderr, _ := m.Try(args...); !strings.Contains(out+stderr, want) {
				return fmt.Errorf("%v lacks %q:\n%s%s", args, want, out, stderr)
			}
			return nil
		})
	}
	restart := func(h *bed.Host, flags ...string) {
		t.Helper()
		h.Stop()
		if err := bed.WithArgs(flags...)(h); err != nil {
			t.Fatal(err)
		}
		h.Start()
	}
	onHostNetwork := func(name, port string) {
		t.Helper()
		m.Ctl("service", "create", "--detach", "--name", name, "--constraint", "node.hostname==w", "host", bed.EchoPath, "serve", name, port)
		callers(t, client, "tcp", w.IP+":"+port, 1, client.IP)
	}
	m.Ctl("service", "create", "--detach", "--name", "web", "--constraint", "node.hostname==m",
		"-p", "2200:80", "-p", "2376:80", "-p", "2378:80", "-p", "9377:80", "host", bed.EchoPath, "serve", "web", "80")
	callers(t, client, "tcp", m.IP+":2376", 1, client.IP)

	// The manager gets ports that the service has had.
	restart(m, "--docker-listen", m.IP+":2376", "--metrics", "9377")
	says("service web does not answer on m: Warden itself uses ports 2376/tcp, 9377/tcp", "status")
	conn, err := w.Dial(m.IP+":2376", limit)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := tls.Client(conn, &tls.Config{InsecureSkipVerify: true}).HandshakeContext(t.Context()); err != nil {
		t.Errorf("a TLS handshake with Docker's API = %v", err)
	}

	// The program keeps its port over a reboot, although the service is there first.
	says("service web does not answer on w: another program on this host uses port 2200/tcp", "service", "ps", "web")
	if _, stderr, _ := m.Try("service", "scale", "--detach=false", "web=1"); !strings.Contains(stderr, "service web does not answer on w") {
		t.Errorf("a command that waits for the service printed %q, want a warning about the port", stderr)
	}
	sshd.Close()
	w.PowerOff()
	w.Boot()
	b.Echo(w)
	w.Start()
	callers(t, client, "tcp", w.IP+":2376", 1, client.IP)
	if a, err := client.Call("tcp", w.IP+":2200"); err == nil {
		t.Errorf("%s answers in place of the program", a.Server)
	}
	says("node w: this host keeps port 2200/tcp", "network", "check", "web")
	if sshd, err = w.Listen(":2200"); err != nil {
		t.Fatalf("the program cannot start: %v", err)
	}
	sshd.Close()
	if out, err := w.Run(filepath.Join(w.Programs, "warden"), "release-port", "--state-dir", strings.TrimPrefix(w.State(), w.Root()), "2200"); err != nil {
		t.Fatal(err, out)
	}
	callers(t, client, "tcp", w.IP+":2200", 1, client.IP)

	// A task on the host network is no program of the host.
	onHostNetwork("old", "8080")
	m.Ctl("service", "update", "--detach", "--publish-add", "8080:8080", "old")
	callers(t, client, "tcp", m.IP+":8080", 1, client.IP)
	callers(t, client, "tcp", w.IP+":8080", 1, client.IP)

	// Such a task does not keep a promoted daemon from opening its port.
	onHostNetwork("squatter", "2377")
	says("service squatter uses the host network", "network", "check")

	// Another daemon on that host leaves the task alone.
	dir := strings.TrimPrefix(w.State(), w.Root()) + "2"
	out, err := w.Run("timeout", "30", filepath.Join(w.Programs, "warden"), "run", "--executor", "process",
		"--state-dir", dir, "--socket", dir+".sock", "--metrics", w.IP+":2377")
	if said := fmt.Sprint(out, err); !strings.Contains(said, "address already in use") || strings.Contains(said, "killing") {
		t.Errorf("a second daemon at the task's port = %v, %s; want it to fail and kill nothing", err, out)
	}
	m.Ctl("node", "promote", "w")
	says("Reachable", "node", "ls")
	says("the node killed the task, because Warden itself needs port 2377/tcp", "service", "ps", "--no-trunc", "squatter")

	// Nor does a published port keep a manager from starting.
	restart(w, "--listen", w.IP+":2378")
}

// TestContainerLeavesTheHostNetwork: a container of a Docker Engine is no program of the host
// either, so its service can publish the port that the container had.
func TestContainerLeavesTheHostNetwork(t *testing.T) {
	t.Parallel()
	bed.NeedEngine(t)
	const image = "127.0.0.1:5999/warden-bed-echo:1"
	b := bed.New(t)
	client := b.Client("client")
	m := b.Hosts([]string{"m"}, bed.WithEngine())[0]
	m.Import(image, b.Echo(m, client))
	m.Ctl("swarm", "init", "--availability", "active")
	m.Ctl("service", "create", "--detach", "--name", "web", "--network", "host", image, "/echo", "serve", "web", "8080")
	callers(t, client, "tcp", m.IP+":8080", 1, client.IP)
	// A new published port makes the node look at the listeners.
	m.Ctl("service", "create", "--detach", "--name", "other", "-p", "81:80", image, "/echo", "serve", "other", "80")
	callers(t, client, "tcp", m.IP+":81", 1, client.IP)
	m.Ctl("service", "update", "--detach=false", "--network-rm", "host", "--publish-add", "8080:8080", "web")
	callers(t, client, "tcp", m.IP+":8080", 1, client.IP)

	// The daemon takes its own port from a container.
	m.Ctl("service", "create", "--detach", "--name", "squatter", "--network", "host", image, "/echo", "serve", "squatter", "9377")
	callers(t, client, "tcp", m.IP+":9377", 1, client.IP)
	m.Stop()
	if err := bed.WithArgs("--metrics", "9377")(m); err != nil {
		t.Fatal(err)
	}
	m.Start()
	testcluster.Await(t, limit, func() error {
		if out, _, _ := m.Try("service", "ps", "--no-trunc", "squatter"); !strings.Contains(out, "Warden itself needs port 9377/tcp") {
			return fmt.Errorf("the task does not say why it ended:\n%s", out)
		}
		return nil
	})
}
