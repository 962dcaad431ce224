package e2e

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// limit is how long a test waits for what takes moments on a quiet machine.
const limit = time.Minute

// networkBed is a cluster of three hosts, the first of them the manager, that all run tasks, and a
// client outside.
func networkBed(t *testing.T, options ...bed.Option) (b *bed.Bed, hosts []*bed.Host, client *bed.Host) {
	t.Helper()
	b = bed.New(t)
	client = b.Client("client")
	m, w := b.Cluster(1, 2, options...)
	m[0].Ctl("node", "update", "--availability", "active", m[0].Name)
	hosts = append(m, w...)
	b.Echo(append(slices.Clone(hosts), client)...)
	return b, hosts, client
}

// dualBed is a networkBed whose hosts have both families, and whose zone allows IPv6.
func dualBed(t *testing.T) (b *bed.Bed, hosts []*bed.Host, client *bed.Host) {
	t.Helper()
	b, hosts, client = networkBed(t, bed.WithIPv6())
	hosts[0].Ctl("zone", "update", "--ipv6", "allow", "default")
	return b, hosts, client
}

// inBothFamilies waits until n tasks have answered a client at a port of each host, in each family.
// The tasks must see the client's address.
func inBothFamilies(t *testing.T, client *bed.Host, network string, hosts []*bed.Host, port, n int) {
	t.Helper()
	for _, f := range bed.Families {
		for _, h := range hosts {
			callers(t, client, network, h.At(f, port), n, client.IPOf(f))
		}
	}
}

// serve creates a service of echo.
func serve(at *bed.Host, name string, replicas int, flags ...string) {
	args := append([]string{"service", "create", "--detach=false", "--name", name, "--replicas", fmt.Sprint(replicas), "--env", "GOMAXPROCS=1"}, flags...)
	at.Ctl(append(args, "host", bed.EchoPath, "serve", name, "80")...)
}

// callers calls an address until n tasks have answered, all of whom saw the caller at one of the
// addresses.
func callers(t *testing.T, from *bed.Host, network, address string, n int, as ...string) {
	t.Helper()
	bed.AwaitTasks(t, limit, n, network+" "+address+" from "+from.Name, func() (bed.Answer, error) {
		a, err := from.Call(network, address)
		if err == nil && !slices.Contains(as, a.Caller) {
			err = fmt.Errorf("the task sees the caller as %s, want %q", a.Caller, as)
		}
		return a, err
	})
}

// servers returns the tasks of a service on all hosts.
func servers(t *testing.T, hosts []*bed.Host, name string, n int) (all []*bed.Server) {
	t.Helper()
	testcluster.Await(t, limit, func() error {
		all = nil
		for _, h := range hosts {
			all = append(all, h.Servers(name)...)
		}
		if len(all) != n {
			return fmt.Errorf("%d tasks of %s run, want %d", len(all), name, n)
		}
		return nil
	})
	return all
}

// awaitNoProblems waits until `network check` finds no problem, and returns what it printed. The
// pings of one check can all be late on a busy machine.
func awaitNoProblems(t *testing.T, at *bed.Host, services ...string) string {
	t.Helper()
	return testcluster.AwaitSuccess(t, at, append([]string{"network", "check"}, services...)...)
}

// TestPublishedPort: every node answers at the port of a service, wherever the tasks run, and the
// tasks see the client.
func TestPublishedPort(t *testing.T) {
	t.Parallel()
	_, hosts, client := dualBed(t)
	serve(hosts[0], "web", 3, "-p", "80:80", "-p", "80:80/udp")
	inBothFamilies(t, client, "tcp", hosts, 80, 3)
	inBothFamilies(t, client, "udp", hosts, 80, 3)
	hosts[0].Ctl("service", "scale", "--detach=false", "web=1")
	inBothFamilies(t, client, "tcp", hosts, 80, 1)
	var addresses []string
	for _, h := range hosts {
		addresses = append(addresses, h.At(bed.IPv4, 80), h.At(bed.IPv6, 80))
	}
	for _, address := range addresses {
		// more than a packet holds, in both directions
		for _, from := range append(slices.Clone(hosts), client) {
			if out, err := from.Run(bed.EchoPath, "pour", address, "1000000"); err != nil {
				t.Errorf("%s pours into %s: %v: %s", from.Name, address, err, out)
			}
		}
	}
	hosts[0].Ctl("service", "rm", "web")
	testcluster.Await(t, limit, func() error {
		for _, address := range addresses {
			if a, err := client.Call("tcp", address); err == nil {
				return fmt.Errorf("%s still answers: %+v", address, a)
			}
		}
		return nil
	})
}

