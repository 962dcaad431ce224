package conformance

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"warden/executor"
	"warden/internal/unixsocket"
	"warden/taskspec"
)

// testSocket checks the node's socket in a strictly confined task. In an image, it also checks the
// socket for an ordinary user on a read-only root.
func testSocket(t *testing.T, s suite) {
	s.needsMounts(t)
	s.checkSocket(t, s.spec(""))
	if s.OwnFiles {
		spec := s.ordinary(s.Image)
		spec.Container.User, spec.Container.ReadOnly = "1234", true
		s.checkSocket(t, spec)
	}
}

// checkSocket checks that a task gets the node's socket in place of the sources of its mounts, and
// gets a new socket from each restarted daemon.
func (s suite) checkSocket(t *testing.T, spec executor.Spec) {
	dir := filepath.Join(t.TempDir(), spec.TaskID)
	must(t, os.Mkdir(dir, 0o700))
	// The program prints what its two sockets say, whenever both say something new.
	spec.Command = []string{"perl", "-MSocket", "-e", `$| = 1; my $last = ""; while (1) {
		my @said = map { socket(my $s, AF_UNIX, SOCK_STREAM, 0); connect($s, pack_sockaddr_un($_)) ? scalar <$s> : "" } @ARGV;
		if ($said[0] ne "" && $said[0] eq $said[1] && $said[0] ne $last) { print $last = $said[0], chmod(0600, @ARGV) ? " is writable" : "", "\n" }
		select(undef, undef, undef, 0.05) }`, "/var/run/docker.sock", "/tmp/a b.sock"}
	socket, stop := serveName(t, dir, "first")
	for _, target := range spec.Command[4:] {
		spec.Mounts = append(spec.Mounts, taskspec.Mount{Type: taskspec.MountBind, Source: "/no/such/engine.sock", Target: target, Socket: socket})
	}
	// Remount must not take other mounts from the task's folders for the socket.
	spec.Configs = []executor.SecretFile{config("/etc/proxy.conf", "")}
	task, line := s.startFollowed(t, spec)
	if got := line(); got != "first" {
		t.Fatalf("the program says %q, want first", got)
	}
	adopted := s.readopt(t, task)
	for _, name := range []string{"second", "third"} {
		stop()
		socket, stop = serveName(t, dir, name)
		if err := adopted.(executor.Remounter).Remount(t.Context(), socket); err != nil {
			t.Fatalf("Remount(%s) = %v", name, err)
		}
		if got := line(); got != name {
			t.Fatalf("the program says %q, want %s", got, name)
		}
	}
	if err := task.Stop(t.Context(), 0); err != nil {
		t.Errorf("Stop() = %v", err)
	}
	if err := task.(executor.Remounter).Remount(t.Context(), socket); err != nil {
		t.Errorf("Remount() of a task that has ended = %v", err)
	}
}

// serveName creates a socket in dir that sends its name to each client, until stop is called or the
// test ends. The socket's file stays.
func serveName(t *testing.T, dir, name string) (path string, stop func()) {
	t.Helper()
	l, err := unixsocket.ListenWithin("unix", dir, name)
	must(t, err)
	stop = answer(t, l, name)
	path = filepath.Join(dir, name)
	must(t, os.Chmod(path, 0o666))
	return path, stop
}

// answer sends text to each client of l, until stop is called or the test ends.
func answer(t testing.TB, l net.Listener, text string) (stop func()) {
	var serving sync.WaitGroup
	serving.Go(func() { // ends when l is closed
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			fmt.Fprint(c, text)
			c.Close()
		}
	})
	stop = func() { l.Close(); serving.Wait() }
	t.Cleanup(stop)
	return stop
}
