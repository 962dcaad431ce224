package dockerapi

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	engine "github.com/moby/moby/api/types/container"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/internal/inproc"
	"warden/store/storetest"
)

type execStream = grpc.BidiStreamingServer[api.ExecInput, api.ExecOutput]

// echoNode stands in for the way to a node. Its program copies its input to its output, writes each
// size of the terminal to its standard error, and exits with 3 at the end of its input.
// test/dockerclients has the same stories with real nodes.
type echoNode struct {
	api.UnimplementedControlServer
	starts chan *api.ExecStart
	ended  chan struct{}
}

func (n *echoNode) Attach(stream execStream) error { return n.Exec(stream) }

func (n *echoNode) Exec(stream execStream) error {
	defer func() { n.ended <- struct{}{} }()
	for {
		in, err := stream.Recv()
		out := &api.ExecOutput{}
		switch {
		case err != nil:
			return err
		case in.GetStart() != nil:
			n.starts <- in.GetStart()
			if in.GetStart().Workdir == "/refused" {
				return api.Error(warden.Errorf(warden.CodeWrongZone, "", "zone \x1b[2Jpci forbids exec"))
			}
		case in.GetStdin() != nil:
			out.Of = &api.ExecOutput_Stdout{Stdout: in.GetStdin()}
		case in.GetResize() != nil:
			out.Of = &api.ExecOutput_Stderr{Stderr: fmt.Appendf(nil, "%dx%d\n", in.GetResize().Rows, in.GetResize().Columns)}
		case in.GetStdinClosed():
			return stream.Send(&api.ExecOutput{Of: &api.ExecOutput_Exit{Exit: &api.ExecExit{Code: 3}}})
		}
		if err := stream.Send(out); err != nil {
			return err
		}
	}
}

// echoing returns a client whose commands and attachments reach an echoNode.
func (w *world) echoing(id string) (*client, *echoNode) {
	node, conn := &echoNode{starts: make(chan *api.ExecStart, 8), ended: make(chan struct{}, 8)}, &inproc.Conn{}
	api.RegisterControlServer(conn, node)
	return w.as(&Caller{ID: id, Source: OperatorCaller(id, w.conn).Source, Control: api.NewControlClient(conn)}), node
}

// upgrade posts a request as the docker command does, and returns the hijacked connection. early is
// sent in the same write as the request.
func (c *client) upgrade(path, body, early string) (*net.UnixConn, *bufio.Reader) {
	c.t.Helper()
	conn, err := net.Dial("unix", c.socket)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(patience))
	fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: docker\r\nUser-Agent: %s\r\nConnection: Upgrade\r\nUpgrade: tcp\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s%s", path, c.header.Get("User-Agent"), len(body), body, early)
	from := bufio.NewReader(conn)
	if response, err := http.ReadResponse(from, nil); err != nil || response.StatusCode != http.StatusSwitchingProtocols {
		c.t.Fatalf("POST %s = %v, %v, want 101", path, response, err)
	}
	return conn.(*net.UnixConn), from
}

func demultiplex(t *testing.T, from io.Reader) (stdout, stderr string) {
	t.Helper()
	var out, errs bytes.Buffer
	if _, err := stdcopy.StdCopy(&out, &errs, from); err != nil {
		t.Fatalf("reading the stream: %v", err)
	}
	return out.String(), errs.String()
}

