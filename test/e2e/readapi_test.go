package e2e

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"warden/test/testcluster"
)

// taskSocket is the read-only API as a task has it in its own file system.
type taskSocket struct {
	t    *testing.T
	path string
}

// socketOfTask finds the socket in the root of the program that has the mark as an argument.
func socketOfTask(t *testing.T, mark, target string) taskSocket {
	t.Helper()
	pid := awaitPids(t, mark, 1)[0]
	return taskSocket{t, fmt.Sprintf("/proc/%d/root%s", pid, target)}
}

// await repeats a request until its answer has the status and the text n times. No answer may have
// the canary.
func (s taskSocket) await(line string, status, n int, text string) {
	s.t.Helper()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", s.path) }}}
	method, path, _ := strings.Cut(line, " ")
	testcluster.Await(s.t, time.Minute, func() error {
		request, _ := http.NewRequestWithContext(s.t.Context(), method, "http://socket"+path, nil)
		response, err := client.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		if strings.Contains(string(body), "not-for-proxies") {
			s.t.Fatalf("%s shows what is hidden: %s", line, body)
		}
		if response.StatusCode != status || strings.Count(string(body), text) != n {
			return fmt.Errorf("%s = %d %s, want %d with %d times %s", line, response.StatusCode, body, status, n, text)
		}
		return nil
	})
}

// TestReadAPI: a task on a worker reads its zone through the socket that it mounts as Docker's. The
// socket answers without managers, even after the worker's daemon or its child was killed, until
// the zone's setting is turned off.
func TestReadAPI(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	const target = "/srv/api/docker.sock"
	c := testcluster.New(t)
	m1, m2, w := c.Host("m1"), c.Host("m2"), c.Host("w1")
	m1.Ctl("swarm", "init")
	m1.Ctl("zone", "create", "--docker-api", "read-only", "edge")
	m2.Join(m1.Token("manager"), m1)
	w.Join(m1.Token("worker", "--zone", "edge"), m2)
	mark := "proxy-" + filepath.Base(c.Dir)
	m1.Ctl("service", "create", "--detach", "--name", "not-for-proxies", "--replicas", "0", "host", "true")
	m1.Ctl("service", "create", "--detach", "--zone", "edge", "--name", "proxy", "--label", "route=a", "--env", "PASSWORD=not-for-proxies", "--network", "none",
		"--mount", "type=bind,source=/var/run/docker.sock,target="+target+",readonly", "host", "sh", "-c", "while :; do sleep 1000; done # not-for-proxies", mark)
	testcluster.AwaitRunning(t, m1, "proxy", 1)

	socket := socketOfTask(t, mark, target)
	socket.await("GET /services", http.StatusOK, 1, `"route":"a"`)
	socket.await("GET /tasks", http.StatusOK, 1, `"State":"running"`)
	socket.await("GET /nodes", http.StatusOK, 1, `"State":"ready"`)
	socket.await("GET /containers/json", http.StatusForbidden, 1, "certificate")
	m1.Ctl("service", "update", "--detach", "--label-add", "route=b", "proxy")
	socket.await("GET /services", http.StatusOK, 1, `"route":"b"`)
	if _, err := os.Stat(filepath.Join(m1.State, "read-api")); !os.IsNotExist(err) {
		t.Errorf("a node without such a task has a view: %v", err)
	}

	m1.Kill()
	m2.Kill()
	socket.await("GET /services", http.StatusOK, 1, `"route":"b"`)
	signalChild(t, w, "internal-read-api", syscall.SIGKILL)
	// through the root of the same task
	socket.await("GET /services", http.StatusOK, 1, `"route":"b"`)
	w.Kill()
	w.Start()
	socket.await("GET /services", http.StatusOK, 1, `"route":"b"`)

	m1.Start()
	m2.Start()
	testcluster.AwaitSuccess(t, m1, "service", "update", "--detach", "--label-add", "route=c", "proxy")
	socket.await("GET /services", http.StatusOK, 1, `"route":"c"`)
	m1.Ctl("zone", "update", "--docker-api", "off", "edge")
	socket.await("GET /services", http.StatusForbidden, 1, "turned off")
}
