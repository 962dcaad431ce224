package dockerapi

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/pkg/stdcopy"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/store"
)

// refusing is a Control that refuses to attach.
type refusing struct {
	api.ControlClient
	code warden.Code
}

func (r refusing) Attach(context.Context, ...grpc.CallOption) (grpc.BidiStreamingClient[api.ExecInput, api.ExecOutput], error) {
	return nil, api.Error(warden.Errorf(r.code, "", "the node refuses"))
}

// A client that waits for the start, and then cannot attach, does not lose the output in silence.
func TestAttachFailsAfterTheStart(t *testing.T) {
	w := newRunWorld(t)
	w.cluster.logs = func(_ context.Context, r *api.LogsRequest, send func(*api.LogChunk) error) error {
		return send(&api.LogChunk{TaskId: r.TaskId, TimeNs: 1, Data: []byte("missed")})
	}
	run := func(name, command string, code warden.Code) (id, output string, err error) {
		caller := OperatorCaller(name, w.conn)
		caller.Control = refusing{caller.Control, code}
		c := runClient{w.as(caller)}
		id = c.create(name, runBody(command, ""))
		_, from := c.upgrade("/containers/"+id+"/attach?stream=1&stdout=1&stderr=1", "", "")
		// The start may fail, or be faster than the attempt to attach.
		if response, err := c.http.Post("http://docker/containers/"+id+"/start", "", http.NoBody); err == nil {
			response.Body.Close()
		}
		var out bytes.Buffer
		_, err = stdcopy.StdCopy(&out, &out, from)
		return id, out.String(), err
	}
	if _, output, err := run("quick", "exit 0", warden.CodeConflict); output != "missed\n" || err != nil {
		t.Errorf("the client of a program that has ended got %q, %v, want the log", output, err)
	}
	if _, output, err := run("never", "missing", warden.CodeConflict); output != "" || err != nil {
		t.Errorf("the client of a program that never ran got %q, %v, want nothing", output, err)
	}
	id, output, err := run("full", "serve", warden.CodeLimited)
	if !strings.Contains(output, "the node refuses") || err == nil {
		t.Errorf("a refused client got %q, %v, want the reason as output and as an error", output, err)
	}
	w.await("the container is stopped", func(v *store.View) bool { return v.Service(id).Spec.Run.Stopped })
}

// A console waits for a client that reads nothing for a day, and keeps the input of a client that
// has disconnected.
func TestConsoleOutlasts(t *testing.T) {
	inConsole := func(name string, f func(t *testing.T, c *console, client net.Conn)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server, client := net.Pipe()
				defer client.Close()
				c := &console{conn: server, input: make(chan []byte)}
				c.ctx, c.end = context.WithCancelCause(t.Context())
				f(t, c, client)
			})
		})
	}
	inConsole("a pager", func(t *testing.T, c *console, client net.Conn) {
		time.AfterFunc(24*time.Hour, func() { io.Copy(io.Discard, client) })
		if err := c.send([]byte("page 2")); err != nil {
			t.Errorf("send() = %v, want nil", err)
		}
	})
	inConsole("a client that has left its input behind", func(t *testing.T, c *console, client net.Conn) {
		c.feeds.Store(true)
		go c.read(c.conn) // ends with the connection
		io.WriteString(client, "all of it")
		client.Close()
		go c.probe() // ends with c.ctx
		time.Sleep(time.Minute)
		if c.ctx.Err() != nil || string(<-c.input) != "all of it" {
			t.Error("a program that reads late loses its input")
		}
	})
}