// Docker's exec routes connect a client to a command in a running task, and report the exit code.
// Privileges, another user and detaching are refused.
func TestExec(t *testing.T) {
	node, web := storetest.Node("w1", storetest.Token(api.Role_ROLE_WORKER)), storetest.Service("web", "default")
	running, failed := taskOn(web, 1, node, api.TaskState_TASK_RUNNING), taskOn(web, 2, node, api.TaskState_TASK_FAILED)
	w := newWorld(t, node, web, running, failed)
	c, echo := w.echoing("ann")
	create := func(r engine.ExecCreateRequest) string {
		r.Cmd, r.AttachStdout, r.AttachStderr = []string{"cat", "-u"}, true, true
		return "/exec/" + ask[engine.ExecCreateResponse](c, "POST /containers/w1/web.1/exec", r).ID
	}
	ended := func(path string, code int) {
		t.Helper()
		if got := ask[engine.ExecInspectResponse](c, "GET "+path+"/json", nil); got.Running || got.ExitCode == nil || *got.ExitCode != code {
			t.Errorf("the exec is %+v, want the exit code %d", got, code)
		}
		<-echo.ended
	}

	t.Run("bytes pass unchanged, and the command runs once", func(t *testing.T) {
		path := create(engine.ExecCreateRequest{AttachStdin: true, Env: []string{"A=b"}})
		// Another caller does not find the command.
		w.fails("POST "+path+"/start", "{}", http.StatusNotFound, "No such exec instance")
		input := strings.Repeat("\x00\xff\r\n", 100_000)
		conn, from := c.upgrade(path+"/start", "{}", "early")
		go func() { io.WriteString(conn, input); conn.CloseWrite() }()
		if stdout, stderr := demultiplex(t, from); stdout != "early"+input || stderr != "" {
			t.Errorf("got %d bytes and %q, want %d bytes", len(stdout), stderr, len(input)+5)
		}
		if start := <-echo.starts; start.Reference != running.Id || len(start.Env) != 1 || start.Terminal != nil {
			t.Errorf("the node got %v", start)
		}
		ended(path, 3)
		c.fails("POST "+path+"/start", "{}", http.StatusConflict, "has already run")
	})
	t.Run("a terminal has no frames and follows its size", func(t *testing.T) {
		path := create(engine.ExecCreateRequest{AttachStdin: true, Tty: true, ConsoleSize: &[2]uint{30, 100}})
		conn, from := c.upgrade(path+"/start", `{"Tty":true}`, "")
		if size := (<-echo.starts).Terminal; size.GetRows() != 30 || size.GetColumns() != 100 {
			t.Errorf("the terminal starts with %v, want 30 by 100", size)
		}
		c.fails("POST "+path+"/resize?h=70000&w=1", nil, http.StatusBadRequest, "terminal size")
		ask[any](c, "POST "+path+"/resize?h=40&w=120", nil)
		if line, err := from.ReadString('\n'); line != "40x120\n" {
			t.Errorf("after the resize, got %q, %v", line, err)
		}
		conn.CloseWrite()
		io.Copy(io.Discard, from)
		ended(path, 3)
	})
	t.Run("Python gets the time to read the head alone", func(t *testing.T) {
		path, begun := create(engine.ExecCreateRequest{AttachStdin: true}), time.Now()
		conn, from := c.with("User-Agent", "docker-sdk-python/7.1.0").upgrade(path+"/start", "{}", "x")
		conn.CloseWrite()
		if stdout, _ := demultiplex(t, from); stdout != "x" || time.Since(begun) < pythonPause {
			t.Errorf("got %q after %s, want x after at least %s", stdout, time.Since(begun), pythonPause)
		}
		<-echo.starts
		ended(path, 3)
	})
	t.Run("a silent command ends when its client has gone", func(t *testing.T) {
		conn, _ := c.upgrade(create(engine.ExecCreateRequest{})+"/start", "{}", "")
		<-echo.starts
		conn.Close()
		select {
		case <-echo.ended:
		case <-time.After(patience):
			t.Fatal("the command still runs")
		}
	})
	t.Run("a refusal is text on the standard error", func(t *testing.T) {
		path := create(engine.ExecCreateRequest{WorkingDir: "/refused"})
		_, from := c.upgrade(path+"/start", "{}", "")
		if _, stderr := demultiplex(t, from); !strings.Contains(stderr, "pci forbids exec") || strings.Contains(stderr, "\x1b") {
			t.Errorf("the standard error is %q, want the refusal without control characters", stderr)
		}
		<-echo.starts
		ended(path, execFailed)
	})
	for body, want := range map[string]string{`"Privileged":true`: "--privileged", `"User":"root"`: "--user"} {
		c.fails("POST /containers/web.1/exec", `{"Cmd":["id"],`+body+`}`, http.StatusForbidden, want)
	}
	c.fails("POST /containers/web.1/exec", `{"Cmd":["id"],"Detach":true}`, http.StatusBadRequest, "leave out -d")
	c.fails("POST /containers/web.1/exec", `{}`, http.StatusBadRequest, "No exec command")
	c.fails("POST /containers/web.2/exec", `{"Cmd":["id"]}`, http.StatusConflict, "is not running")
	c.fails("POST /containers/web.2/attach?stream=1", nil, http.StatusConflict, "docker logs")
}

