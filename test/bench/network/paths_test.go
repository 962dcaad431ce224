package network

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

const (
	turns   = 4 // of each alternative in one round of a benchmark
	callers = 8 // at once, where connections are counted
	limit   = time.Minute
	slice   = "300ms" // of one measurement in a turn
	port    = "80"
)

// loadPath is where hosts and their tasks have the program load.
var loadPath = filepath.Join(filepath.Dir(bed.EchoPath), "load")

// loadProgram returns the path of the program load on this machine. It builds the program unless
// WARDEN_TEST_LOAD names one, because an emulated guest is too slow for a compiler.
func loadProgram(b *testing.B) string {
	b.Helper()
	if program := os.Getenv("WARDEN_TEST_LOAD"); program != "" {
		return program
	}
	return testcluster.Program(b, "test/bench/network/load")
}

// quiet keeps what a bed logs for itself unless something fails: go test prints all that benchmarks
// log.
type quiet struct{ *testing.B }

func (q quiet) Logf(format string, args ...any) {
	if q.Failed() {
		q.B.Logf(format, args...)
	}
}

// newBed returns a bed, and a function that gives hosts the program load.
func newBed(b *testing.B) (*bed.Bed, func(...*bed.Host)) {
	b.Helper()
	all := bed.New(quiet{b})
	content, err := os.ReadFile(loadProgram(b))
	if err != nil {
		b.Fatal(err)
	}
	return all, func(hosts ...*bed.Host) {
		b.Helper()
		all.Echo(hosts...)
		for _, h := range hosts {
			if err := testcluster.WriteProgram(filepath.Join(h.Root(), loadPath), content); err != nil {
				b.Fatalf("giving %s the program load: %v", h.Name, err)
			}
		}
	}
}

// place is a network namespace of a host: its own, or that of a process of it.
type place struct {
	host *bed.Host
	pid  int // in the host; 0: the host itself
}

func (p place) run(argv ...string) (string, error) {
	if p.pid != 0 {
		argv = append([]string{"nsenter", "-t", fmt.Sprint(p.pid), "-n"}, argv...)
	}
	return p.host.Run(argv...)
}

// result is what load prints.
type result struct {
	Requests     int
	Seconds      float64
	Bytes        uint64
	Median, Same []float64
	At           int64
}

func (p place) load(b *testing.B, args ...string) (r result) {
	b.Helper()
	out, err := p.run(append([]string{loadPath}, args...)...)
	if err == nil {
		err = json.Unmarshal([]byte(out), &r)
	}
	if err != nil {
		b.Fatalf("%s: load %s: %v\n%s", p.host.Name, strings.Join(args, " "), err, out)
	}
	return r
}

// find returns the process of `load serve PORT NAME` on the host; 0: none.
func find(h *bed.Host, name string) (pid int) {
	found, _ := filepath.Glob(filepath.Join(h.Root(), "proc/[0-9]*/cmdline"))
	for _, path := range found {
		line, _ := os.ReadFile(path)
		argv := strings.Split(strings.TrimRight(string(line), "\x00"), "\x00")
		if len(argv) == 4 && filepath.Base(argv[0]) == "load" && argv[3] == name {
			_, _ = fmt.Sscan(filepath.Base(filepath.Dir(path)), &pid)
		}
	}
	return pid
}

// server waits until `load serve PORT NAME` runs on the host, and returns its namespace and its
// address there, which begins with the prefix.
func server(b *testing.B, h *bed.Host, name, prefix string) (at place, address string) {
	b.Helper()
	testcluster.Await(b, limit, func() error {
		if at = (place{h, find(h, name)}); at.pid == 0 {
			return fmt.Errorf("%s does not run on %s", name, h.Name)
		}
		out, err := at.run("ip", "-4", "-o", "addr")
		for word := range strings.FieldsSeq(out) {
			if a, _, isAddress := strings.Cut(word, "/"); isAddress && strings.HasPrefix(a, prefix) {
				address = a
				return nil
			}
		}
		return fmt.Errorf("%s on %s has no address %s…: %v\n%s", name, h.Name, prefix, err, out)
	})
	return at, address
}

// path is a caller and whom it calls.
type path struct {
	from place
	to   string // host and port
}

