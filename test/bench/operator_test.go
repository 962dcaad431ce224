package bench

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/test/localtest"
	"warden/test/testcluster"
)

// desk runs the real wardenctl against the leader of a cluster.
type desk struct {
	b               *testing.B
	program, config string
	host            string // the value of --host for the leader's local socket
}

func newDesk(c *cluster) *desk {
	b := c.b
	dir := must[string](b)(os.MkdirTemp("", "desk")) // short: the path of a socket is bounded
	b.Cleanup(func() { os.RemoveAll(dir) })
	socket := filepath.Join(dir, "sock")
	d := &desk{b: b, program: testcluster.Program(b, "cmd/wardenctl"), config: filepath.Join(dir, "config"), host: "unix://" + socket}
	server := grpc.NewServer()
	api.RegisterControlServer(server, c.leader().m.Control().As(&api.Actor{Kind: "uid", Name: "0"}))
	api.RegisterLocalServer(server, localtest.CurrentDaemon{})
	go server.Serve(must[net.Listener](b)(net.Listen("unix", socket))) // ends with Stop
	b.Cleanup(server.Stop)
	return d
}

func (d *desk) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(d.b.Context(), d.program, args...)
	cmd.Env = []string{"WARDEN_CONFIG=" + d.config}
	return cmd
}

// run returns the output of a command that must succeed.
func (d *desk) run(b *testing.B, args ...string) string {
	b.Helper()
	out, err := d.command(args...).CombinedOutput()
	if err != nil {
		b.Fatalf("wardenctl %s: %v\n%s", args, err, out)
	}
	return string(out)
}

// BenchmarkOperatorCommand times `wardenctl node ls` on three managers, from the start of the
// process to its end. "local" uses the leader's socket, and "remote" an operator's context.
//
// The goal is a difference of at most 50 ms.
func BenchmarkOperatorCommand(b *testing.B) {
	c := newCluster(b, 3)
	d := newDesk(c)
	invited := call[api.InviteOperatorReply](c, api.Control_InviteOperator_FullMethodName, &api.InviteOperatorRequest{Name: "alice", Grants: []*api.Grant{{Role: "auditor"}}})
	d.run(b, "login", "--name", "bench", "--invitation", invited.Invitation, c.leader().address)
	for _, way := range [][]string{{"local", "--host", d.host}, {"remote", "--context", "bench"}} {
		b.Run(way[0], func(b *testing.B) {
			for b.Loop() {
				d.run(b, way[1], way[2], "node", "ls")
			}
			b.ReportMetric(b.Elapsed().Seconds()*1000/float64(b.N), "ms/command")
		})
	}
}

// recentRecords is how many records `audit ls --since` lists. Ten million records in the default
// retention are about that many an hour.
const recentRecords = 1000

// BenchmarkAuditLog runs wardenctl on a sole manager whose log has WARDEN_BENCH_RECORDS records, by
// default 200,000. The manager writes them as fast as it can, so "since" names the time before the
// last recentRecords instead of "1h". "filter" reads the whole log to find one operator's records.
//
// The files are in the page cache. The goals are 1 s for "since", and 200,000 records a second for
// "verify", which hashes each record three times.
func BenchmarkAuditLog(b *testing.B) {
	records := must[int](b)(strconv.Atoi(cmp.Or(os.Getenv("WARDEN_BENCH_RECORDS"), "200000")))
	c := newCluster(b, 1)
	d := newDesk(c)
	c.writeRecords("alice", records-recentRecords)
	since := time.Now().Format(time.RFC3339Nano)
	c.writeRecords("bob", recentRecords)
	for _, filter := range [][]string{{"since", "--since", since}, {"tail", "--tail", fmt.Sprint(recentRecords)}, {"filter", "--operator", "bob"}} {
		b.Run(filter[0], func(b *testing.B) {
			resetPeak()
			for b.Loop() {
				if n := strings.Count(d.run(b, "--host", d.host, "audit", "ls", filter[1], filter[2]), " bob "); n != recentRecords {
					b.Fatalf("audit ls lists %d records of bob, want %d", n, recentRecords)
				}
			}
			_, peak := rss(b)
			b.ReportMetric(b.Elapsed().Seconds()/float64(b.N), "s/list")
			b.ReportMetric(peak/mib, "manager-MiB")
		})
	}
	b.Run("verify", func(b *testing.B) {
		resetPeak()
		for b.Loop() {
			os.RemoveAll(d.config) // A kept checkpoint must not shorten the next run.
			d.run(b, "--host", d.host, "audit", "verify")
		}
		_, peak := rss(b)
		b.ReportMetric(float64(records*b.N)/b.Elapsed().Seconds(), "records/s")
		b.ReportMetric(peak/mib, "manager-MiB")
	})
}

// writeRecords adds n records by the operator, each as large as the update of a service.
func (c *cluster) writeRecords(operator string, n int) {
	actor := &api.Actor{Kind: "operator", Name: operator, Id: warden.NewID(), KeyId: "key000000001", Address: "192.0.2.1"}
	for n > 0 {
		ops := make([]*api.Operation, min(n, 1000))
		for i := range ops {
			ops[i] = &api.Operation{Of: &api.Operation_Note{Note: &api.AuditNote{Actor: actor, Action: "update service", Objects: []*api.AuditObject{{
				Kind: api.Kind_KIND_SERVICE, Id: warden.NewID(), Name: fmt.Sprint("web-", i), Zones: []string{"prod"}, Version: uint64(n),
				Fields: []*api.AuditField{{Name: "image", Values: []string{fmt.Sprint("registry.example/web:", n)}}, {Name: "replicas", Values: []string{"3"}}},
			}}}}}
		}
		c.propose(ops...)
		n -= len(ops)
	}
}