func TestAttachBeforeTheStart(t *testing.T) {
	box := storetest.Service("box", "default")
	box.Spec.Run, box.Spec.Replicas = &api.Run{}, 1
	box.Spec.Task.Container = &api.Container{Confinement: api.Confinement_CONFINEMENT_STRICT, Stdin: api.Stdin_STDIN_ONCE}
	w := newWorld(t, box)
	c, echo := w.echoing("ann")
	c.fails("POST /containers/box/resize?h=1&w=1", nil, http.StatusConflict, "attach to the container first")
	conn, from := c.upgrade("/containers/box/attach?stream=1&stdin=1&stdout=1", "", "typed early")
	conn.CloseWrite()
	if !w.server.attached.waiting("ann", box.Id) || w.server.attached.waiting("bob", box.Id) {
		t.Error("the server does not know that ann, and only ann, waits for the start")
	}
	ask[any](c, "POST /containers/box/resize?h=1&w=1", nil)
	w.orchestrate()
	// The size goes to the standard error, which the client has not asked for.
	if stdout, stderr := demultiplex(t, from); stdout != "typed early" || stderr != "" {
		t.Errorf("got %q and %q, want the input on the standard output", stdout, stderr)
	}
	if start := <-echo.starts; w.store.View().Task(start.Reference).GetServiceId() != box.Id || !start.Stdin {
		t.Errorf("the node got %v, want the container's task with its input", start)
	}
	if w.server.attached.waiting("ann", box.Id) {
		t.Error("the client still counts as waiting")
	}
}

// A caller who has lost access loses a hijacked connection too, and learns why.
func TestHijackedConnectionsEndWithTheAccess(t *testing.T) {
	box := storetest.Service("box", "default")
	box.Spec.Run = &api.Run{Stopped: true}
	w := newWorld(t, box)
	access, revoke := context.WithCancelCause(t.Context())
	w.server.cfg.Accept = func(_ context.Context, conn net.Conn) (context.Context, *Caller, error) {
		return w.accept(access, conn)
	}
	// Only a listener that starts after the change may read the new function.
	_, from := w.as(LocalCaller("uid:0", w.conn)).upgrade("/containers/box/attach?stream=1&stdout=1", "", "")
	revoke(warden.Errorf(warden.CodeRevoked, "", "the operator was removed"))
	if _, err := stdcopy.StdCopy(io.Discard, io.Discard, from); err == nil || !strings.Contains(err.Error(), "the operator was removed") {
		t.Errorf("the stream ends with %v, want the reason", err)
	}
}

// An exec that does not run is forgotten after execKeptFor, or, oldest first, when its caller's
// execs take too many bytes. A running exec stays.
func TestExecsAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all execs
		add := func(caller, id string) {
			all.add(caller, &exec{id: id, start: &api.ExecStart{Command: []string{strings.Repeat("x", execBytesMax/4)}}})
		}
		known := func(want string) {
			t.Helper()
			var got []string
			for _, caller := range []string{"ann", "bob"} {
				for _, id := range []string{"runs", "a", "b", "c", "d"} {
					if _, _, err := all.find(caller, id); err == nil {
						got = append(got, caller+":"+id)
					}
				}
			}
			if strings.Join(got, " ") != want {
				t.Errorf("the table has %v, want %s", got, want)
			}
		}
		add("bob", "a")
		add("ann", "runs")
		runs, _ := all.claim("ann", "runs")
		for _, id := range []string{"a", "b", "c", "d"} {
			add("ann", id)
		}
		known("ann:runs ann:b ann:c ann:d bob:a")
		time.Sleep(2 * execKeptFor)
		all.finish(runs, 0)
		known("ann:runs")
		time.Sleep(2 * execKeptFor)
		known("")
	})
}
