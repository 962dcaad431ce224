package bench

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"warden"
	"warden/api"
	"warden/dashboard"
)

// rootClient returns a client of the leader that encodes its calls, as wardenctl does.
func rootClient(c *cluster) api.ControlClient {
	l, server := bufconn.Listen(1<<20), grpc.NewServer()
	api.RegisterControlServer(server, c.leader().m.Control().As(&api.Actor{Kind: "uid", Name: "0"}))
	go server.Serve(l)
	conn := must[*grpc.ClientConn](c.b)(grpc.NewClient("passthrough:///leader", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.DialContext(ctx) })))
	c.b.Cleanup(func() { conn.Close(); server.Stop() })
	return api.NewControlClient(conn)
}

// openDashboard starts a dashboard and opens its stream. until reads the lines up to the first that
// has the text, and returns their size.
func openDashboard(b *testing.B, control api.ControlClient) (until func(text string) int, stop func()) {
	ctx, cancel := context.WithCancel(b.Context())
	server, l := dashboard.New(dashboard.Config{Control: control}), must[net.Listener](b)(dashboard.Listen("0"))
	var serving sync.WaitGroup
	serving.Go(func() { server.Serve(ctx, l) })
	origin, code, _ := strings.Cut(server.Address(l.Addr()), "/#code=")
	ask := func(method, path, key string) io.Reader {
		r := must[*http.Request](b)(http.NewRequestWithContext(ctx, method, origin+path, nil))
		r.Header.Set("Authorization", "Bearer "+key)
		return must[*http.Response](b)(http.DefaultClient.Do(r)).Body // ends with ctx
	}
	var opened struct{ Session string }
	if err := json.NewDecoder(ask("POST", "/api/session", code)).Decode(&opened); err != nil {
		b.Fatal(err)
	}
	lines := bufio.NewReader(ask("GET", "/api/stream", opened.Session))
	return func(text string) (size int) {
		for {
			line := must[[]byte](b)(lines.ReadBytes('\n'))
			if size += len(line); bytes.Contains(line, []byte(text)) {
				return size
			}
		}
	}, func() { cancel(); serving.Wait() }
}

// BenchmarkDashboard shows a sole manager with 10,000 running tasks of 100 services on 1,000 nodes.
// Each service has a secret. "first" is the time from the dashboard's start until a client has the
// whole picture. "change" is the time and the bytes until the client has one more running task,
// after a quiet second. "idle" is the CPU time of manager and dashboard, less what the manager uses
// in the same time alone.
//
// Manager and dashboard talk gRPC in one process, without a browser. Limit: the dashboard rests ten
// times as long as it reads and at least 0.25 s, and asks for one status every 5 s.
func BenchmarkDashboard(b *testing.B) {
	const nodes, tasks, services, live = 1000, 10_000, 100, `"state":"live"`
	f := newFleet(b)
	c := newCluster(b, 1)
	f.join(c, nodes, 64, true)
	f.open()
	c.awaitReady(f.ids)
	var id string
	for i := range services {
		name := fmt.Sprint("s", i)
		call[api.ChangeReply](c, api.Control_CreateSecret_FullMethodName, &api.CreateSecretRequest{Name: name, Data: []byte("value")})
		request := service(name, tasks/services, "host")
		request.Spec.Task.Secrets = []*api.SecretReference{{SecretName: name, Target: name}}
		id = call[api.ChangeReply](c, api.Control_CreateService_FullMethodName, request).GetId()
		c.awaitTasks(id, tasks/services, running)
	}
	await(b, "the services are steady", func() bool {
		return !c.leader().m.Store().View().Service(id).GetUpdateStatus().GetState().Ongoing()
	})
	control := rootClient(c)
	b.Run("first", func(b *testing.B) {
		for b.Loop() {
			until, stop := openDashboard(b, control)
			b.ReportMetric(float64(until(live))/1e6, "MB")
			stop()
		}
		b.ReportMetric(b.Elapsed().Seconds()*1000/float64(b.N), "ms/picture")
	})
	b.Run("change", func(b *testing.B) {
		until, stop := openDashboard(b, control)
		defer stop()
		until(live)
		added, size, took := 0, 0, time.Duration(0)
		for b.Loop() {
			warden.Sleep(b.Context(), time.Second)
			added++
			start := time.Now()
			call[api.ChangeReply](c, api.Control_ScaleService_FullMethodName, &api.ScaleServiceRequest{Reference: id, Replicas: uint64(tasks/services + added)})
			size += until(fmt.Sprintf(`"running":%d`, tasks/services+added))
			took += time.Since(start)
		}
		b.ReportMetric(took.Seconds()*1000/float64(b.N), "ms/change")
		b.ReportMetric(float64(size)/float64(b.N), "B/change")
	})
	b.Run("idle", func(b *testing.B) {
		share := func() float64 {
			start, before := time.Now(), cpu(b)
			warden.Sleep(b.Context(), 10*time.Second)
			return 100 * (cpu(b) - before).Seconds() / time.Since(start).Seconds()
		}
		total := 0.0
		for b.Loop() {
			until, stop := openDashboard(b, control)
			until(live)
			total += share()
			stop()
			total -= share()
		}
		b.ReportMetric(total/float64(b.N), "%core")
	})
}