// TestNetworks: services reach each other by name over a network that they share, and only over
// one.
func TestNetworks(t *testing.T) {
	t.Parallel()
	_, hosts, _ := networkBed(t)
	m := hosts[0]
	m.Ctl("network", "create", "front")
	m.Ctl("network", "create", "--internal", "back")
	serve(m, "proxy", 1, "--network", "front", "--network", "back")
	serve(m, "web", 3, "--network", "name=front,alias=site")
	serve(m, "db", 2, "--network", "back")
	all := map[string][]*bed.Server{"proxy": servers(t, hosts, "proxy", 1), "web": servers(t, hosts, "web", 3), "db": servers(t, hosts, "db", 2)}
	for _, c := range []struct {
		from, to string
		reaches  bool
	}{{"proxy", "web", true}, {"proxy", "site", true}, {"proxy", "db", true}, {"web", "proxy", true}, {"db", "proxy", true}, {"web", "db", false}, {"db", "web", false}, {"db", "site", false}} {
		for _, s := range all[c.from] {
			testcluster.Await(t, limit, func() error {
				a, err := s.Call("tcp", c.to+":80")
				if (err == nil) != c.reaches {
					return fmt.Errorf("%s calls %s: %+v, %v", c.from, c.to, a, err)
				}
				return nil
			})
		}
	}
	// Who knows an address without a name gets no further.
	address := func(s *bed.Server) string {
		a, err := s.Call("tcp", s.Task+":80")
		if err != nil {
			found, _ := s.Ask("look tasks." + s.Name)
			return strings.Fields(found + " -")[0]
		}
		return a.Address
	}
	db := address(all["db"][0])
	if a, err := all["proxy"][0].Call("tcp", db+":80"); err != nil {
		t.Errorf("proxy calls a task of db at %s: %+v, %v", db, a, err)
	}
	if a, err := all["web"][0].Call("tcp", db+":80"); err == nil {
		t.Errorf("web reaches a task of db at %s without a network: %+v", db, a)
	}
	if found, err := all["proxy"][0].Ask("look tasks.web"); err != nil || len(strings.Fields(found)) != 3 {
		t.Errorf("tasks.web = %q, %v, want three addresses", found, err)
	}
}

// TestRollingUpdateUnderLoad: an update that replaces all tasks fails no request, and neither does
// a node that learns late which tasks stop.
func TestRollingUpdateUnderLoad(t *testing.T) {
	t.Parallel()
	_, hosts, client := networkBed(t)
	serve(hosts[0], "web", 3, "-p", "80:80")
	for _, h := range hosts {
		callers(t, client, "tcp", h.IP+":80", 3, client.IP)
	}
	var ends []func() bed.Load
	for _, h := range hosts {
		ends = append(ends, client.Load(h.IP+":80"))
	}
	hosts[0].Ctl("service", "update", "--detach=false", "--env-add", "ROUND=2", "web")
	for i, end := range ends {
		l := end()
		// of three old tasks and three new ones: on a busy machine, the first may be replaced
		// before a client has reached it
		if l.Failures > 0 || len(l.Answers) < 4 {
			t.Errorf("load on %s: %d failures, answers %v, longest %s\n%s", hosts[i].Name, l.Failures, l.Answers, l.Longest, strings.Join(l.Failed, "\n"))
		}
	}

	late := hosts[2]
	end := client.Load(late.IP + ":80")
	late.Pause()
	hosts[0].Ctl("node", "update", "--availability", "drain", hosts[1].Name)
	<-time.After(1500 * time.Millisecond)
	late.Resume()
	testcluster.Await(t, limit, func() error {
		if n := len(hosts[1].Servers("web")); n > 0 {
			return fmt.Errorf("%d tasks run on a node that is to have none", n)
		}
		return nil
	})
	if l := end(); l.Failures > 0 {
		t.Errorf("load on a node that was late: %d failures, answers %v\n%s", l.Failures, l.Answers, strings.Join(l.Failed, "\n"))
	}
}

