package proxy_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"warden/api"
	"warden/test/testcluster"
)

func TestHAProxy(t *testing.T) {
	w := newWorld(t)
	w.start("haproxy", "-f", write(t, "haproxy.cfg"))
	w.follow()
	if _, err := w.get("8080", "db.example.org"); err == nil {
		t.Error("the database has a host name")
	}
}

func TestNginx(t *testing.T) {
	w := newWorld(t)
	w.start("nginx", "-e", "stderr", "-c", write(t, "nginx.conf"))
	w.follow()
	w.serve("127.2.0.9", "8000")
	w.take(&api.NetworkScope{Id: id("web"), Index: w.index + 1, PutServices: []*api.ServiceEndpoint{{ServiceId: id("blog"), Name: "blog", VirtualIp: "127.1.0.2"}}})
	w.tell("web", "blog", "127.2.0.9", true)
	w.sees("8080", "blog.example.org", "127.2.0.9")
	w.serve("127.2.0.10", "8000")
	w.take(&api.NetworkScope{Id: id("web"), Index: w.index + 1, PutServices: []*api.ServiceEndpoint{{ServiceId: id("admin"), Name: "admin"}}})
	w.tell("web", "admin", "127.2.0.10", true)
	if _, err := w.get("8080", "admin.example.org"); err == nil {
		t.Error("a service that the file does not list has a host name")
	}
	w.serve("127.2.1.2", "8000")
	w.tell("data", "db", "127.2.1.2", true)
	if _, err := w.get("8080", "db.example.org"); err == nil {
		t.Error("a service of another network has a host name")
	}
}

// follow.sh adds a backend for a service with the label proxy, and removes it with the service. It
// also removes old versions of the config, so that 11 are left.
func TestFollow(t *testing.T) {
	testcluster.Root(t)
	c := testcluster.New(t)
	h := c.Host("n1")
	h.Ctl("swarm", "init")
	dir := t.TempDir()
	for _, name := range []string{"haproxy.cfg", "follow.sh"} {
		if err := testcluster.WriteProgram(filepath.Join(dir, name), []byte(file(t, name))); err != nil {
			t.Fatal(err)
		}
	}
	h.Ctl("config", "create", "haproxy.cfg", filepath.Join(dir, "haproxy.cfg"))
	for range 10 { // enough versions that the script must remove some
		h.CtlIn("old", "config", "rotate", "haproxy.cfg", "-")
	}

	script := exec.Command("./follow.sh")
	script.Dir = dir
	script.Env = append(os.Environ(), "PATH="+testcluster.Bin(t)+":"+os.Getenv("PATH"), "WARDEN_HOST=unix://"+h.Sock)
	script.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	script.Stdout, script.Stderr = os.Stderr, os.Stderr
	if err := script.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = syscall.Kill(-script.Process.Pid, syscall.SIGTERM)
		_ = script.Wait()
	}()
	current := func(want string) func() error {
		return func() error {
			b, err := os.ReadFile(filepath.Join(dir, "current.cfg"))
			var got []string
			for line := range strings.Lines(string(b)) {
				if name, ok := strings.CutPrefix(line, "backend web-"); ok {
					got = append(got, strings.TrimSpace(name))
				}
			}
			if s := strings.Join(got, " "); err == nil && s != want {
				return &os.PathError{Op: "backends are " + s + " in", Path: "current.cfg", Err: os.ErrInvalid}
			}
			return err
		}
	}
	testcluster.Await(t, time.Minute, current("shop"))
	// The script misses changes until its `wardenctl events` has connected. The file new.cfg shows
	// that an event has arrived: the script leaves the file only after a round without a change.
	h.Ctl("service", "create", "--name", "other", "--replicas", "0", "host", "true")
	testcluster.Await(t, time.Minute, func() error {
		_, err := os.Stat(filepath.Join(dir, "new.cfg"))
		if err != nil {
			h.Ctl("service", "update", "--label-add", fmt.Sprint("changed=", time.Now().UnixNano()), "other")
		}
		return err
	})
	// HAProxy would refuse a second backend for shop.
	h.Ctl("service", "create", "--name", "shop", "--label", "proxy", "--replicas", "0", "host", "true")
	h.Ctl("service", "create", "--name", "blog", "--label", "proxy", "host", "sleep", "1000")
	testcluster.Await(t, time.Minute, current("shop blog"))
	if _, err := exec.LookPath("haproxy"); err == nil {
		if out, err := exec.Command("haproxy", "-c", "-f", filepath.Join(dir, "current.cfg")).CombinedOutput(); err != nil {
			t.Errorf("haproxy refuses the configuration: %v\n%s", err, out)
		}
	}
	h.Ctl("service", "rm", "blog")
	testcluster.Await(t, time.Minute, current("shop"))
	testcluster.Await(t, time.Minute, func() error {
		if n := h.Line("config", "ls", "--format", "{{.Version}} {{.Versions}}"); n != "14 11" {
			return fmt.Errorf("the current version and the number of versions are %s", n)
		}
		return nil
	})
}
