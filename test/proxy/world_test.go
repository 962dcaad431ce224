// Package proxy_test tries the files of docs/run/proxy.md: a proxy in a namespace of its own asks
// the names server, and follows what changes.
package proxy_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden/api"
	"warden/internal/netns"
	"warden/network"
	"warden/network/names"
	"warden/test/bed"
	"warden/test/leaktest"
	"warden/test/testcluster"
)

func TestMain(m *testing.M) {
	bed.Main()
	leaktest.Main(m)
}

// file returns a file that the page has: the block after the line "`NAME`".
func file(t *testing.T, name string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/run/proxy.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, ok := strings.Cut(string(page), "\n`"+name+"`")
	_, rest, ok2 := strings.Cut(rest, "\n```")
	_, rest, ok3 := strings.Cut(rest, "\n")
	text, _, ok4 := strings.Cut(rest, "\n```\n")
	if !ok || !ok2 || !ok3 || !ok4 {
		t.Fatalf("docs/run/proxy.md has no file %s", name)
	}
	return text + "\n"
}

// world is the namespace of a proxy, with two networks: web has the service shop, and data has db.
// The tasks are servers in the same namespace, at addresses of the loopback device.
type world struct {
	t     *testing.T
	netns string
	names *names.Server
	state network.State
	index uint64
}

func id(s string) string { return s + strings.Repeat("0", 25-len(s)) }

func newWorld(t *testing.T) *world {
	t.Helper()
	testcluster.Root(t)
	var ns *os.File
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread ends
		err := unix.Unshare(unix.CLONE_NEWNET)
		if err == nil {
			ns, err = os.Open("/proc/thread-self/ns/net")
		}
		done <- err
	}()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	w := &world{t: t, netns: "/proc/self/fd/" + strconv.Itoa(int(ns.Fd())), names: names.New(names.Config{Log: slog.New(slog.DiscardHandler)})}
	t.Cleanup(func() { w.names.Close(); ns.Close() })
	w.take(
		&api.NetworkScope{Id: id("web"), Whole: true, Network: &api.Network{Name: "web"}, PutServices: []*api.ServiceEndpoint{{ServiceId: id("shop"), Name: "shop", VirtualIp: "127.1.0.1"}}},
		&api.NetworkScope{Id: id("data"), Whole: true, Network: &api.Network{Name: "data"}, PutServices: []*api.ServiceEndpoint{{ServiceId: id("db"), Name: "db", VirtualIp: "127.1.1.1"}}},
	)
	proxy := &api.Task{Id: id("proxy"), Spec: &api.TaskSpec{Network: &api.TaskNetwork{Networks: []*api.NetworkAttachment{{NetworkId: id("web")}, {NetworkId: id("data")}}}}}
	if err := w.names.Serve(proxy, w.netns); err != nil {
		t.Fatal(err)
	}
	return w
}

func (w *world) take(scopes ...*api.NetworkScope) {
	w.t.Helper()
	w.index++
	d, err := w.state.Take(&api.NetworkSet{Index: w.index, Scopes: scopes})
	if err != nil {
		w.t.Fatal(err)
	}
	w.names.Update(&w.state, d)
}

// tell has the names server know a task, or no longer.
func (w *world) tell(net, service, address string, ready bool) {
	w.t.Helper()
	scope := &api.NetworkScope{Id: id(net), Index: w.index + 1}
	task := id("t" + strings.ReplaceAll(address, ".", ""))
	if ready {
		scope.PutTasks = []*api.TaskEndpoint{{TaskId: task, ServiceId: id(service), Address: address, Ready: true}}
	} else {
		scope.RemoveTasks = []string{task}
	}
	w.take(scope)
}