// A node is removed by force, but keeps running with its keys. Its tasks and those of the other
// nodes cannot reach each other.
func TestEvictedNodeIsCutOff(t *testing.T) {
	t.Parallel()
	_, hosts, client := dualBed(t)
	m, victim := hosts[0], hosts[2]
	m.Ctl("network", "create", "inner")
	serve(m, "web", 3, "--network", "inner", "-p", "80:80")
	all := servers(t, hosts, "web", 3)
	if len(victim.Servers("web")) != 1 {
		t.Fatalf("%s has %d tasks, want one", victim.Name, len(victim.Servers("web")))
	}
	evil := victim.Servers("web")[0]
	targets := map[string]string{} // tasks of others to addresses
	testcluster.Await(t, limit, func() error {
		found, err := evil.Ask("look tasks.web")
		for address := range strings.FieldsSeq(found) {
			a, callErr := evil.Call("tcp", address+":80")
			if callErr != nil {
				return fmt.Errorf("a task of %s calls %s: %w", victim.Name, address, callErr)
			}
			if a.Task != evil.Task {
				targets[a.Task] = address
			}
		}
		if len(targets) != len(all)-1 {
			return fmt.Errorf("tasks.web = %q, %w", found, err)
		}
		return nil
	})
	victim.Pause() // it does not hear of its eviction
	m.Ctl("node", "rm", "--force", victim.Name)
	testcluster.Await(t, limit, func() error {
		for _, address := range targets {
			if a, err := evil.Call("tcp", address+":80"); err == nil {
				return fmt.Errorf("a task of the evicted %s still reaches %+v", victim.Name, a)
			}
		}
		return nil
	})
	inBothFamilies(t, client, "tcp", hosts[:2], 80, 2)
	victim.Resume()
}

// Containers answer on every node beside the rules of dockerd. Connections survive the crash of a
// daemon, the restart of a Docker Engine and the reload of a firewall.
func TestNetworkSurvivesRestarts(t *testing.T) {
	t.Parallel()
	bed.NeedEngine(t)
	b := bed.New(t)
	client := b.Client("client")
	m := b.Hosts([]string{"m1"}, bed.WithIPv6())
	w := b.Hosts([]string{"w1", "w2"}, bed.WithIPv6(), bed.WithEngine())
	b.SwitchMTU(9000, w...) // the manager keeps an ordinary link
	b.MTU(9000, w...)
	hosts := append(slices.Clone(m), w...)
	program := b.Echo(append(slices.Clone(hosts), client)...)
	for _, h := range w {
		h.Import("127.0.0.1:5999/warden-bed-echo:1", program)
	}
	b.Form(m, w)
	m[0].Ctl("zone", "update", "--ipv6", "allow", "default")
	m[0].Ctl("service", "create", "--detach=false", "--name", "web", "--replicas", "2", "-p", "80:80", "127.0.0.1:5999/warden-bed-echo:1", "/echo", "serve", "web", "80")
	// A held connection has to outlast the repair of the rules and TCP's backoff.
	client.Patience(limit)
	answer := func(when string) {
		t.Helper()
		inBothFamilies(t, client, "tcp", hosts, 80, 2)
		t.Log(when)
	}
	answer("at first")
	var addresses []string
	for _, h := range hosts {
		addresses = append(addresses, h.At(bed.IPv4, 80), h.At(bed.IPv6, 80))
	}
	var held []func() error
	for _, address := range addresses {
		held = append(held, client.Hold(address))
	}
	client.Patience(5 * time.Second)
	client.Pace(200 * time.Millisecond)
	var loads []func() bed.Load
	for _, address := range addresses {
		loads = append(loads, client.Load(address))
	}
	for _, h := range hosts {
		h.Kill()
	}
	answer("without daemons")
	for _, h := range hosts {
		h.Start()
	}
	b.AwaitReady(m[0], 3)
	answer("after a crash of the daemons")
	for _, h := range w {
		h.RestartEngine()
	}
	answer("after a restart of the engines")
	testcluster.Await(t, limit, func() error {
		if out, err := w[0].Run("ip", "-o", "link", "show", "type", "veth"); !strings.Contains(out, "mtu 8920") {
			return fmt.Errorf("no container has a device for large packets: %v\n%s", err, out)
		}
		return nil
	})
	for i, end := range loads {
		if l := end(); l.Failures > 0 || len(l.Answers) != 2 {
			t.Errorf("load on %s: %d failures, answers %v\n%s", addresses[i], l.Failures, l.Answers, strings.Join(l.Failed, "\n"))
		}
	}
	for _, h := range hosts {
		h.FlushRules()
	}
	answer("after a flush of all rules")
	for i, end := range held {
		if err := end(); err != nil {
			t.Errorf("a connection by way of %s: %v", addresses[i], err)
		}
	}
}

