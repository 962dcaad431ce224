package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/control"
	"warden/secrets"
	"warden/store"
	"warden/store/storetest"
)

// leads is what a leader knows beside its state: all nodes are ready.
type leads struct{ control.Cluster }

func (leads) NodeStates(ids []string) []*api.NodeState {
	out := make([]*api.NodeState, len(ids))
	for i, id := range ids {
		out[i] = &api.NodeState{NodeId: id, Liveness: api.Liveness_LIVENESS_READY, Reachable: true, Raft: "voter"}
	}
	return out
}

func (leads) Managers() *api.ManagerList { return &api.ManagerList{} }

func (leads) AwaitManagers(context.Context, uint64) []string { return nil }

// real serves a real manager's Control over a store with the objects, and returns the sockets of
// one that knows Browse and of one that does not, as released managers.
func real(t testing.TB, objects []*api.Object) (host string) {
	t.Helper()
	clusterID, self := warden.NewID(), warden.NewID()
	keyset, err := secrets.NewKeyset()
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range storetest.Genesis(clusterID, self) {
		if c := o.GetPut().GetObject().GetCluster(); c != nil {
			if c.Keyset, err = keyset.Bytes(); err != nil {
				t.Fatal(err)
			}
		}
		objects = append(objects, o.GetPut().GetObject())
	}
	server := control.New(control.Config{NodeID: self, ClusterID: clusterID, Store: storetest.Open(t, clusterID, self, objects...), Cluster: leads{}, Logger: slog.New(slog.DiscardHandler)})
	caller := &api.Actor{Kind: "uid", Name: "0", Via: self}
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer(grpc.MaxSendMsgSize(warden.MessageMax))
	api.RegisterControlServer(s, server.As(caller))
	api.RegisterLocalServer(s, ordinaryHost{})
	go s.Serve(l) // ends with Stop
	t.Cleanup(s.Stop)
	return "unix://" + socket
}

// counted counts lines, and remembers when the first came.
type counted struct {
	lines, bytes int
	first        time.Time
}

func (c *counted) Write(p []byte) (int, error) {
	if c.lines == 0 {
		c.first = time.Now()
	}
	c.lines, c.bytes = c.lines+bytes.Count(p, []byte{'\n'}), c.bytes+len(p)
	return len(p), nil
}

// weighed measures, at every 64th piece, how much more the process holds than at the first.
type weighed struct {
	pieces      int
	first, most uint64
}

func (w *weighed) Write(p []byte) (int, error) {
	if w.pieces%64 == 0 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		if w.pieces == 0 {
			w.first = m.HeapAlloc
		}
		w.most = max(w.most, m.HeapAlloc)
	}
	w.pieces++
	return len(p), nil
}

// crowd returns a cluster with one service of so many tasks, and so many nodes, other services and
// secrets; each secret has a user.
func crowd(tasks, others int) []*api.Object {
	var objects []*api.Object
	add := func(r store.Record) { objects = append(objects, store.Wrap(r)) }
	token := storetest.Token(api.Role_ROLE_WORKER)
	var nodes []*api.Node
	for i := range others {
		n := storetest.Node(fmt.Sprintf("node-%05d", i), token)
		n.Leaf = make([]byte, 700) // as a certificate
		nodes = append(nodes, n)
		add(n)
	}
	for i := range others {
		secret := storetest.Secret(fmt.Sprintf("secret-%05d", i))
		add(secret)
		add(storetest.SecretVersion(secret, 1))
		service := storetest.Service(fmt.Sprintf("service-%05d", i), warden.DefaultZone, storetest.Reference(secret))
		service.Spec.Replicas = 0
		add(service)
	}
	web := storetest.Service("web", warden.DefaultZone)
	web.Spec.Replicas = uint64(tasks)
	web.Spec.Task.Env = []string{"CONFIGURATION=" + strings.Repeat("x", 100)}
	add(web)
	for i := range tasks {
		x := storetest.Placed(storetest.Task(web, uint64(i+1)), nodes[i%len(nodes)].Id)
		x.Status = &api.TaskStatus{State: api.TaskState_TASK_RUNNING, TimeNs: 1}
		add(x)
	}
	return objects
}

