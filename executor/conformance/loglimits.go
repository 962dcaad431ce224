package conformance

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// testLogLimits checks that the size and the number of files decide how much output is kept.
func testLogLimits(t *testing.T, s suite) {
	const lines, width, fileBytes = 200, 1000, 20_000
	for _, files := range []int{1, 5} {
		spec := s.spec(fmt.Sprintf("seq -f '%%0%d.0f' %d", width, lines))
		spec.Logs = taskspec.LogLimits{FileBytes: fileBytes, Files: uint32(files)}
		task := s.finish(t, spec)
		kept, last := 0, 0
		err := task.Logs(t.Context(), executor.LogOptions{Tail: -1}, func(l executor.Line) error {
			n, err := strconv.Atoi(string(l.Data))
			if err != nil || kept > 0 && n != last+1 {
				return fmt.Errorf("line %d follows %d", n, last)
			}
			kept, last = kept+1, n
			return nil
		})
		// Each line takes some bytes more than its width, and an engine lets the last line of a
		// file exceed the size.
		const perFile = fileBytes / width
		if least, most := (files-1)*(perFile-2)+1, files*(perFile+1); err != nil || last != lines || kept < least || kept > most {
			t.Errorf("Logs() with %d files = %d lines up to line %d, %v; want %d to %d lines up to line %d", files, kept, last, err, least, most, lines)
		}
	}
}

// testLogsSlowSubscriber checks that a subscriber gets each line once and in order, although the
// log is rotated many times while the subscriber takes nothing. That happens once among the old
// lines, and once after the subscriber has caught up. The task goes on running, and prints nothing
// more.
func testLogsSlowSubscriber(t *testing.T, s suite) {
	const burst = 10_000 // more lines than all buffers hold
	spec := s.spec(fmt.Sprintf(`n=0; burst() { seq -f %%0100.0f $((n+1)) $((n+%[1]d)); n=$((n+%[1]d)); }
		trap burst HUP; burst; `, burst) + Idle)
	spec.Logs = taskspec.LogLimits{FileBytes: 100_000, Files: 100}
	task := s.start(t, spec)
	awaitPrinted := func(want int) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		for last := 0; last != want; warden.Sleep(ctx, 20*time.Millisecond) {
			must(t, ctx.Err())
			must(t, task.Logs(ctx, executor.LogOptions{Tail: 1}, func(l executor.Line) error {
				last, _ = strconv.Atoi(string(l.Data))
				return nil
			}))
		}
	}
	awaitPrinted(burst)
	line, _ := follow(t, task, -1)
	for want := 1; want <= 4*burst; want++ {
		if got, _ := strconv.Atoi(line()); got != want {
			t.Fatalf("Logs(Follow) = line %d, want line %d", got, want)
		}
		switch want {
		case 1:
			must(t, as[executor.Signaller](t, task).Signal(t.Context(), "SIGHUP"))
			awaitPrinted(2 * burst)
		case 2 * burst:
			for printed := 3 * burst; printed <= 4*burst; printed += burst {
				must(t, as[executor.Signaller](t, task).Signal(t.Context(), "SIGHUP"))
				awaitPrinted(printed)
			}
		}
	}
}