// A task with its own network reaches the outside, but no program of any node's host. A task of an
// internal network does not reach the outside.
func TestNetworkBesideTheHost(t *testing.T) {
	t.Parallel()
	_, hosts, client := dualBed(t)
	m := hosts[0]
	client.Serve("far", "81")
	for _, h := range hosts {
		h.Serve("own-"+h.Name, "82")
	}
	m.Ctl("network", "create", "--internal", "back")
	serve(m, "out", 3, "--network", "bridge")
	serve(m, "in", 3, "--network", "back")
	for _, f := range bed.Families {
		for _, s := range servers(t, hosts, "out", 3) {
			testcluster.Await(t, limit, func() error {
				a, err := s.Call("tcp", client.At(f, 81))
				if err != nil || !slices.ContainsFunc(hosts, func(h *bed.Host) bool { return h.IPOf(f) == a.Caller }) {
					return fmt.Errorf("a task calls outside over %s: %+v, %v", f, a, err)
				}
				return nil
			})
			for _, h := range hosts {
				if a, err := s.Call("tcp", h.At(f, 82)); err == nil || strings.Contains(err.Error(), "timeout") {
					t.Errorf("a task calls a service of host %s over %s: %+v, %v, want a refusal", h.Name, f, a, err)
				}
			}
		}
		for _, s := range servers(t, hosts, "in", 3) {
			if a, err := s.Call("tcp", client.At(f, 81)); err == nil {
				t.Errorf("a task of an internal network reaches the outside: %+v", a)
			}
		}
	}

	// Without its process, the table has no owner, and stays away after a flush.
	h := hosts[1]
	task := servers(t, hosts[1:2], "out", 1)[0]
	h.Kill()
	h.KillPart("internal-network")
	testcluster.Await(t, limit, func() error {
		h.FlushRules()
		if out, err := h.Run("nft", "list", "tables"); err != nil || strings.Contains(out, "warden") {
			return fmt.Errorf("the tables after a flush = %s, %v", out, err)
		}
		return nil
	})
	var calls sync.WaitGroup // each call waits for its timeout
	for _, f := range bed.Families {
		for _, address := range []string{h.At(f, 82), client.At(f, 81)} {
			calls.Go(func() {
				if a, err := task.Call("tcp", address); err == nil {
					t.Errorf("a task reaches %s while the tables are missing: %+v", address, a)
				}
			})
		}
	}
	calls.Wait()
	h.Start()
	for _, f := range bed.Families {
		awaitReach(t, task, client.At(f, 81), h.At(f, 82))
	}
}

