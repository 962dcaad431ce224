package plane

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"warden/internal/running/hosttasks"
	"warden/test/wire"
)

// reopen is the program of a task that has os.Args[2] listeners. It replaces one of them every 10
// ms, until its input ends.
func reopen(args []string) (handled bool) {
	if len(args) != 3 || args[1] != "test-reopen" {
		return false
	}
	count, _ := strconv.Atoi(args[2])
	listen := func(i int) net.Listener {
		l, err := net.Listen("tcp4", fmt.Sprint(":", 2000+i))
		if err != nil {
			panic(err)
		}
		return l
	}
	all := make([]net.Listener, count)
	for i := range all {
		all[i] = listen(i)
	}
	go func() { // ends with the process
		for range time.Tick(10 * time.Millisecond) {
			all[0].Close()
			all[0] = listen(0)
		}
	}()
	fmt.Println("ready")
	_, _ = io.Copy(io.Discard, os.Stdin)
	return true
}

// startTask runs a command as the process executor runs a task on the host network: in a PID
// namespace of its own, below a supervisor. The command inherits the given number of open files. It
// must print a line when it is ready, and end with its input.
func startTask(t testing.TB, files int, command ...string) {
	t.Helper()
	dir := t.TempDir()
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	if err := os.WriteFile(dir+"/"+hosttasks.Supervisor, []byte(`shift; "$@"; exit`), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("unshare", append([]string{"--pid", "sh", hosttasks.Supervisor, "id"}, command...)...)
	cmd.Dir, cmd.Stderr, cmd.ExtraFiles = dir, os.Stderr, slices.Repeat([]*os.File{null}, files)
	input, _ := cmd.StdinPipe()
	output, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { input.Close(); _ = cmd.Wait() })
	if _, err := bufio.NewReader(output).ReadString('\n'); err != nil {
		t.Fatalf("starting the task %q: %v", command, err)
	}
}

// startListeners runs a task that has count listeners, from port 2000 on.
func startListeners(t testing.TB, count int) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	startTask(t, 0, self, "test-reopen", strconv.Itoa(count))
}

// BenchmarkHostTasks measures what tasks on the host network cost the network process, while one of
// them opens listeners all the time. Each iteration lasts a second and wakes the reconciler, as a
// change of the host does, so the reconciler checks the host as often as it can. ms/stall is the
// longest wait for the reconciler's lock.
//
// The task opens 100 listeners a second. Limit: the reconciler waits 50 ms for a search of the
// tasks, and the search rests ten times as long as it has worked.
func BenchmarkHostTasks(b *testing.B) {
	wire.NeedRoot(b)
	const nest = `if [ $1 -gt 1 ]; then sh -c "$0" "$0" $(($1 - 1)); else echo; exec cat; fi; exit`
	for _, c := range []struct {
		name                               string
		tasks, processes, files, listeners int
	}{
		{"quiet", 0, 0, 0, 1},
		{"100x1000files", 100, 1, 1000, 1},
		{"1000x1000files", 100, 10, 1000, 1},
		{"500nested", 1, 500, 0, 1},
		{"15000listeners", 0, 0, 0, 15000},
	} {
		b.Run(c.name, func(b *testing.B) {
			b.Chdir(b.TempDir())
			for range c.tasks {
				startTask(b, c.files, "sh", "-c", nest, nest, strconv.Itoa(c.processes))
			}
			startListeners(b, c.listeners)
			rc := newReconciler("1", slog.New(slog.DiscardHandler))
			defer rc.close()
			if trouble := rc.status.trouble(); trouble != "" {
				b.Fatalf("the reconciler cannot work: %s", trouble)
			}
			rc.mu.Lock()
			// The reconciler rests between its checks only on a host with a network.
			rc.isOpen = true
			rc.mu.Unlock()
			var stall time.Duration
			before := cpuTime()
			for b.Loop() {
				rc.call()
				for end := time.Now().Add(time.Second); time.Now().Before(end); {
					asked := <-time.After(10 * time.Millisecond)
					rc.opened()
					stall = max(stall, time.Since(asked))
				}
			}
			b.ReportMetric(stall.Seconds()*1000, "ms/stall")
			b.ReportMetric(100*(cpuTime()-before).Seconds()/b.Elapsed().Seconds(), "%core")
			b.ReportMetric(0, "ns/op")
		})
	}
}

func cpuTime() time.Duration {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used)
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
