package collector_test

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"time"

	"warden/internal/collector"
)

func TestPercent(t *testing.T) {
	for live, want := range map[uint64]int{0: 100, 16 << 20: 100, 80 << 20: 100, 160 << 20: 50, 1 << 40: 30} {
		if got := collector.Percent(live); got != want {
			t.Errorf("Percent(%d) = %d, want %d", live, got, want)
		}
	}
}

// Tune leaves an operator's GOGC alone. Otherwise it adjusts the collector to the heap until it is
// stopped.
func TestTune(t *testing.T) {
	before := debug.SetGCPercent(150)
	defer debug.SetGCPercent(before)
	current := func() int {
		percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(percent)
		return int(percent[0].Value.Uint64())
	}
	t.Setenv("GOGC", "150")
	collector.Tune(t.Context())
	if got := current(); got != 150 {
		t.Errorf("with GOGC set, Tune sets %d", got)
	}
	os.Unsetenv("GOGC")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	collector.Tune(ctx)
	if got := current(); got != 100 {
		t.Errorf("Tune of a small heap sets %d, want 100", got)
	}
	large := make([]byte, 280<<20)
	// await repeats step, because the finalizer of a collection runs some time after it.
	await := func(want int, step func()) {
		t.Helper()
		deadline := time.After(10 * time.Second)
		for current() != want {
			step()
			select {
			case <-deadline:
				t.Fatalf("GOGC = %d, want %d", current(), want)
			default:
			}
		}
	}
	await(30, runtime.GC)
	await(100, collector.Hurry)
	await(30, runtime.GC)
	runtime.KeepAlive(large)
	await(100, runtime.GC)
	stop()
	runtime.GC()
	runtime.GC()
	debug.SetGCPercent(123)
	for range 3 {
		runtime.GC()
	}
	if got := current(); got != 123 {
		t.Errorf("after its end Tune sets %d", got)
	}
}
