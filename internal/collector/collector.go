// Package collector tunes Go's garbage collector for a daemon that holds a replicated state. While
// the heap is small, it collects rarely; otherwise a manager that admits many nodes would spend a
// tenth of its CPU time on collecting. When the heap is large, it collects more often than
// Go would, so that the process needs little more than its live memory.
//
// The setting affects the whole process, so only main programs should use this package. An
// operator's GOGC takes precedence. The package deliberately sets no memory limit, because near
// such a limit a burst of work does little but collect.
//
// Reference: "A Guide to the Go Garbage Collector", https://go.dev/doc/gc-guide.
package collector

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	growth     = 80 << 20 // bytes that a small heap may grow by between two collections
	percentMin = 30       // the GOGC of a large heap
	percentMax = 400
)

// Tune adjusts the collector at once, and again after each collection until ctx ends. It does
// nothing if GOGC is set.
func Tune(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	set()
	arm(ctx, new(sentinel))
}

// sentinel is an unreachable object whose finalizer runs after each collection. It contains a
// pointer so that the allocator does not batch it with other tiny objects.
type sentinel struct{ _ *byte }

func arm(ctx context.Context, s *sentinel) {
	runtime.SetFinalizer(s, func(s *sentinel) {
		if ctx.Err() != nil {
			return
		}
		set()
		arm(ctx, s)
	})
}

func set() {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	debug.SetGCPercent(Percent(live[0].Value.Uint64()))
}

// Percent returns the GOGC value for a heap in which live bytes survived the last collection. Pure.
func Percent(live uint64) int {
	return int(min(percentMax, max(percentMin, growth*100/max(live, 1))))
}
