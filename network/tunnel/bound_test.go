package tunnel

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"warden/internal/cgroups"
	"warden/test/testcluster"
	"warden/test/wire"
)

// TestGroup checks that a tunnel's process and its successor run in a memory cgroup, which is
// removed with the device. If no cgroup can be created, the tunnel still works and Free reports the
// reason.
func TestGroup(t *testing.T) {
	h := newHost(t, wire.Host{Number: 1, Netns: wire.Space(t)})
	found, scoped, _ := cgroups.Hierarchies()
	if found["memory"] == "" || scoped {
		t.Skip("needs a memory cgroup that no systemd manages; `make guest` has one")
	}
	group := filepath.Join(found["memory"], groupOf(h.dir, devices[0]))
	read := func(file string) string {
		b, _ := os.ReadFile(filepath.Join(group, file))
		return strings.TrimSpace(string(b))
	}
	h.in(func() error { return h.Open() })
	for range 2 {
		process := processOf(h, devices[0])
		testcluster.Until(t, "the process is in its cgroup", func() bool { return read("cgroup.procs") == strconv.Itoa(process) })
		if got := read("memory.max") + read("memory.limit_in_bytes"); got != strconv.Itoa(groupMax) {
			t.Errorf("memory limit of %s = %s, want %d", group, got, groupMax)
		}
		if err := unix.Kill(process, unix.SIGKILL); err != nil {
			t.Fatal(err)
		}
		<-h.died
		h.in(func() error { return h.Revive() })
	}
	h.in(func() error { return h.Remove() })
	if _, err := os.Stat(group); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("after Remove, the cgroup %s is there: %v", group, err)
	}

	// Forget removes the cgroup although its process still runs.
	h.in(func() error { return h.Open() })
	testcluster.Until(t, "the process is in its cgroup", func() bool { return read("cgroup.procs") != "" })
	if err := Forget(h.dir); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(group); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("after Forget, the cgroup %s is there: %v", group, err)
	}
	h.in(func() error { return h.Remove() })

	const all = "/sys/fs/cgroup"
	// Hide the cgroups. The mount affects only the tests' own mount namespace.
	if err := unix.Mount("none", all, "tmpfs", unix.MS_RDONLY, ""); err != nil {
		t.Fatal(err)
	}
	defer unix.Unmount(all, unix.MNT_DETACH)
	h.in(func() error { return h.Open() })
	testcluster.Until(t, "the tunnel says that it has no cgroup", func() bool { return errors.Is(h.Free(), errOpen) })
}

func TestCloseWaitsForTheCgroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		held, _ := net.Pipe()
		u := &userspace{held: held, bounded: make(chan struct{})}
		u.close() // returns although the attempt never ends
		time.AfterFunc(endTime/2, func() { close(u.bounded) })
		if u.close(); !u.isBounded() {
			t.Error("close() has returned while the cgroup may still be created")
		}
	})
}
