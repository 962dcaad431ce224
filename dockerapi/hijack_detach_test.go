package dockerapi

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	engine "github.com/moby/moby/api/types/container"

	"warden/api"
	"warden/store/storetest"
)

// keyWatch passes on the input before the detach keys, even if the keys are spread over several
// reads. A "|" separates the reads.
func TestKeyWatch(t *testing.T) {
	for _, c := range []struct {
		keys, pieces, want string
		found              bool
	}{
		{"", "ab\x10\x11cd", "ab", true},
		{"", "a\x10|\x11", "a", true},
		{"", "\x10|\x10|\x11", "\x10", true},
		{"", "\x10|a|\x11", "\x10a\x11", false},
		{"a,a,b", "a|a|a|b", "a", true},
		{"ctrl-@,ctrl-_,DEL", "\x10\x11\x00\x1f\x7f", "\x10\x11", true},
	} {
		keys, err := parseDetachKeys(c.keys)
		w, got, found := keyWatch{keys: keys}, "", false
		for piece := range strings.SplitSeq(c.pieces, "|") {
			var input []byte
			input, found = w.pass([]byte(piece))
			got += string(input)
		}
		if got != c.want || found != c.found || err != nil {
			t.Errorf("the keys %q pass %q of %q, %t, %v, want %q, %t", c.keys, got, c.pieces, found, err, c.want, c.found)
		}
	}
}

// The echoNode's program would exit if its input were closed.
func TestDetachKeys(t *testing.T) {
	node, web := storetest.Node("w1", storetest.Token(api.Role_ROLE_WORKER)), storetest.Service("web", "default")
	web.Spec.Task.Container = &api.Container{Confinement: api.Confinement_CONFINEMENT_STRICT, Stdin: api.Stdin_STDIN_ONCE, Tty: true}
	w := newWorld(t, node, web, taskOn(web, 1, node, api.TaskState_TASK_RUNNING))
	c, echo := w.echoing("ann")
	detach := func(path, body, keys string) {
		t.Helper()
		conn, from := c.upgrade(path, body, "typed\n")
		defer conn.Close()
		if line, err := from.ReadString('\n'); line != "typed\n" {
			t.Fatalf("POST %s echoes %q, %v", path, line, err)
		}
		io.WriteString(conn, keys+"dropped")
		if rest, err := io.ReadAll(from); len(rest) > 0 || err != nil {
			t.Errorf("after the detach keys, POST %s gives %q, %v, want the end", path, rest, err)
		}
	}
	create := func(tty bool) string {
		return "/exec/" + ask[engine.ExecCreateResponse](c, "POST /containers/web.1/exec",
			engine.ExecCreateRequest{Cmd: []string{"sh"}, Tty: tty, AttachStdin: true, AttachStdout: true, DetachKeys: "ctrl-a,d"}).ID
	}
	command := create(true)
	detach(command+"/start", `{"Tty":true}`, "\x01d")
	for _, query := range []string{"", "&detachKeys=ctrl-x"} {
		detach("/containers/web.1/attach?stream=1&stdin=1&stdout=1"+query, "", map[bool]string{true: "\x10\x11", false: "\x18"}[query == ""])
		select {
		case <-echo.ended:
		case <-time.After(patience):
			t.Fatal("the node still serves a client that has detached")
		}
	}
	// The server has had more than probePeriod to notice that the command's client has gone.
	if got := ask[engine.ExecInspectResponse](c, "GET "+command+"/json", nil); !got.Running {
		t.Errorf("the detached command is %+v, want it running", got)
	}

	conn, from := c.upgrade(create(false)+"/start", "{}", "\x01d")
	conn.CloseWrite()
	if stdout, _ := demultiplex(t, from); stdout != "\x01d" {
		t.Errorf("without a terminal, the command gets %q, want all bytes", stdout)
	}
	c.fails("POST /containers/web.1/attach?detachKeys=ctrl-1", nil, http.StatusBadRequest, "invalid detach keys")
	c.fails("POST /containers/web.1/exec", `{"Cmd":["sh"],"DetachKeys":"ab"}`, http.StatusBadRequest, "invalid detach keys")
}

func TestADetachedCommandEndsInTime(t *testing.T) {
	node, web := storetest.Node("w1", storetest.Token(api.Role_ROLE_WORKER)), storetest.Service("web", "default")
	w := newWorld(t, node, web, taskOn(web, 1, node, api.TaskState_TASK_RUNNING))
	w.server.timeouts.detached = time.Millisecond
	c, _ := w.echoing("ann")
	command := "/exec/" + ask[engine.ExecCreateResponse](c, "POST /containers/web.1/exec",
		engine.ExecCreateRequest{Cmd: []string{"sh"}, Tty: true, AttachStdin: true, AttachStdout: true}).ID
	conn, from := c.upgrade(command+"/start", `{"Tty":true}`, "\x10\x11")
	defer conn.Close()
	io.Copy(io.Discard, from)
	for deadline := time.Now().Add(patience); ask[engine.ExecInspectResponse](c, "GET "+command+"/json", nil).Running; {
		if time.Now().After(deadline) {
			t.Fatal("the detached command still runs")
		}
		// The node answers each size. A long silence would end the command, too.
		c.call("POST "+command+"/resize?h=24&w=80", nil)
	}
}
