package process_test

import (
	"context"
	"log/slog"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"warden"
	"warden/executor"
	"warden/executor/process"
	"warden/taskspec"
)

// BenchmarkHealthCheck runs shell health checks on one task for one second plus b.N times 5 ms. It
// reports the CPU time per check, of the daemon and the task together.
func BenchmarkHealthCheck(b *testing.B) {
	e, err := process.New(filepath.Join(b.TempDir(), "tasks"), benchSelf(b), slog.New(slog.DiscardHandler))
	if err != nil {
		b.Skip(err)
	}
	task, err := e.Start(b.Context(), executor.Spec{TaskID: warden.NewID(), Program: taskspec.Program{Image: process.Image,
		Command: []string{"/bin/sh", "-c", "trap 'wc -l < /tmp/checks; exit' TERM; sleep 10000 & wait"},
		Health:  taskspec.Health{Test: []string{taskspec.HealthShell, "echo >> /tmp/checks"}, Interval: time.Millisecond, StartInterval: time.Millisecond}}})
	if err != nil {
		b.Fatal(err)
	}
	before := cpu(b)
	ctx, cancel := context.WithTimeout(b.Context(), time.Second+time.Duration(b.N)*5*time.Millisecond)
	defer cancel()
	if err := task.Health(ctx, func(executor.Health) {}); err != nil {
		b.Fatal(err)
	}
	if err := task.Stop(b.Context(), time.Minute); err != nil {
		b.Fatal(err)
	}
	checks := 0
	_ = task.Logs(b.Context(), executor.LogOptions{Tail: -1}, func(l executor.Line) error {
		checks, _ = strconv.Atoi(strings.TrimSpace(string(l.Data)))
		return nil
	})
	if err := task.Remove(b.Context()); err != nil || checks == 0 {
		b.Fatalf("%d checks, %v", checks, err)
	}
	b.ReportMetric(float64((cpu(b)-before).Microseconds())/float64(checks), "cpu-µs/check")
}

// cpu returns the CPU time of this process and of its children that have exited.
func cpu(b *testing.B) (sum time.Duration) {
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var u syscall.Rusage
		if err := syscall.Getrusage(who, &u); err != nil {
			b.Fatal(err)
		}
		sum += time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	return sum
}
