package bed_test

import (
	"fmt"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// An outside client and the hosts reach each other over IPv4 and IPv6, and the client keeps its
// address. Injected faults affect both families, and survive a flush of the rules.
func TestClient(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	x, y := b.Host("x", bed.WithIPv6()), b.Host("y", bed.WithIPv6())
	c := b.Client("client")
	b.Echo(x, y, c)
	x.Serve("web", "80")
	c.Serve("far", "81")
	calls := func(from *bed.Host, network, address, caller string) {
		t.Helper()
		testcluster.Await(t, limit, func() error {
			a, err := from.Call(network, address)
			if err != nil || a.Caller != caller {
				return fmt.Errorf("%s calls %s: %+v, %v", from.Name, address, a, err)
			}
			return nil
		})
	}
	for _, network := range []string{"tcp", "udp"} {
		calls(c, network, x.IP+":80", c.IP)
		calls(c, network, "["+x.IP6+"]:80", c.IP6)
		calls(y, network, x.IP+":80", y.IP)
		calls(y, network, c.IP+":81", y.IP)
		calls(y, network, "["+c.IP6+"]:81", y.IP6)
	}
	b.Cut([]*bed.Host{y}, []*bed.Host{x})
	x.FlushRules()
	for _, address := range []string{x.IP, "[" + x.IP6 + "]"} {
		if a, err := y.Call("udp", address+":80"); err == nil {
			t.Errorf("over a path that is cut: %+v", a)
		}
	}
	b.Heal()
	b.MTU(1280, x)
	end := c.Load(x.IP + ":80")
	calls(y, "tcp", x.IP+":80", y.IP)
	if l := end(); l.Failures > 0 || l.Callers[c.IP] == 0 || len(l.Callers) != 1 {
		t.Errorf("load = %+v", l)
	}
}

// TestLoadSpansTheChange checks that Load makes calls before a change and after the change, however
// short the change is.
func TestLoadSpansTheChange(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	x, c := b.Host("x"), b.Client("client")
	b.Echo(x, c)
	x.Serve("web", "80")
	testcluster.Await(t, limit, func() error {
		_, err := c.Call("tcp", x.IP+":80")
		return err
	})
	c.Pace(time.Hour)
	c.Patience(time.Minute)
	end := c.Load(x.IP + ":80")
	if out, err := x.Run("nft", "table inet refuse { chain input { type filter hook input priority 0; tcp dport 80 reject with tcp reset; }; }"); err != nil {
		t.Fatalf("refusing calls: %v\n%s", err, out)
	}
	if l := end(); l.Callers[c.IP] == 0 || l.Failures != 1 {
		t.Errorf("load = %+v, want answers from before the change and one failure from after it", l)
	}
}

// TestEcho: a server that runs as a task does what a test tells it, in both executors.
func TestEcho(t *testing.T) {
	t.Parallel()
	bed.NeedEngine(t)
	b := bed.New(t)
	m := b.Hosts([]string{"m1"})
	w := b.Hosts([]string{"w1"}, bed.WithEngine())
	program := b.Echo(m[0], w[0])
	w[0].Import("127.0.0.1:5999/warden-bed-echo:1", program)
	b.Form(m, w)
	m[0].Ctl("node", "update", "--availability", "active", "m1")
	m[0].Ctl("service", "create", "--name", "process", "--constraint", "node.hostname==m1", "host", bed.EchoPath, "serve", "process", "8080")
	m[0].Ctl("service", "create", "--name", "docker", "--constraint", "node.hostname==w1", "127.0.0.1:5999/warden-bed-echo:1", "/echo", "serve", "docker", "8080")
	for h, name := range map[*bed.Host]string{m[0]: "process", w[0]: "docker"} {
		testcluster.AwaitRunning(t, m[0], name, 1)
		testcluster.Await(t, limit, func() error {
			all := h.Servers(name)
			if len(all) != 1 {
				return fmt.Errorf("%s has %d servers %s", h.Name, len(all), name)
			}
			a, err := all[0].Call("tcp", "127.0.0.1:8080")
			if err != nil || a.Server != name || a.Task != all[0].Task || a.Caller != "127.0.0.1" {
				return fmt.Errorf("%s calls itself: %+v, %v", name, a, err)
			}
			_, end, err := all[0].Open("127.0.0.1:8080")
			if err == nil {
				err = end()
			}
			return err
		})
	}
}