// await returns when the path works.
func (p path) await(b *testing.B) {
	b.Helper()
	p.from.load(b, "await", p.to)
}

// measure returns connections a second, throughput both ways, and the time there and back on an
// open connection, by unit. Each measurement lasts for span.
func (p path) measure(b *testing.B, span string) map[string]float64 {
	b.Helper()
	mbit := func(r result) float64 { return float64(r.Bytes) * 8 / 1e6 / r.Seconds }
	connected := p.from.load(b, "connect", span, fmt.Sprint(callers), p.to)
	return map[string]float64{
		"conn/s":       float64(connected.Requests) / connected.Seconds,
		"Mbit/s-sent":  mbit(p.from.load(b, "send", span, p.to)),
		"Mbit/s-got":   mbit(p.from.load(b, "receive", span, p.to)),
		"µs/roundtrip": p.from.load(b, "ask", span, p.to).Same[0],
	}
}

// beside measures the path and the one that it is compared with in turns, and reports medians: of
// the path's own figures, and of their ratios to the other's.
func beside(b *testing.B, own, other path, name string) {
	b.Helper()
	all := map[string][]float64{}
	for b.Loop() {
		for range turns {
			base, got := other.measure(b, slice), own.measure(b, slice)
			for unit, v := range got {
				all[unit] = append(all[unit], v)
				ratio := ratioUnit(unit, name)
				all[ratio] = append(all[ratio], v/base[unit])
			}
		}
	}
	report(b, all)
}

// ratioUnit returns the unit of a figure that is divided by the same figure of the named path.
func ratioUnit(unit, name string) string {
	return strings.NewReplacer("/s", "", "µs/", "").Replace(unit) + "/" + name
}

// report reports the median of each unit.
func report(b *testing.B, all map[string][]float64) {
	b.ReportMetric(0, "ns/op") // of whole rounds: it says nothing
	for _, unit := range slices.Sorted(maps.Keys(all)) {
		slices.Sort(all[unit])
		b.ReportMetric(all[unit][len(all[unit])/2], unit)
	}
}

// createService has Warden run one server on a node, in the network inner.
func createService(manager *bed.Host, name string, on *bed.Host, flags ...string) {
	args := append([]string{"service", "create", "--name", name, "--network", "inner", "--constraint", "node.hostname==" + on.Name}, flags...)
	manager.Ctl(append(args, "host", loadPath, "serve", port, name)...)
}

// virtualIP returns the first virtual IP of a service of Warden.
func virtualIP(manager *bed.Host, service string) string {
	first := strings.Fields(manager.Ctl("service", "inspect", "--format", "{{range .Endpoint.VirtualIPs}}{{.Addr}} {{end}}", service))[0]
	address, _, _ := strings.Cut(first, "/")
	return address
}