// TestFullSize: every list works at the sizes that the limits allow.
func TestFullSize(t *testing.T) {
	// the manager is a node, and web a service
	const tasks, others = warden.ReplicasMax, warden.NodesMax - 1
	now := real(t, crowd(tasks, others))
	for _, c := range []struct {
		args  string
		lines int
	}{
		{"service ps web", tasks + 1},
		{"service ps -q web", tasks},
		{"service ps --format json --filter node=node-00007 web", tasks/others + 1},
		{"service ls", others + 2},
		{"service ls --filter name=web --format {{.Replicas}}", 1},
		{"node ls", others + 2},
		{"node ls --filter role=manager", 2},
		{"node ps node-00000 node-00001", 2*(tasks/others+1) + 1},
		{"secret ls", others + 1},
		{"secret ls -q --filter name=secret-0999", 9},
		{"service inspect --format {{.UpdateStatus.Completed}} web", 1},
		{"secret inspect --format {{.Versions}} secret-00042", 1},
		{"__complete service ps service-0000", 11},
	} {
		var out counted
		var errs strings.Builder
		start := time.Now()
		exit := run(t.Context(), append([]string{"--host", now}, strings.Fields(c.args)...), strings.NewReader(""), &out, &errs)
		if exit != 0 || out.lines != c.lines {
			t.Errorf("wardenctl %s: exit code %d, %d lines, want %d\n%s", c.args, exit, out.lines, c.lines, errs.String())
		}
		t.Logf("%-60s first line %4d ms, all %4d ms, %d bytes", c.args, out.first.Sub(start).Milliseconds(), time.Since(start).Milliseconds(), out.bytes)
	}
	var w weighed
	const most = 8 << 20 // the lines are 50 MiB
	if exit := run(t.Context(), []string{"--host", now, "service", "ps", "web"}, strings.NewReader(""), &w, io.Discard); exit != 0 || w.most > w.first+most {
		t.Errorf("service ps web: exit code %d; wardenctl and the manager held %d bytes more than at the first line, want at most %d", exit, w.most-w.first, most)
	}
}

// BenchmarkList runs the lists of a cluster with so many tasks, from the call to the first line and
// to the last, and weighs what wardenctl and the manager, which are one process here, hold
// meanwhile. The limit is 0.3 µs for each task until the first line of "service ps".
func BenchmarkList(b *testing.B) {
	for _, size := range []int{1_000, 10_000, 100_000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			now := real(b, crowd(size, min(size, warden.NodesMax-1)))
			for _, args := range []string{"service ps web", "service ls", "node ls", "secret ls"} {
				b.Run(strings.ReplaceAll(strings.TrimSuffix(args, " web"), " ", "-"), func(b *testing.B) { benchmarkList(b, now, args) })
			}
		})
	}
}

func benchmarkList(b *testing.B, host, args string) {
	show := func(out io.Writer) {
		var errs strings.Builder
		if exit := run(b.Context(), append([]string{"--host", host}, strings.Fields(args)...), strings.NewReader(""), out, &errs); exit != 0 {
			b.Fatal(errs.String())
		}
	}
	var wait time.Duration
	for b.Loop() {
		start := time.Now()
		var out counted
		show(&out)
		wait += out.first.Sub(start)
	}
	b.ReportMetric(float64(wait.Microseconds())/1000/float64(b.N), "ms/first-line")
	b.ReportMetric(float64(b.Elapsed().Microseconds())/1000/float64(b.N), "ms/list")
	b.ReportMetric(0, "ns/op")
	var w weighed
	show(&w)
	b.ReportMetric(float64(w.most-w.first)/(1<<20), "MiB-held")
}
