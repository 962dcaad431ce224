package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// run runs a script on a host.
func run(t *testing.T, h *bed.Host, script string) {
	t.Helper()
	if out, err := h.Run("sh", "-ec", script); err != nil {
		t.Fatalf("%s: %s: %v\n%s", h.Name, script, err, out)
	}
}

// Published ports and tunnels keep working if a node's address or clock changes, while the node
// runs or while it is down. A new host port moves a service's tasks apart. Tasks cannot call a
// node's further address once an operator has added it.
func TestHostsChange(t *testing.T) {
	t.Parallel()
	_, hosts, client := networkBed(t)
	m, w := hosts[0], hosts[2]
	serve(m, "web", 3, "-p", "80:80")
	answers := func(when string) {
		t.Helper()
		for _, h := range hosts {
			callers(t, client, "tcp", h.IP+":80", 3, client.IP)
		}
		t.Log(when)
	}
	move := func(to string) {
		run(t, w, "ip addr flush dev eth0; ip addr add "+to+"/24 dev eth0; ip route replace default via 10.66.0.254")
		w.IP = to
	}
	answers("at first")
	move("10.66.0.103")
	answers("at another address")
	w.Stop()
	move("10.66.0.113")
	w.Start()
	answers("at another address since it was down")

	w.Skew(time.Hour)
	w.KillPart("internal-tunnel") // the next one shakes hands an hour ahead
	answers("with a clock that is an hour ahead")
	testcluster.Await(t, limit, func() error {
		if out, _, _ := m.Try("status"); !strings.Contains(out, w.Name+" (") || !strings.Contains(out, "its clock is 1h0m0s ahead") {
			return fmt.Errorf("status does not name the clock:\n%s", out)
		}
		return nil
	})
	w.Skew(0)
	w.KillPart("internal-tunnel") // … and this one an hour before that
	answers("with the clock right again")

	const further = "10.66.0.203"
	run(t, w, "ip addr add "+further+"/24 dev eth0")
	w.Serve("own", "82")
	task := servers(t, hosts[:1], "web", 1)[0]
	testcluster.Await(t, limit, func() error {
		if _, err := task.Call("tcp", further+":82"); err != nil {
			return fmt.Errorf("a task calls a further address of another node: %w", err)
		}
		return nil
	})
	add := "wardenctl node update --address-add " + further + " " + w.Name
	testcluster.Await(t, limit, func() error {
		if out, _, _ := m.Try("network", "check"); !strings.Contains(out, add) {
			return fmt.Errorf("network check does not say `%s`:\n%s", add, out)
		}
		return nil
	})
	m.Ctl(strings.Fields(add)[1:]...)
	testcluster.Await(t, limit, func() error {
		if a, err := task.Call("tcp", further+":82"); err == nil {
			return fmt.Errorf("a task still reaches %+v", a)
		}
		return nil
	})

	m.Ctl("node", "update", "--availability", "pause", hosts[1].Name)
	m.Ctl("node", "update", "--availability", "pause", w.Name)
	serve(m, "pair", 2, "--network", "bridge") // both on one node
	m.Ctl("node", "update", "--availability", "active", w.Name)
	m.Ctl("service", "update", "--publish-add", "published=81,target=80,mode=host", "pair")
	for _, h := range []*bed.Host{m, w} {
		callers(t, client, "tcp", h.IP+":81", 1, client.IP)
		servers(t, []*bed.Host{h}, "pair", 1)
	}
}

// A task is bound to a node that cannot set up networks, and `service ps` names a command that
// makes it run. An IPv4-only and an IPv6-only node each reach a node with both families, and
// `network check` reports that they cannot reach each other.
func TestHostsDiffer(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	all := bed.WithArgs("--listen", "[::]:2377")
	m, four, six := b.Host("m1", all, bed.WithIPv6()), b.Host("w4", all), b.Host("w6", all, bed.WithIPv6())
	bare := b.Host("w0", all)
	hosts := []*bed.Host{m, four, six}
	b.Echo(m, four, six, bare)
	run(t, six, "ip -4 addr flush dev eth0")
	run(t, bare, "mount -t tmpfs none /dev/net")
	names := filepath.Join(b.Dir, "hosts")
	if err := os.WriteFile(names, fmt.Appendf(nil, "127.0.0.1 localhost\n%s m1.bed.example\n%s m1.bed.example\n", m.IP, m.IP6), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, h := range append(hosts, bare) {
		run(t, h, "mount --bind "+names+" /etc/hosts")
		h.Start()
	}
	m.Ctl("swarm", "init", "--availability", "active", "--advertise-addr", "m1.bed.example")
	for _, h := range []*bed.Host{four, six, bare} {
		h.Ctl("swarm", "join", "--token", m.Token("worker"), "m1.bed.example")
	}
	b.AwaitReady(m, 4)

	m.Ctl("service", "create", "--detach=false", "--name", "plain", "--constraint", "node.hostname==w0", "host", "sleep", "1000")
	m.Ctl("service", "create", "--name", "bound", "--network", "bridge", "--constraint", "node.hostname==w0", "host", bed.EchoPath, "serve", "bound", "8080")
	const remedy = "wardenctl service update --network-add host bound"
	testcluster.Await(t, limit, func() error {
		if out := m.Ctl("service", "ps", "--no-trunc", "bound"); !strings.Contains(out, "`"+remedy+"`") || !strings.Contains(out, "/dev/net/tun") {
			return fmt.Errorf("service ps does not say why and `%s`:\n%s", remedy, out)
		}
		return nil
	})
	m.Ctl(append(strings.Fields(remedy)[1:], "--detach=false")...)

	m.Ctl("network", "create", "inner")
	serve(m, "web", 3, "--network", "inner")
	tasks := map[*bed.Host]*bed.Server{}
	for _, h := range hosts {
		tasks[h] = servers(t, []*bed.Host{h}, "web", 1)[0]
	}
	address := func(h *bed.Host) string {
		out := m.Ctl("service", "ps", "--format", "{{.Node}} {{.Address}}", "web")
		_, rest, _ := strings.Cut("\n"+out, "\n"+h.Name+" ")
		return strings.Fields(rest + " -")[0]
	}
	for _, h := range hosts[1:] {
		for _, way := range [][2]*bed.Host{{m, h}, {h, m}} {
			testcluster.Await(t, limit, func() error {
				_, err := tasks[way[0]].Call("tcp", address(way[1])+":80")
				return err
			})
		}
	}
	out, _, code := m.Try("network", "check")
	if code != 1 || !strings.Contains(out, "node w4: this node has no route to node w6 at "+six.IP6) || !strings.Contains(out, "node w6: this node has no route to node w4 at "+four.IP) {
		t.Errorf("network check = exit %d, want w4 and w6 named:\n%s", code, out)
	}
}
