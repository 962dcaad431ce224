package e2e

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
	"warden/test/testengine"
)

// TestPlainContainersKeepTheirPorts checks that a task reaches the containers that `docker run` has
// started on its host only at their published ports, on each kind of bridge. Engine 28 has rules
// against such packets, but 20.10 relies on the policy of the chain FORWARD. Engine 28 also
// sets that policy for IPv6, which must not stop the task's clients.
func TestPlainContainersKeepTheirPorts(t *testing.T) {
	t.Parallel()
	bed.NeedEngine(t)
	t.Run("current", func(t *testing.T) { plainContainersKeepTheirPorts(t, testengine.Current(t), bed.IPv4) })
	t.Run("IPv6", func(t *testing.T) { plainContainersKeepTheirPorts(t, testengine.Current(t), bed.IPv6) })
	t.Run("oldest", func(t *testing.T) { plainContainersKeepTheirPorts(t, testengine.Oldest(t), bed.IPv4) })
}

func plainContainersKeepTheirPorts(t *testing.T, engine testengine.Engine, f bed.Family) {
	const image = "127.0.0.1:5999/warden-bed-echo:1"
	b := bed.New(t)
	client := b.Client("client")
	hosts := b.Hosts([]string{"m1"}, bed.WithIPv6(), bed.WithEngineOf(engine))
	h := hosts[0]
	h.Import(image, b.Echo(h, client))
	b.Form(hosts, nil)
	h.Ctl("node", "update", "--availability", "active", h.Name)
	h.Ctl("service", "create", "--detach=false", "--name", "web", "-p", "80:80", image, "/echo", "serve", "web", "80")
	task := servers(t, hosts, "web", 1)[0]
	docker := func(args ...string) string {
		t.Helper()
		out, err := h.Run(append([]string{"docker", "-H", h.EngineHost()}, args...)...)
		if err != nil {
			t.Fatalf("docker %v: %v: %s", args, err, out)
		}
		return strings.TrimSpace(out)
	}
	t.Log("Docker Engine", docker("version", "-f", "{{.Server.Version}}"))
	if f == bed.IPv6 {
		h.Ctl("zone", "update", "--ipv6", "allow", "default")
	}
	callers(t, client, "tcp", h.At(f, 80), 1, client.IPOf(f))
	networks, field := []string{"bridge", "own", "named"}, "IPAddress"
	create := func(subnet string, args ...string) {
		if f == bed.IPv6 { // Warden refuses private addresses anyway.
			args = append(args, "--ipv6", "--subnet", subnet)
		}
		docker(append([]string{"network", "create"}, args...)...)
	}
	create("2001:db8:d1::/64", "own")
	create("2001:db8:d2::/64", "-o", "com.docker.network.bridge.name=chosen", "named")
	if f == bed.IPv6 {
		networks, field = networks[1:], "GlobalIPv6Address" // The default bridge has no IPv6.
	}
	callers(t, client, "tcp", h.At(f, 80), 1, client.IPOf(f)) // behind the engine's new rules
	for i, network := range networks {
		name, port := "on-"+network, 8000+i
		docker("run", "-d", "--name", name, "--network", network, "-p", fmt.Sprint(port, ":80"), image, "/echo", "serve", name, "80", "81")
		unpublished := net.JoinHostPort(docker("inspect", "-f", "{{range .NetworkSettings.Networks}}{{."+field+"}}{{end}}", name), "81")
		testcluster.Await(t, limit, func() error {
			if _, err := h.Call("tcp", unpublished); err != nil {
				return fmt.Errorf("the host calls %s: %w", name, err)
			}
			if _, err := task.Call("tcp", unpublished); err == nil {
				return fmt.Errorf("the task reaches the unpublished port of %s", name)
			}
			if _, err := client.Call("tcp", h.At(f, port)); err != nil {
				return fmt.Errorf("a client calls %s: %w", name, err)
			}
			_, err := task.Call("tcp", h.At(f, port))
			return err
		})
		docker("rm", "-f", name)
	}
}
