package conformance

import (
	"fmt"
	"strconv"
	"testing"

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
