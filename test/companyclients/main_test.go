package companyclients

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden/internal/netns"
	"warden/internal/thread"
	"warden/test/leaktest"
	"warden/test/testcluster"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// patience ends only waits that have failed.
const patience = 3 * time.Minute

// A machine is a folder, and a network namespace that has only loopback. All its ports are free.
type machine struct {
	t       *testing.T
	dir     string
	network string // the path of the namespace
}

func newMachine(t *testing.T) *machine {
	t.Helper()
	testcluster.Root(t)
	var network *os.File
	check(t, thread.Run(func() (err error) {
		if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return err
		}
		if err := netns.LoopbackUp(); err != nil {
			return err
		}
		network, err = os.Open("/proc/thread-self/ns/net")
		return err
	}))
	t.Cleanup(func() { network.Close() })
	m := &machine{t: t, dir: t.TempDir(), network: fmt.Sprintf("/proc/self/fd/%d", network.Fd())}
	check(t, os.CopyFS(m.dir, os.DirFS("testdata")))
	return m
}

// write writes a file into the machine's folder, and returns its path.
func (m *machine) write(name string, content []byte) string {
	m.t.Helper()
	path := filepath.Join(m.dir, name)
	check(m.t, os.MkdirAll(filepath.Dir(path), 0o700))
	check(m.t, os.WriteFile(path, content, 0o600))
	return path
}

func (m *machine) read(name string) []byte {
	m.t.Helper()
	content, err := os.ReadFile(filepath.Join(m.dir, name))
	check(m.t, err)
	return content
}

// start starts a program in the machine's folder. wait waits for its end, and logs its output. The
// program ends with the test at the latest.
func (m *machine) start(stdin string, argv ...string) (wait func() error) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), patience)
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	var out strings.Builder
	cmd.Dir, cmd.Stdin, cmd.Stdout, cmd.Stderr = m.dir, strings.NewReader(stdin), &out, &out
	// No proxy, trust store or other setting of the test's user reaches the program.
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + m.dir, "TMPDIR=" + os.TempDir()}
	err := netns.Do(m.network, cmd.Start)
	if err != nil {
		cancel()
		m.t.Fatal(err)
	}
	wait = sync.OnceValue(func() error {
		defer cancel()
		err := cmd.Wait()
		if out.Len() > 0 {
			m.t.Logf("%s: %s", argv[0], strings.TrimSpace(out.String()))
		}
		return err
	})
	m.t.Cleanup(func() { _ = wait() }) // A server ends by a signal.
	return wait
}

// run runs a program that must succeed.
func (m *machine) run(argv ...string) {
	m.t.Helper()
	if err := m.start("", argv...)(); err != nil {
		m.t.Fatalf("%s: %v", strings.Join(argv, " "), err)
	}
}

// try runs a client. It ignores the exit code, because the server knows whether a request came.
func (m *machine) try(stdin string, argv ...string) {
	m.t.Helper()
	_ = m.start(stdin, argv...)()
}

// startNginx starts nginx with the content of its block "http".
func (m *machine) startNginx(http string) {
	m.t.Helper()
	const frame = `daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
		http {
			access_log off;
			client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
			%s
		}`
	m.start("", "nginx", "-e", "stderr", "-p", m.dir, "-c", m.write("nginx.conf", fmt.Appendf(nil, frame, http)))
}

// listen opens a port, which the caller closes.
func (m *machine) listen(port int) (l net.Listener) {
	m.t.Helper()
	check(m.t, netns.Do(m.network, func() (err error) {
		l, err = net.Listen("tcp4", loopback(port))
		return err
	}))
	return l
}

// dial connects to a port as soon as a program listens there. The caller closes the connection.
func (m *machine) dial(port int) (conn net.Conn) {
	m.t.Helper()
	testcluster.Await(m.t, patience, func() error {
		return netns.Do(m.network, func() (err error) {
			conn, err = net.Dial("tcp4", loopback(port))
			return err
		})
	})
	check(m.t, conn.SetDeadline(time.Now().Add(patience)))
	return conn
}

func loopback(port int) string { return fmt.Sprintf("127.0.0.1:%d", port) }

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
