package network

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"warden/internal/netns"
	"warden/test/bed"
	"warden/test/testcluster"
)

// BenchmarkNames compares a node's DNS server with that of release 0.4, or with that of the
// programs in the folder WARDEN_TEST_BEFORE. The CPU time is that of the network process and its
// DNS child. The resolver is on the node and answers at once, which is the worst case.
func BenchmarkNames(b *testing.B) {
	programs := os.Getenv("WARDEN_TEST_BEFORE")
	if programs == "" {
		programs = testcluster.Released(b, "caa155bd")
	}
	all, equip := newBed(b)
	own, before := all.Host("own"), all.Host("before", bed.WithPrograms(programs))
	equip(own, before)
	prepareNames(b, own)
	prepareNames(b, before)
	b.Logf("the idle child has a PSS of %.1f MiB, of which %.1f MiB are anonymous", childMemory(own, "Pss"), childMemory(own, "Pss_Anon"))
	for _, q := range []queries{
		{"local", "plain", "udp", "plain.", 1, 32000}, {"local", "plain", "udp", "plain.", callers, 32000},
		{"forwarded", "plain", "udp", "outside.test.", 1, 8000}, {"forwarded", "plain", "udp", "outside.test.", callers, 8000},
		{"forwardedTCP", "plain", "tcp", "outside.test.", 1, 3000}, {"ownResolver", "custom", "udp", "outside.test.", 1, 3000},
	} {
		b.Run(fmt.Sprint(q.title, "/", q.callers), func(b *testing.B) {
			figures := map[string][]float64{}
			for b.Loop() {
				for range turns {
					baseRate, baseCPU := q.send(b, before)
					rate, cpu := q.send(b, own)
					for unit, v := range map[string]float64{"queries/s": rate, "queries/before": rate / baseRate,
						"µs-CPU/query": cpu, "CPU/before": cpu / baseCPU, "MiB-PSS": childMemory(own, "Pss"), "MiB-anon": childMemory(own, "Pss_Anon")} {
						figures[unit] = append(figures[unit], v)
					}
				}
			}
			report(b, figures)
		})
	}
}

// prepareNames starts the services plain and custom. The former is the resolver of the latter.
func prepareNames(b *testing.B, h *bed.Host) {
	conf := filepath.Join(b.TempDir(), "resolv.conf")
	if err := os.WriteFile(conf, []byte("nameserver 127.0.0.2\nnameserver 127.0.0.3\n"), 0o644); err != nil {
		b.Fatal(err)
	}
	if out, err := h.Run("mount", "--bind", conf, "/etc/resolv.conf"); err != nil {
		b.Fatalf("giving %s a resolv.conf: %v\n%s", h.Name, err, out)
	}
	h.Start()
	h.Ctl("swarm", "init", "--availability", "active")
	h.Ctl("network", "create", "inner")
	createService(h, "plain", h, "--detach=false")
	plain, address := server(b, h, "plain", "10.")
	createService(h, "custom", h, "--detach=false", "--dns", address)
	resolve(b, h.Root()+netns.Of(1), "127.0.0.2")
	resolve(b, h.Root()+netns.Of(plain.pid), address)
}

// resolve gives empty answers at an address in a namespace.
func resolve(b *testing.B, ns, ip string) {
	empty := dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) { _ = w.WriteMsg(new(dns.Msg).SetReply(q)) })
	udp, tcp := &dns.Server{Handler: empty}, &dns.Server{Handler: empty}
	if err := netns.Do(ns, func() (err error) {
		if udp.PacketConn, err = net.ListenPacket("udp", ip+":53"); err == nil {
			tcp.Listener, err = net.Listen("tcp", ip+":53")
		}
		return err
	}); err != nil {
		b.Fatal(err)
	}
	for s, socket := range map[*dns.Server]io.Closer{udp: udp.PacketConn, tcp: tcp.Listener} {
		go func() { _ = s.ActivateAndServe() }() // ends with the socket
		b.Cleanup(func() { socket.Close() })
	}
}

// queries describes a load. Each caller waits for an answer before it asks again.
type queries struct {
	title, service, protocol, name string
	callers, total                 int
}

// send returns the queries a second, and the microseconds of CPU time for each.
func (q queries) send(b *testing.B, h *bed.Host) (rate, cpu float64) {
	ns, used := h.Root()+netns.Of(find(h, q.service)), namesCPU(h)
	began, failures := time.Now(), make([]error, q.callers)
	var running sync.WaitGroup
	for i := range q.callers {
		running.Go(func() { failures[i] = q.ask(ns, q.total/q.callers) })
	}
	running.Wait()
	if err := errors.Join(failures...); err != nil {
		b.Fatal(err)
	}
	return float64(q.total) / time.Since(began).Seconds(), float64((namesCPU(h) - used).Microseconds()) / float64(q.total)
}

func (q queries) ask(ns string, n int) error {
	client := dns.Client{Net: q.protocol, Timeout: limit}
	var conn *dns.Conn
	if err := netns.Do(ns, func() (err error) { conn, err = client.Dial("127.0.0.11:53"); return err }); err != nil {
		return err
	}
	defer conn.Close()
	query := new(dns.Msg).SetQuestion(q.name, dns.TypeA)
	for range n {
		if r, _, err := client.ExchangeWithConn(query, conn); err != nil || r.Rcode != dns.RcodeSuccess {
			return fmt.Errorf("A %s = %v, %v", q.name, r, err)
		}
	}
	return nil
}

// procFile returns a file from /proc of the host's process with the verb, or "" if there is none.
func procFile(h *bed.Host, verb, name string) string {
	found, _ := filepath.Glob(filepath.Join(h.Root(), "proc/[0-9]*"))
	for _, dir := range found {
		if line, _ := os.ReadFile(dir + "/cmdline"); strings.Contains(string(line), "\x00"+verb+"\x00") {
			text, _ := os.ReadFile(filepath.Join(dir, name))
			return string(text)
		}
	}
	return ""
}

func namesCPU(h *bed.Host) (used time.Duration) {
	for _, verb := range []string{"internal-network", "internal-dns"} {
		if fields := strings.Fields(procFile(h, verb, "stat")); len(fields) > 0 {
			user, _ := strconv.Atoi(fields[13])
			system, _ := strconv.Atoi(fields[14])
			used += time.Duration(user+system) * 10 * time.Millisecond
		}
	}
	return used
}

// childMemory returns a field of the DNS child's smaps_rollup in MiB.
func childMemory(h *bed.Host, field string) (size float64) {
	_, rest, _ := strings.Cut(procFile(h, "internal-dns", "smaps_rollup"), "\n"+field+":")
	_, _ = fmt.Sscan(rest, &size)
	return size / 1024
}