// Tunnels recover from four faults: their process is killed, the network process is replaced, a
// path is cut in one direction, and the path's MTU shrinks.
func TestNetworkUnderFaults(t *testing.T) {
	t.Parallel()
	b, hosts, client := networkBed(t)
	serve(hosts[0], "web", 3, "-p", "80:80")
	all := func(when string) {
		t.Helper()
		for _, h := range hosts {
			callers(t, client, "tcp", h.IP+":80", 3, client.IP)
		}
		t.Log(when)
	}
	all("at first")
	// A held connection has to outlast the start of a process, a handshake and TCP's backoff.
	client.Patience(limit)
	for _, h := range hosts {
		held := client.Hold(h.IP + ":80")
		hosts[1].KillPart("internal-tunnel")
		all("after the death of the tunnel's process")
		if err := held(); err != nil {
			t.Error(err)
		}
	}
	held := client.Hold(hosts[0].IP + ":80")
	hosts[0].KillPart("internal-network")
	all("after the death of the process that keeps the network")
	hosts[0].Ctl("service", "scale", "--detach=false", "web=4")
	if err := held(); err != nil {
		t.Error(err)
	}
	b.Cut(hosts[1:2], hosts[2:])
	testcluster.Await(t, limit, func() error { // of three tasks one cannot answer at this node
		if a, err := client.Call("tcp", hosts[2].IP+":80"); err == nil {
			return fmt.Errorf("over a path that is cut: %+v", a)
		}
		return nil
	})
	b.Heal()
	all("after a path was cut in one direction")
	b.MTU(1280, hosts...)
	all("with smaller packets")
}

// Services of different zones reach each other only over a network that was made for both. Nodes
// answer at the published ports of their own zone.
func TestZones(t *testing.T) {
	t.Parallel()
	_, hosts, client := dualBed(t)
	m := hosts[0]
	m.Ctl("zone", "create", "pci")
	m.Ctl("node", "update", "--zone", "pci", hosts[2].Name)
	m.Ctl("network", "create", "--zone", "default", "--zone", "pci", "both")
	m.Ctl("network", "create", "--zone", "pci", "inner")
	serve(m, "db", 1, "--zone", "pci", "--network", "both", "--network", "inner", "-p", "81:80")
	serve(m, "vault", 1, "--zone", "pci", "--network", "inner")
	serve(m, "web", 2, "--network", "both", "-p", "80:80")
	db, vault := servers(t, hosts[2:], "db", 1)[0], servers(t, hosts[2:], "vault", 1)[0]
	if _, err := db.Call("tcp", "vault:80"); err != nil {
		t.Errorf("db calls vault: %v", err)
	}
	found, err := db.Ask("look vault")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range servers(t, hosts[:2], "web", 2) {
		testcluster.Await(t, limit, func() error {
			_, err := s.Call("tcp", "db:80")
			return err
		})
		testcluster.Await(t, limit, func() error { // the published port of the other zone
			_, err := s.Call("tcp", hosts[2].IP+":81")
			return err
		})
		for _, address := range []string{"vault", found} {
			if a, err := s.Call("tcp", address+":80"); err == nil {
				t.Errorf("web reaches vault: %+v", a)
			}
		}
	}
	if _, err := vault.Call("tcp", "web:80"); err == nil {
		t.Error("vault reaches web")
	}
	inBothFamilies(t, client, "tcp", hosts[:1], 80, 2)
	callers(t, client, "tcp", hosts[2].IP+":81", 1, client.IP)
	// The node has left a zone that allows IPv6, and its new zone needs a switch of its own.
	if a, err := client.Call("tcp", hosts[2].At(bed.IPv6, 81)); err == nil {
		t.Errorf("zone pci answers an IPv6 client without the switch: %+v", a)
	}
	m.Ctl("zone", "update", "--ipv6", "allow", "pci")
	inBothFamilies(t, client, "tcp", hosts[2:], 81, 1)
	for _, f := range bed.Families {
		for _, address := range []string{hosts[0].At(f, 81), hosts[2].At(f, 80)} {
			if a, err := client.Call("tcp", address); err == nil {
				t.Errorf("a node answers for another zone at %s: %+v", address, a)
			}
		}
	}
}