// serve starts a web server of a task that answers with its address, or with the database's word.
// It returns what ends it as tasks end.
func (w *world) serve(address, port string) (stop func()) {
	w.t.Helper()
	var l net.Listener
	if err := netns.Do(w.netns, func() (err error) {
		l, err = net.Listen("tcp4", address+":"+port)
		return err
	}); err != nil {
		w.t.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Forwarded-For") != "127.0.0.1" {
			http.Error(out, "the client's address is not passed on", http.StatusTeapot)
		}
		fmt.Fprint(out, address)
	})}
	go func() { _ = s.Serve(l) }() // ends with stop
	stop = func() { _ = s.Shutdown(context.Background()) }
	w.t.Cleanup(stop)
	return stop
}

// start runs a program in the namespace until the test ends.
func (w *world) start(argv ...string) {
	w.t.Helper()
	testcluster.Need(w.t, argv[0])
	cmd := exec.Command(argv[0], argv[1:]...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := netns.Do(w.netns, cmd.Start); err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
		if w.t.Failed() {
			w.t.Logf("%s printed:\n%s", argv[0], out.String())
		}
	})
}

// get asks the proxy and returns the answer.
func (w *world) get(port, host string) (string, error) {
	client := http.Client{Timeout: 10 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, network, _ string) (c net.Conn, err error) {
			err = netns.Do(w.netns, func() error {
				var d net.Dialer
				c, err = d.DialContext(ctx, "tcp4", "127.0.0.1:"+port)
				return err
			})
			return c, err
		},
	}}
	request, err := http.NewRequest(http.MethodGet, "http://"+host+"/", nil)
	if err != nil {
		return "", err
	}
	request.Header.Set("X-Forwarded-For", "192.0.2.66") // the proxy must not pass this claim on
	r, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer r.Body.Close()
	b, err := io.ReadAll(r.Body)
	if r.StatusCode != http.StatusOK {
		return "", errors.New(r.Status)
	}
	return string(b), err
}

// sees waits until answers of the service come from exactly these addresses.
func (w *world) sees(port, host string, want ...string) {
	w.t.Helper()
	testcluster.Await(w.t, 20*time.Second, func() error {
		got := map[string]int{}
		for range 12 * len(want) {
			a, err := w.get(port, host)
			if err != nil {
				return err
			}
			got[a]++
		}
		for _, a := range want {
			if got[a] == 0 {
				return fmt.Errorf("%s never answers for %s: %v", a, host, got)
			}
		}
		if len(got) != len(want) {
			return fmt.Errorf("answers of %s come from %v, want %v", host, got, want)
		}
		return nil
	})
}

// follow tries a proxy that listens at 8080: it follows tasks and services as they come and go, and
// no request fails meanwhile.
func (w *world) follow() {
	t := w.t
	first := w.serve("127.2.0.2", "8000")
	w.serve("127.2.0.3", "8000")
	w.tell("web", "shop", "127.2.0.2", true)
	w.tell("web", "shop", "127.2.0.3", true)
	w.sees("8080", "shop.example.org", "127.2.0.2", "127.2.0.3")

	var failed atomic.Value
	var asked atomic.Int64
	// The old task ends between two requests, as a drained task does. Shutdown would drop a request
	// that the server has not read yet.
	var asking sync.Mutex
	end, ended := make(chan struct{}), make(chan struct{})
	go func() { // ends with end
		defer close(ended)
		for {
			select {
			case <-end:
				return
			default:
			}
			asking.Lock()
			if _, err := w.get("8080", "shop.example.org"); err != nil {
				failed.Store(err)
			}
			asking.Unlock()
			asked.Add(1)
		}
	}()
	// A task is replaced: the new one is ready, the old one gets no new connections, and ends half
	// a second later.
	w.serve("127.2.0.4", "8000")
	w.tell("web", "shop", "127.2.0.4", true)
	w.tell("web", "shop", "127.2.0.2", false)
	time.AfterFunc(500*time.Millisecond, func() {
		asking.Lock()
		defer asking.Unlock()
		first()
	})
	w.sees("8080", "shop.example.org", "127.2.0.3", "127.2.0.4")
	close(end)
	<-ended
	if err := failed.Load(); err != nil {
		t.Errorf("of %d requests over the replacement some failed: %v", asked.Load(), err)
	}
}

func write(t *testing.T, name string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(file(t, name)), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}
