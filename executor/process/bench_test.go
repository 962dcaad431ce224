package process_test

import (
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/conformance"
	"warden/executor/process"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// benchSelf returns the binary that supervisors and inits run in benchmarks. By default this is the
// helper, run from memory as in a release build. WARDEN_BENCH_SELF selects another binary, such as
// the daemon itself.
func benchSelf(b *testing.B) string {
	if path := os.Getenv("WARDEN_BENCH_SELF"); path != "" {
		return path
	}
	return process.InMemory(b, process.BuildHelper(b))
}

// pause is the delay between starts that should each find the machine idle. After this delay, the
// previous change to cgroups does not affect how fast the kernel makes the next.
const pause = 200 * time.Millisecond

// BenchmarkStart measures the time from the call of Start to the first output of a task with a
// secret. It starts tasks both back to back and with pauses. The program is date(1), which prints
// the time by the same clock that the benchmark uses. That time includes about 0.5 ms of dynamic
// linking.
//
// The benchmark reports these metrics:
//   - first-ms is the median of that time, and first-min-ms is the minimum.
//   - start-ms is the time until Start returns.
//   - cpu-ms is the CPU time of the supervisor, the init and the program. Other load on the machine
//     has little effect on it.
//
// The mean that Go prints also includes removing the tasks.
//
// Limit: two programs are executed, which is slow under nested virtualisation.
func BenchmarkStart(b *testing.B) {
	b.Run("row", func(b *testing.B) { benchmarkStart(b, 0) })
	b.Run("single", func(b *testing.B) { benchmarkStart(b, pause) })
}

func benchmarkStart(b *testing.B, wait time.Duration) {
	e, err := process.New(filepath.Join(b.TempDir(), "tasks"), benchSelf(b), slog.New(slog.DiscardHandler))
	if err != nil {
		b.Skip(err)
	}
	var first, returned []time.Duration
	before := cpuOfChildren(b)
	for b.Loop() {
		<-time.After(wait)
		begin := time.Now()
		task, err := e.Start(b.Context(), executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: process.Image, Command: []string{"date", "+%s%N"}},
			Secrets: []executor.SecretFile{{Target: "a", Mode: 0o400, Data: sensitive.New([]byte("value"))}}})
		if err != nil {
			b.Fatal(err)
		}
		returned = append(returned, time.Since(begin))
		if _, err := task.Wait(b.Context()); err != nil {
			b.Fatal(err)
		}
		var said string
		if err := task.Logs(b.Context(), executor.LogOptions{Tail: -1}, func(l executor.Line) error { said += string(l.Data); return nil }); err != nil {
			b.Fatal(err)
		}
		ns, err := strconv.ParseInt(strings.TrimSpace(said), 10, 64)
		if err != nil {
			b.Fatal(err)
		}
		first = append(first, time.Unix(0, ns).Sub(begin))
		if err := task.Remove(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(median(first), "first-ms")
	b.ReportMetric(float64(slices.Min(first))/1e6, "first-min-ms")
	b.ReportMetric(median(returned), "start-ms")
	b.ReportMetric(float64(cpuOfChildren(b)-before)/1e6/float64(len(first)), "cpu-ms")
}

// BenchmarkExec measures one execution of the binary, up to its main function. Each start in
// BenchmarkStart includes two such executions.
func BenchmarkExec(b *testing.B) {
	binary := benchSelf(b)
	var took []time.Duration
	for b.Loop() {
		begin := time.Now()
		cmd := exec.Command(binary, "internal-supervise", "x")
		cmd.Env = []string{"GOMAXPROCS=1"}
		_ = cmd.Run() // exits at once because it gets no job
		took = append(took, time.Since(begin))
	}
	b.ReportMetric(median(took), "exec-ms")
}

// cpuOfChildren returns the CPU time of all child processes that have been waited for.
func cpuOfChildren(b *testing.B) time.Duration {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_CHILDREN, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func median(d []time.Duration) float64 {
	slices.Sort(d)
	return float64(d[len(d)/2]) / 1e6
}

// BenchmarkImage measures the time from the call to the program's first output. It alternates
// between three cases: a task with the image "host", a task with a real image, and docker run with
// the same image on this machine's engine. The program is date(1), as in BenchmarkStart. The
// benchmark reports medians.
func BenchmarkImage(b *testing.B) {
	all := images{conformance.NewImages(b)}
	e, err := process.New(filepath.Join(b.TempDir(), "tasks"), benchSelf(b), slog.New(slog.DiscardHandler), process.WithImages(all))
	if err != nil {
		b.Fatal(err)
	}
	date := []string{"date", "+%s%N"}
	task := func(p taskspec.Program) func() string {
		p.Command, p.Network = date, taskspec.NetworkNone
		return func() (said string) {
			task, err := e.Start(b.Context(), executor.Spec{TaskID: warden.NewID(), Program: p})
			if err != nil {
				b.Fatal(err)
			}
			if _, err := task.Wait(b.Context()); err != nil {
				b.Fatal(err)
			}
			err = task.Logs(b.Context(), executor.LogOptions{Tail: -1}, func(l executor.Line) error { said += string(l.Data); return nil })
			if err := errors.Join(err, task.Remove(b.Context())); err != nil {
				b.Fatal(err)
			}
			return said
		}
	}
	ways := []struct {
		name string
		run  func() string
	}{
		{"host", task(taskspec.Program{Image: "host"})},
		{"image", task(taskspec.Program{Image: "debian", Container: taskspec.Container{Confinement: taskspec.ConfinementOrdinary}})},
	}
	if image := engineImage(b, all); image != "" {
		ways = append(ways, struct {
			name string
			run  func() string
		}{"docker-run", func() string {
			out, err := exec.CommandContext(b.Context(), "docker", append([]string{"run", "--rm", "--network", "none", image}, date...)...).Output()
			if err != nil {
				b.Fatal(err)
			}
			return string(out)
		}})
	}
	took := map[string][]time.Duration{}
	for b.Loop() {
		for _, way := range ways {
			<-time.After(pause)
			begin := time.Now()
			ns, err := strconv.ParseInt(strings.TrimSpace(way.run()), 10, 64)
			if err != nil {
				b.Fatal(err)
			}
			took[way.name] = append(took[way.name], time.Unix(0, ns).Sub(begin))
		}
	}
	b.ReportMetric(0, "ns/op")
	for name, all := range took {
		b.ReportMetric(median(all), name+"-ms")
	}
}

// engineImage loads the image "debian" into this machine's engine until the benchmark ends. It
// returns the image's name in the engine, or "" if there is no engine.
func engineImage(b *testing.B, all images) string {
	if exec.Command("docker", "version").Run() != nil {
		b.Log("no Docker Engine to compare with")
		return ""
	}
	img, err := all.Images.Get("debian")
	if err != nil {
		b.Fatal(err)
	}
	name := "warden-bench-" + warden.NewID()
	if out, err := exec.Command("sh", "-c", `tar -C "$1" -c . | docker import - "$2"`, "sh", img.Layers[0], name).CombinedOutput(); err != nil {
		b.Fatalf("docker import: %v: %s", err, out)
	}
	b.Cleanup(func() {
		if out, err := exec.Command("docker", "rmi", name).CombinedOutput(); err != nil {
			b.Errorf("docker rmi: %v: %s", err, out)
		}
	})
	return name
}
