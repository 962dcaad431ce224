package bench

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/dockerapi"
	"warden/internal/inproc"
)

// serveDockerAPI serves Docker's API of the leader on a Unix socket. It returns a function that
// reads the answer to a GET, and returns its size.
func serveDockerAPI(c *cluster) func(b *testing.B, path string) int64 {
	b := c.b
	dir := must[string](b)(os.MkdirTemp("", "api")) // short: the path of a socket is bounded
	socket := filepath.Join(dir, "sock")
	l := must[net.Listener](b)(net.Listen("unix", socket))
	conn := &inproc.Conn{}
	api.RegisterControlServer(conn, c.leader().m.Control().As(&api.Actor{Kind: "uid", Name: "0"}))
	server := dockerapi.NewServer(dockerapi.Config{Logger: slog.New(slog.DiscardHandler), Accept: func(ctx context.Context, _ net.Conn) (context.Context, *dockerapi.Caller, error) {
		return ctx, dockerapi.OperatorCaller("uid:0", conn), nil
	}})
	done := make(chan error)
	go func() { done <- server.Serve(b.Context(), l) }()
	b.Cleanup(func() { <-done; os.RemoveAll(dir) })
	client := &http.Client{Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }}}
	return func(b *testing.B, path string) int64 {
		response := must[*http.Response](b)(client.Get("http://docker/v1.51" + path))
		defer response.Body.Close()
		if response.StatusCode != http.StatusOK {
			b.Fatalf("GET %s = %s", path, response.Status)
		}
		return must[int64](b)(io.Copy(io.Discard, response.Body))
	}
}

// BenchmarkDockerAPI asks a sole manager with 10,000 running tasks of 100 services on 100 nodes.
// "tasks" reads all tasks. "waiting" makes the three requests that the docker command makes five
// times a second while it waits for a service of 10 tasks. Its %core is the CPU time of the manager
// and the client, less what the manager uses in the same time without requests.
//
// The goals are 100 ms for "tasks", and 2 % of a core for "waiting".
func BenchmarkDockerAPI(b *testing.B) {
	const nodes, tasks, services, pause = 100, 10_000, 100, 200 * time.Millisecond
	f := newFleet(b)
	c := newCluster(b, 1)
	f.join(c, nodes, 64, true)
	f.open()
	c.awaitReady(f.ids)
	create := func(name string, replicas int) string {
		id := call[api.ChangeReply](c, api.Control_CreateService_FullMethodName, service(name, replicas, "host")).GetId()
		c.awaitTasks(id, replicas, running)
		return id
	}
	for i := range services {
		create(fmt.Sprint("s", i), tasks/services)
	}
	id := create("awaited", 10)
	await(b, "the services are steady", func() bool {
		return !c.leader().m.Store().View().Service(id).GetUpdateStatus().GetState().Ongoing()
	})
	get := serveDockerAPI(c)
	b.Run("tasks", func(b *testing.B) {
		for b.Loop() {
			b.SetBytes(get(b, "/tasks"))
		}
		b.ReportMetric(b.Elapsed().Seconds()*1000/float64(b.N), "ms/list")
	})
	b.Run("waiting", func(b *testing.B) {
		// share returns the percentage of a core that the process uses during 25 rounds.
		share := func(round func()) float64 {
			start, before := time.Now(), cpu(b)
			for range 25 {
				round()
				warden.Sleep(b.Context(), pause)
			}
			return 100 * (cpu(b) - before).Seconds() / time.Since(start).Seconds()
		}
		total := 0.0
		for b.Loop() {
			total += share(func() {
				get(b, "/services/"+id)
				get(b, "/tasks?filters="+url.QueryEscape(`{"service":{"`+id+`":true},"_up-to-date":{"true":true}}`))
				get(b, "/nodes")
			}) - share(func() {})
		}
		b.ReportMetric(total/float64(b.N), "%core")
	})
}
