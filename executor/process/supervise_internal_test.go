package process

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"testing"
	"testing/iotest"
	"time"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/internal/runner"
)

// TestStopAfterProgramEnded checks that a stop kills an init that has reported the program's exit
// and does not exit itself. Leftover processes that flood the task's output have that effect.
func TestStopAfterProgramEnded(t *testing.T) {
	t.Parallel()
	var reports bytes.Buffer
	s := &supervisor{job: job{Dir: t.TempDir()}, init: exec.Command("sleep", "1000"), reports: bufio.NewReader(&reports)}
	var err error
	s.console, err = runner.OpenConsole(s.job.Dir, runner.Input{})
	if err := errors.Join(err, writeFrame(&reports, report{Exit: &ended{Code: 3}}), writeJSON(s.job.Dir, stopFile, stopOrder{}), s.init.Start()); err != nil {
		t.Fatal(err)
	}
	defer s.console.Close()
	defer s.init.Process.Kill()
	orders, exit := make(chan os.Signal, 1), make(chan executor.Exit, 1)
	go func() { exit <- s.attend(orders) }() // ends with init
	// The console refuses clients once the supervisor has read the report.
	for {
		_, err := runner.Attach(t.Context(), s.job.Dir, executor.Streams{})
		if errors.Is(err, runner.ErrGone) || !warden.Sleep(t.Context(), 10*time.Millisecond) {
			break
		}
	}
	orders <- unix.SIGTERM
	select {
	case got := <-exit:
		if got.Code != 3 {
			t.Errorf("attend() = %+v, want the program's code 3", got)
		}
	case <-time.After(time.Minute):
		t.Error("the stop did not end the task")
	}
}

func TestOutputMakesNoGarbage(t *testing.T) {
	log, err := newLogWriter(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer log.file.Close()
	const lines = 1000
	text := bytes.Repeat([]byte("a line\n"), lines)
	got := testing.AllocsPerRun(1, func() {
		log.copy(io.TeeReader(iotest.OneByteReader(bytes.NewReader(text)), new(runner.Console).Stdout()), 'o')
	})
	if got > lines/2 {
		t.Errorf("copy(%d lines) allocates %v times, want nothing for each line", lines, got)
	}
}