// BenchmarkPaths compares the ways from a caller to a server. The callers are in the namespaces of
// tasks, but for the last.
//
//   - VirtualIP: a request by the virtual IP of a service beside the same request by the address of
//     its task, on the caller's node and on another; µs/request is with a new connection for each.
//   - BetweenNodes: from a task to one on another node, over Warden's network, unencrypted VXLAN,
//     and an overlay network of Docker Swarm (unencrypted), each beside veth without any of it.
//   - FromOutside: a client outside that calls a node whose task is on another one beside a client
//     that calls the node with the task. The task sees the client's address in both.
//
// Limit: wireguard-go shares the cores with both nodes and their load. The packets of FromOutside
// pass it singly, because they carry the client's address inside.
func BenchmarkPaths(b *testing.B) {
	all, equip := newBed(b)
	client := all.Client("client")
	m, w := all.Cluster(1, 2)
	equip(append(slices.Clone(w), client)...)
	m[0].Ctl("network", "create", "inner")
	createService(m[0], "caller", w[0])
	createService(m[0], "near", w[0])
	createService(m[0], "far", w[1], "--publish", "80:"+port)
	caller, _ := server(b, w[0], "caller", "10.")
	_, near := server(b, w[0], "near", "10.")
	_, far := server(b, w[1], "far", "10.")

	b.Run("VirtualIP", func(b *testing.B) {
		for _, c := range []struct{ name, service, address string }{{"sameNode", "near", near}, {"otherNode", "far", far}} {
			b.Run(c.name, func(b *testing.B) {
				virtual := virtualIP(m[0], c.service)
				byVIP, byAddress := path{caller, virtual + ":" + port}, path{caller, c.address + ":" + port}
				byVIP.await(b)
				byAddress.await(b)
				figures := map[string][]float64{}
				for b.Loop() {
					for range turns {
						r := caller.load(b, "ask", "1s", byVIP.to, byAddress.to)
						for unit, v := range map[string]float64{"µs/request": r.Median[0], "request/address": r.Median[0] / r.Median[1],
							"µs/roundtrip": r.Same[0], "roundtrip/address": r.Same[0] / r.Same[1]} {
							figures[unit] = append(figures[unit], v)
						}
					}
				}
				report(b, figures)
			})
		}
	})
	b.Run("BetweenNodes", func(b *testing.B) {
		plain, vxlan := bare(b, all, equip)
		plain.await(b)
		b.Run("Warden", func(b *testing.B) {
			own := path{caller, far + ":" + port}
			own.await(b)
			beside(b, own, plain, "veth")
		})
		b.Run("VXLAN", func(b *testing.B) {
			vxlan.await(b)
			beside(b, vxlan, plain, "veth")
		})
		b.Run("Swarm", func(b *testing.B) {
			s := newSwarm(b, all, equip, swarmOptions{})
			s.create(b, "caller", "manager", 0)
			s.create(b, "far", "worker", 0)
			from, _ := server(b, s.manager, "caller", swarmPrefix)
			_, to := server(b, s.worker, "far", swarmPrefix)
			own := path{from, to + ":" + port}
			own.await(b)
			beside(b, own, plain, "veth")
		})
	})
	b.Run("FromOutside", func(b *testing.B) {
		near, far := path{place{host: client}, w[1].IP + ":80"}, path{place{host: client}, w[0].IP + ":80"}
		near.await(b)
		far.await(b)
		beside(b, far, near, "near")
	})
}

// bare makes two hosts, each with one more namespace as a task has it, and returns the paths
// between these: over veth, and over VXLAN.
func bare(b *testing.B, all *bed.Bed, equip func(...*bed.Host)) (plain, vxlan path) {
	b.Helper()
	hosts := []*bed.Host{all.Host("p1"), all.Host("p2")}
	equip(hosts...)
	for i, h := range hosts {
		other := hosts[1-i]
		script := fmt.Sprintf(`set -e
own=%d other=%d ip=%s peer=%s
mount -t tmpfs tmpfs /run
echo 1 >/proc/sys/net/ipv4/ip_forward
ip netns add task
ip link add task0 type veth peer name eth0 netns task
ip addr add 169.254.1.1/32 dev task0
ip link set task0 up
ip -n task link set lo up
ip -n task addr add 10.80.$own.2/32 dev eth0
ip -n task addr add 10.81.$own.2/32 dev eth0
ip -n task link set eth0 up
ip -n task route add 169.254.1.1 dev eth0
ip -n task route add 10.80.0.0/16 via 169.254.1.1 src 10.80.$own.2
ip -n task route add 10.81.0.0/16 via 169.254.1.1 src 10.81.$own.2 mtu 1450
ip route add 10.80.$own.2 dev task0
ip route add 10.81.$own.2 dev task0
ip route add 10.80.$other.0/24 via $peer
ip link add vxlan0 type vxlan id 7100 dstport 7791 local $ip remote $peer dev eth0
ip addr add 10.82.0.$own/24 dev vxlan0
ip link set vxlan0 up
ip route add 10.81.$other.0/24 via 10.82.0.$other
ip netns exec task %s serve %s bare >/dev/null 2>&1 </dev/null &
`, i+1, 2-i, h.IP, other.IP, loadPath, port)
		if out, err := h.Run("sh", "-c", script); err != nil {
			b.Fatalf("making the networks of %s: %v\n%s", h.Name, err, out)
		}
	}
	from, _ := server(b, hosts[0], "bare", "10.80.")
	return path{from, "10.80.2.2:" + port}, path{from, "10.81.2.2:" + port}
}
