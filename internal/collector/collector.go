// Package collector tunes Go's garbage collector for a daemon that holds a replicated state. When
// the heap is large, it collects more often than Go would, so that the process needs little more
// than its live memory. A small heap keeps Go's default: rarer collections would save a few percent
// in a burst, but the page faults of a growing heap would slow single writes by a tenth.
//
// The setting affects the whole process, so only main programs should call Tune. An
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
	"sync/atomic"
)

const (
	growth     = 80 << 20 // bytes that a medium heap may grow by between two collections
	percentMin = 30       // the GOGC of a large heap
	percentMax = 100      // Go's default
	// A large heap may grow by percentMax once Hurry has been called rushCalls times since the
	// last collection.
	rushCalls = 100
)

var (
	tuned   atomic.Bool  // Tune is in effect
	isLarge atomic.Bool  // the heap is so large that Hurry changes GOGC, which stops all goroutines
	hurried atomic.Int64 // calls of Hurry since the last collection
)

// Hurry notes one piece of urgent work, such as a node that opens its session. Many calls postpone
// the next collection of a large heap. Hurry does nothing unless Tune is in effect.
func Hurry() {
	if tuned.Load() && hurried.Add(1) == rushCalls && isLarge.Load() {
		set(percentMax)
	}
}

// Tune adjusts the collector at once, and again after each collection until ctx ends. It does
// nothing if GOGC is set.
func Tune(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	set(percentMin)
	tuned.Store(true)
	arm(ctx, new(sentinel))
}

// sentinel is an unreachable object whose finalizer runs after each collection. It contains a
// pointer so that the allocator does not batch it with other tiny objects.
type sentinel struct{ _ *byte }

func arm(ctx context.Context, s *sentinel) {
	runtime.SetFinalizer(s, func(s *sentinel) {
		if ctx.Err() != nil {
			tuned.Store(false)
			return
		}
		set(percentMin)
		// Reset the count after set. Otherwise set could undo Hurry's setting while the count stays
		// past rushCalls.
		hurried.Store(0)
		arm(ctx, s)
	})
}

// set sets GOGC to Percent of the live heap, or to least if that is higher.
func set(least int) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	percent := Percent(live[0].Value.Uint64())
	isLarge.Store(percent < percentMax)
	debug.SetGCPercent(max(least, percent))
}

// Percent returns the GOGC value for a heap in which live bytes survived the last collection. Pure.
func Percent(live uint64) int {
	return int(min(percentMax, max(percentMin, growth*100/max(live, 1))))
}
