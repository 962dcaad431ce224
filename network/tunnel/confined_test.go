package tunnel

import (
	"bufio"
	"errors"
	"io"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden/internal/sandbox"
	"warden/internal/unixsocket"
	"warden/network"
	"warden/test/testcluster"
)

// TestConfined checks that a tunnel's process is confined even if only root may execute the binary,
// and that it survives a device that goes down, although it can open no new socket.
func TestConfined(t *testing.T) {
	if err := os.Chmod("/proc/self/exe", 0o700); err != nil {
		t.Fatal(err)
	}
	defer os.Chmod("/proc/self/exe", 0o755)
	hosts := connected(t, 2)
	a, b := hosts[0], hosts[1]
	process := a.userspace().process.Pid
	if err := errors.Join(append(sandbox.Faults(), sandbox.Tunnel.Check(process))...); err != nil {
		t.Error(err)
	}
	a.run("ip", "link", "set", devices[0], "down")
	a.mend()
	if !speaks(b, a, firstTime) || processOf(a, devices[0]) != process {
		t.Error("the process does not carry packets after its device was down")
	}
	a.run("ip", "link", "delete", devices[0])
	testcluster.Until(t, "the process ends with its device", a.userspace().isDead)
}

// TestReplaced checks that Mend replaces a faulty process by one with the same key.
func TestReplaced(t *testing.T) {
	// answers puts a server in place of the process's socket, which sends a text again and again.
	answers := func(text string) func(*host, []*host) {
		return func(a *host, _ []*host) {
			_ = os.Remove(a.userspace().socket)
			l, err := unixsocket.ListenWithin("unix", a.dir, devices[0])
			if err != nil {
				a.t.Fatal(err)
			}
			defer l.Close()
			go func() { // ends with the connection
				c, err := l.Accept()
				if err != nil {
					return
				}
				defer c.Close()
				for w := bufio.NewWriter(c); err == nil; {
					_, err = io.WriteString(w, text)
				}
			}()
			if _, err := a.userspace().read(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) || strings.Contains(err.Error(), "\x1b") {
				a.t.Errorf("read() = %q, want an early error without the process's text", err)
			}
		}
	}
	for what, spoil := range map[string]func(a *host, hosts []*host){
		"endless answer": answers("unknown=" + strings.Repeat("x", 1000) + "\n"),
		"endless line":   answers("x"),
		"invalid answer": answers("public_key=" + strings.Repeat("00", 32) + "\nallowed_ip=\x1b[2J\n"),
		"hangs": func(a *host, _ []*host) {
			defer func(d time.Duration) { answerTime = d }(answerTime)
			answerTime = time.Second / 4
			u := a.userspace()
			a.in(func() error { return u.process.Signal(unix.SIGSTOP) })
			testcluster.Until(a.t, "a probe fails", func() bool { a.checkProcesses(); return u.isDead() })
		},
		"adopted and not confined": func(a *host, hosts []*host) {
			a.Close()
			sandbox.Tunnel.User++ // the running process has the wrong user
			a.begin()
			sandbox.Tunnel.User--
			a.state = network.State{}
			if a.mend(); a.Unconfined() == nil || !speaks(hosts[1], a, firstTime) {
				a.t.Errorf("while the peers are unknown, Unconfined() = %v, want an error and a working tunnel", a.Unconfined())
			}
			tell(hosts, 0)
		},
	} {
		t.Run(what, func(t *testing.T) {
			hosts := connected(t, 2)
			a, b := hosts[0], hosts[1]
			old, key := a.userspace().child, a.Keys()[0].String()
			spoil(a, hosts)
			a.mend()
			if a.userspace().process.Pid == old.Pid || a.Unconfined() != nil {
				t.Fatalf("the process was not replaced; Unconfined() = %v", a.Unconfined())
			}
			<-old.Exited()
			if a.Keys()[0].String() != key || !speaks(b, a, firstTime) {
				t.Error("the peer does not reach the next process with the same key")
			}
		})
	}
}

// TestErrorsAreLogged checks that the errors of wireguard-go reach the log, but cannot fill it.
func TestErrorsAreLogged(t *testing.T) {
	h := connected(t, 1)[0]
	var log strings.Builder
	u := h.userspace()
	u.logger = slog.New(slog.NewTextHandler(&log, nil))
	for range 3 {
		if err := u.ask([]byte("set=1\nnonsense=1\n"), nil); !errors.Is(err, unix.EINVAL) {
			t.Fatalf("ask(an unknown key) = %v, want %v", err, unix.EINVAL)
		}
		h.mend()
	}
	if strings.Count(log.String(), "wireguard-go reports an error") != 1 || u.isDead() {
		t.Errorf("want one error in the log, and a running process:\n%s", &log)
	}
}

func TestCloseReleasesTheProcess(t *testing.T) {
	a := connected(t, 2)[0]
	process := a.userspace().process
	a.Close()
	if err := process.WithHandle(func(uintptr) {}); err == nil {
		t.Error("the pidfd of the tunnel's process is still open after Close()")
	}
	a.begin()
}
