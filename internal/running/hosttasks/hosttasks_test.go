package hosttasks

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"warden/test/leaktest"
	"warden/test/wire"
)

func TestMain(m *testing.M) {
	wire.Enter(container)
	leaktest.Main(m)
}

// container runs the processes of a container whose root is the current folder. The first process
// mounts the file args[2] at GateSocket. Its child calls chroot, and listens on port 8080. Both
// print a line when they are ready, and end with their input.
func container(args []string) (handled bool) {
	check := func(err error) {
		if err != nil {
			panic(err)
		}
	}
	switch {
	case len(args) == 3 && args[1] == "test-first":
		child := exec.Command("/proc/self/exe", "test-child")
		child.Stdin, child.Stdout, child.Stderr = os.Stdin, os.Stdout, os.Stderr
		check(unix.Mount(args[2], "."+GateSocket, "", unix.MS_BIND, ""))
		check(child.Start())
		check(unix.Chroot("."))
		fmt.Println("ready")
		check(child.Wait())
	case len(args) == 2 && args[1] == "test-child":
		check(unix.Chroot("jail"))
		l, err := net.Listen("tcp4", ":8080")
		check(err)
		defer l.Close()
		fmt.Println("ready")
		_, _ = io.Copy(io.Discard, os.Stdin)
	default:
		return false
	}
	return true
}

// start runs a command until the test ends, and waits for some lines of its output.
func start(t *testing.T, cmd *exec.Cmd, lines int) {
	t.Helper()
	input, _ := cmd.StdinPipe()
	output, _ := cmd.StdoutPipe()
	if cmd.Stderr = os.Stderr; cmd.Start() != nil {
		t.Fatalf("%s does not start", cmd)
	}
	t.Cleanup(func() { input.Close(); _ = cmd.Wait() })
	for printed := bufio.NewScanner(output); lines > 0; lines-- {
		if !printed.Scan() {
			t.Fatalf("%s has ended", cmd)
		}
	}
}

// Servers such as sshd and HAProxy call chroot, and then do not see the mount of the gate.
func TestAChrootedChildBelongsToItsContainer(t *testing.T) {
	wire.NeedRoot(t)
	root, gate := t.TempDir(), filepath.Join(t.TempDir(), "abc", "gate.sock")
	for _, file := range []string{gate, root + GateSocket, root + "/jail/empty"} {
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command("/proc/self/exe", "test-first", gate)
	cmd.Dir, cmd.SysProcAttr = root, &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNS}
	start(t, cmd, 2)

	found, want := slices.Collect(Sockets()), origin{"abc", cmd.Process.Pid}
	if len(found) != 1 || found[0].task != want || found[0].pid == want.first {
		t.Fatalf("Sockets() = %+v, want one socket of a child of %+v", found, want)
	}
	var ids []string
	for task := range At(netip.MustParseAddrPort("0.0.0.0:8080")) {
		ids = append(ids, task.ID)
	}
	if !slices.Equal(ids, []string{"abc"}) {
		t.Errorf("At(the child's port) = %q, want abc", ids)
	}
}

// The test counts allocations instead of time, because they do not depend on the load of the
// machine.
func TestTheCostOfNestedProcessesIsLinear(t *testing.T) {
	wire.NeedRoot(t)
	const nest = `if [ $1 -gt 1 ]; then sh -c "$0" "$0" $(($1 - 1)); else echo; exec cat; fi; exit`
	cost := map[int]float64{}
	for _, depth := range []int{20, 80} {
		t.Run(strconv.Itoa(depth), func(t *testing.T) {
			cmd := exec.Command("sh", "-c", nest, nest, strconv.Itoa(depth))
			cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWPID}
			start(t, cmd, 1)
			cost[depth] = testing.AllocsPerRun(1, func() { _ = slices.Collect(Sockets()) })
		})
	}
	if cost[80] > 5*cost[20] {
		t.Errorf("Sockets() allocates %.0f times for 20 nested processes and %.0f times for 80, want at most 5 times as many", cost[20], cost[80])
	}
}

func TestMountedID(t *testing.T) {
	for line, want := range map[string]string{
		"71 60 8:1 /var/lib/warden/tasks/docker/abc/gate.sock /.warden/gate ro - ext4 /dev/sda1 rw\n": "abc",
		"71 60 8:1 /docker/abc/gate.sock//deleted /.warden/gate ro - ext4 /dev/sda1 rw\n":             "abc",
		"71 60 8:1 /.warden/gate /data ro - ext4 /dev/sda1 rw\n":                                      "",
	} {
		if got := mountedID([]byte(line)); got != want {
			t.Errorf("mountedID(%q) = %q, want %q", line, got, want)
		}
	}
}

func TestOverlap(t *testing.T) {
	daemon := netip.MustParseAddrPort("[::ffff:10.0.0.1]:2377")
	for task, want := range map[string]bool{
		"10.0.0.1:2377": true, "0.0.0.0:2377": true, "[::]:2377": true, "127.0.0.1:2377": false, "10.0.0.1:2378": false,
	} {
		if got := overlap(netip.MustParseAddrPort(task), daemon); got != want {
			t.Errorf("overlap(%s, %s) = %t, want %t", task, daemon, got, want)
		}
	}
}
