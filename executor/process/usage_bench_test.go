package process_test

import (
	"context"
	"log/slog"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/api"
	"warden/executor"
	"warden/executor/process"
	"warden/taskspec"
)

// BenchmarkUsage reads the usage of 200 tasks once in each api.UsagePeriod, as a node does while
// somebody watches. Each task has an init, a program and a network namespace. The pauses leave the
// processor's caches as cold as they are on a node. core-% is the share of one processor that the
// readings take; other load on the machine has little effect on it.
//
// Limit: the kernel formats seven or more files for each task.
func BenchmarkUsage(b *testing.B) {
	e, err := process.New(filepath.Join(b.TempDir(), "tasks"), benchSelf(b), slog.New(slog.DiscardHandler))
	if err != nil {
		b.Skip(err)
	}
	var tasks []executor.Metered
	for range 200 {
		task, err := e.Start(b.Context(), executor.Spec{TaskID: warden.NewID(),
			Program: taskspec.Program{Image: process.Image, Command: []string{"sleep", "3600"}, Network: taskspec.NetworkNone}})
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(func() { _ = task.Remove(context.Background()) })
		tasks = append(tasks, task.(executor.Metered))
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	read := func() time.Duration {
		var from, to unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &from)
		for _, task := range tasks {
			if u, _ := task.Usage(); u.CPUNanos == nil || u.MemoryBytes == nil || u.DiskReadBytes == nil || u.SentBytes == nil {
				b.Fatalf("Usage() = %+v, want all figures", u)
			}
		}
		_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &to)
		return time.Duration(to.Nano() - from.Nano())
	}
	read() // The first reading opens the files.
	var used time.Duration
	for b.Loop() {
		<-time.After(api.UsagePeriod)
		used += read()
	}
	b.ReportMetric(used.Seconds()*1000/float64(b.N), "cpu-ms")
	b.ReportMetric(100*used.Seconds()/api.UsagePeriod.Seconds()/float64(b.N), "core-%")
}
