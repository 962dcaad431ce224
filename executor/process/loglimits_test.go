package process

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"

	"warden/executor"
	"warden/taskspec"
)

// TestManyLogFiles checks that a reader gets each line once while the writer rotates beside it,
// that the oldest files are removed, and that a tail may span files.
func TestManyLogFiles(t *testing.T) {
	const files, perFile = 50, 10
	dir := t.TempDir()
	w, err := newLogWriter(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { w.file.Close() }()
	record := func(n int) []byte { return fmt.Appendf(nil, "1 o %04d\n", n) }
	w.limits = taskspec.LogLimits{FileBytes: int64(len(logHead) + perFile*len(record(0))), Files: files}
	write := func(from, to int) {
		for n := from; n < to; n += 2 {
			w.append(slices.Concat(record(n), record(n+1)))
		}
	}
	var got []int
	collect := func(l executor.Line) error {
		n, err := strconv.Atoi(string(l.Data))
		got = append(got, n)
		return err
	}
	check := func(what string, err error, from, to int) {
		t.Helper()
		var want []int
		for n := from; n < to; n++ {
			want = append(want, n)
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s = %v, %v, want the lines %d to %d", what, got, err, from, to-1)
		}
		got = nil
	}

	const full = files * perFile
	ended := make(chan struct{})
	go func() { // ends when all files are full
		defer close(ended)
		write(0, full)
	}()
	r := &logReader{ctx: t.Context(), dir: dir}
	defer r.close()
	for over := false; !over && err == nil; {
		select {
		case <-ended:
			over = true
		default:
		}
		err = r.drain(collect)
	}
	<-ended
	check("drain()", err, 0, full)

	write(full, full+2*perFile)
	check("readLogs()", readLogs(t.Context(), dir, executor.LogOptions{Tail: -1}, nil, collect), 2*perFile, full+2*perFile)
	check("readLogs(Tail: 25)", readLogs(t.Context(), dir, executor.LogOptions{Tail: 25}, nil, collect), full+2*perFile-25, full+2*perFile)
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != files {
		t.Errorf("%d files are kept, %v, want %d", len(entries), err, files)
	}
}
