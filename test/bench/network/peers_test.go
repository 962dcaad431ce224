package network

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"warden/test/bed"
)

// shortSlice is the length of one measurement. An emulated guest takes many times as long for it.
const shortSlice = "100ms"

// contender is a cluster of two nodes. The first runs a caller, and the second runs a server with a
// published port.
type contender struct {
	name           string
	caller, server place
	virtualIP      string // of the server
	encrypts       bool   // whether traffic between the nodes must be encrypted
	counter        counter
}

// route is a way to reach the server of a contender.
type route struct {
	name         string
	crossesNodes bool
	in           func(contender) path
}

// BenchmarkBesideSwarm compares Warden on the kernel's WireGuard with two clusters of Docker Swarm.
// SwarmESP encrypts its overlay and ingress networks, and SwarmPlain encrypts neither.
//
// One iteration gives each cluster one turn. `make peers-network` runs the benchmark under Debian's
// stock kernel, and docs/reference/comparison.md has the results.
//
// Each host is a network namespace. Warden's tasks are programs of the host, and Swarm's are
// containers with the same program. A task calls the other service's virtual IP, and a client
// behind a router calls the published ports. A turn has four measurements of 100 ms: the connection
// rate of eight callers, one TCP stream each way with its slow start, and the round trip of 64
// bytes. The guest's clock counts one nanosecond for each instruction.
//
// Before a path is measured, the byte counters of WireGuard or ESP must grow by at least the
// payload if the path is encrypted, and otherwise by at most 1% of it.
//
// Confirm a difference with a native profile before you tune anything. `make bench
// BENCH=BesideSwarm BENCHTIME=5x` uses the host's own kernel, which needs WireGuard, IPVS, ESP and
// the forwarding of IPv4.
func BenchmarkBesideSwarm(b *testing.B) {
	bed.NeedEngine(b)
	all, equip := newBed(b)
	needKernel(b, all.Client("probe"))
	outside := place{host: all.Client("client")}
	equip(outside.host)
	contenders := []contender{
		wardenContender(b, all, equip),
		newSwarm(b, all, equip, swarmOptions{mesh: true, encrypted: true}).contender(b, "SwarmESP"),
		newSwarm(b, all, equip, swarmOptions{mesh: true}).contender(b, "SwarmPlain"),
	}
	for _, r := range []route{
		{"TaskToTask", true, func(c contender) path { return path{c.caller, c.virtualIP + ":" + port} }},
		{"PortOfSameNode", false, func(c contender) path { return path{outside, c.server.host.IP + ":80"} }},
		{"PortOfOtherNode", true, func(c contender) path { return path{outside, c.caller.host.IP + ":80"} }},
	} {
		b.Run(r.name, func(b *testing.B) {
			for _, c := range contenders {
				r.in(c).await(b)
				c.checkEncryption(b, r)
			}
			compare(b, r, contenders)
		})
	}
}

// needKernel skips the benchmark if the kernel lacks a feature. It tries each feature on a host
// that has no other use.
func needKernel(b *testing.B, probe *bed.Host) {
	b.Helper()
	for _, feature := range []struct{ name, script string }{
		{"WireGuard", "ip link add probe type wireguard"},
		{"IPVS", "test -e /proc/net/ip_vs || modprobe ip_vs"},
		// Swarm's load balancers inherit this setting from the machine's first network namespace.
		{"net.ipv4.ip_forward=1", "grep -qx 1 /proc/sys/net/ipv4/ip_forward"},
		{"ESP", "ip xfrm state add src 192.0.2.1 dst 192.0.2.2 proto esp spi 256 aead 'rfc4106(gcm(aes))' $(printf 0x%040d 1) 64"},
	} {
		if _, err := probe.Run("sh", "-c", feature.script); err != nil {
			b.Skipf("needs a kernel with %s, which `make peers-network` boots: %v", feature.name, err)
		}
	}
}

func wardenContender(b *testing.B, all *bed.Bed, equip func(...*bed.Host)) contender {
	b.Helper()
	m, w := all.Cluster(1, 2)
	equip(w...)
	m[0].Ctl("network", "create", "inner")
	createService(m[0], "caller", w[0])
	createService(m[0], "far", w[1], "--publish", "80:"+port)
	c := contender{name: "Warden", encrypts: true, counter: wireGuardBytes}
	c.caller, _ = server(b, w[0], "caller", "10.")
	c.server, _ = server(b, w[1], "far", "10.")
	c.virtualIP = virtualIP(m[0], "far")
	return c
}

