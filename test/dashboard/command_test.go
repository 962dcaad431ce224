package dashboard

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"warden/test/testcluster"
)

// command is a running `wardenctl dashboard`.
type command struct {
	stdin     io.Writer
	addresses chan string // the lines of standard output
	first     string      // the first address, until a test has taken it
	origin    string      // such as http://127.0.0.1:4000
	end       func()
}

// atSocket starts the dashboard with the rights of a daemon's socket.
func atSocket(t testing.TB, socket string) *command {
	t.Helper()
	return start(t, wardenctl(t, t.TempDir(), "--host", "unix://"+socket))
}

// as starts the dashboard with the rights of an operator.
func as(t testing.TB, o *testcluster.Operator) *command {
	t.Helper()
	return start(t, wardenctl(t, o.Config, "--context", o.Name))
}

// wardenctl returns a command that has this folder of contexts.
func wardenctl(t testing.TB, config string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(testcluster.Bin(t), "wardenctl"), args...)
	cmd.Env = append(os.Environ(), "WARDEN_CONFIG="+config, "WARDEN_HOST=", "WARDEN_CONTEXT=")
	return cmd
}

// start runs wardenctl's dashboard until the test ends.
func start(t testing.TB, cmd *exec.Cmd) *command {
	t.Helper()
	cmd.Args = append(cmd.Args, "dashboard", "--no-open")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	stdin, err := cmd.StdinPipe()
	check(t, err)
	stdout, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())

	c := &command{stdin: stdin, addresses: make(chan string)}
	go func() { // ends with the command
		defer close(c.addresses)
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			c.addresses <- lines.Text()
		}
	}()
	c.end = sync.OnceFunc(func() {
		_ = cmd.Process.Kill()
		for range c.addresses {
		}
		_ = cmd.Wait()
	})
	t.Cleanup(func() {
		c.end()
		if t.Failed() {
			t.Logf("wardenctl dashboard said:\n%s", &stderr)
		}
	})
	c.first = c.read(t)
	c.origin, _, _ = strings.Cut(c.first, "/#")
	return c
}

// address returns a one-time address that nobody has used.
func (c *command) address(t testing.TB) (address string) {
	t.Helper()
	if address, c.first = c.first, ""; address != "" {
		return address
	}
	_, err := io.WriteString(c.stdin, "\n")
	check(t, err)
	return c.read(t)
}

func (c *command) read(t testing.TB) (address string) {
	t.Helper()
	select {
	case address = <-c.addresses:
	case <-time.After(patience):
	}
	if !strings.HasPrefix(address, "http://127.0.0.1:") {
		t.Fatalf("wardenctl dashboard printed %q, want an address on the loopback interface", address)
	}
	return address
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