func (s *dockerSwarm) contender(b *testing.B, name string) contender {
	b.Helper()
	s.create(b, "caller", "manager", 0)
	s.create(b, "far", "worker", 80)
	c := contender{name: name, encrypts: s.encrypted, counter: espBytes}
	c.caller, _ = server(b, s.manager, "caller", swarmPrefix)
	c.server, _ = server(b, s.worker, "far", swarmPrefix)
	c.virtualIP = s.virtualIP(b, "far")
	return c
}

// counter counts the bytes that the kernel has encrypted or decrypted for a host.
type counter struct {
	command []string
	bytes   *regexp.Regexp // finds each number of bytes in the command's output
}

var (
	// The device of wireguard-go has the type tun, so this counter leaves it out.
	wireGuardBytes = counter{[]string{"ip", "-json", "-s", "link", "show", "type", "wireguard"}, regexp.MustCompile(`"bytes":(\d+)`)}
	espBytes       = counter{[]string{"ip", "-s", "xfrm", "state", "list", "proto", "esp"}, regexp.MustCompile(`lifetime current:\s+(\d+)\(bytes\)`)}
)

func (c counter) read(b *testing.B, h *bed.Host) (sum float64) {
	b.Helper()
	out, err := h.Run(c.command...)
	if err != nil {
		b.Fatalf("counting the encrypted bytes of %s: %v", h.Name, err)
	}
	for _, match := range c.bytes.FindAllStringSubmatch(out, -1) {
		n, _ := strconv.ParseFloat(match[1], 64) // the pattern admits only digits
		sum += n
	}
	return sum
}

// checkEncryption streams data each way. It fails unless the kernel encrypted all of the data on a
// route that should be encrypted, and none on any other route.
func (c contender) checkEncryption(b *testing.B, r route) {
	b.Helper()
	const stray = 0.01 // allows for keepalives and the last packets of earlier streams
	p, encrypted := r.in(c), c.encrypts && r.crossesNodes
	for _, direction := range []string{"send", "receive"} {
		before := c.counter.read(b, c.server.host)
		payload := float64(p.from.load(b, direction, shortSlice, p.to).Bytes)
		counted := c.counter.read(b, c.server.host) - before
		if payload == 0 || encrypted && counted < payload || !encrypted && counted > stray*payload {
			b.Fatalf("%s, %s: the kernel encrypted %.0f bytes for a payload of %.0f, want encryption = %t", c.name, direction, counted, payload, encrypted)
		}
		if testing.Verbose() {
			b.Logf("%s, %s: %.2f encrypted bytes for each byte of payload", c.name, direction, counted/payload)
		}
	}
}

// compare measures a route in turns. It reports the medians of the first contender's ratios to the
// others. With -v, it also logs each turn, and the range of each figure and ratio.
func compare(b *testing.B, r route, contenders []contender) {
	b.Helper()
	ratios, figures := map[string][]float64{}, map[string][]float64{}
	for turn := 0; b.Loop(); turn++ {
		got := make([]map[string]float64, len(contenders))
		for k := range contenders {
			i := (k + turn) % len(contenders) // no contender is always the first
			got[i] = r.in(contenders[i]).measure(b, shortSlice)
		}
		for i, c := range contenders {
			if testing.Verbose() {
				b.Logf("turn %d of %s: %v", turn+1, c.name, got[i])
			}
			for unit, v := range got[i] {
				own := fmt.Sprint(c.name, " ", unit)
				figures[own] = append(figures[own], v)
				if i > 0 {
					ratio := ratioUnit(unit, c.name)
					ratios[ratio] = append(ratios[ratio], got[0][unit]/v)
				}
			}
		}
	}
	report(b, ratios)
	if testing.Verbose() {
		logRanges(b, figures)
		logRanges(b, ratios)
	}
}

// logRanges logs the median, the lowest and the highest value of each unit.
func logRanges(b *testing.B, all map[string][]float64) {
	for _, unit := range slices.Sorted(maps.Keys(all)) {
		v := slices.Sorted(slices.Values(all[unit]))
		b.Logf("%-24s %9.2f (%.2f–%.2f)", unit, v[len(v)/2], v[0], v[len(v)-1])
	}
}
