package conformance

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// RunAttach runs the cases for executor.Attacher and executor.Signaller, in parallel. If h.OwnFiles
// is true, the tasks have ordinary confinement.
func RunAttach(t *testing.T, open func(t *testing.T) executor.Executor, h Host) {
	runCases(t, open, h, []testCase{
		{"Filter", testFilter}, {"SlowClient", testSlowClient}, {"StalledTerminal", testStalledTerminal},
		{"Clients", testClients}, {"DetachEndsInput", testDetachEndsInput}, {"StartFails", testAttachedStartFails},
		{"Terminal", func(t *testing.T, s suite) { testAttachedTerminal(t, s, taskspec.InitAlways) }},
		{"TerminalOfFirst", func(t *testing.T, s suite) { testAttachedTerminal(t, s, taskspec.InitNever) }},
	})
}

// as returns the task as one of the optional interfaces of package executor.
func as[T any](t *testing.T, task executor.Task) T {
	t.Helper()
	v, ok := task.(T)
	if !ok {
		t.Fatalf("%T is not a %T", task, &v)
	}
	return v
}

// client is an attached client. Its standard output has no buffer, so the test sets the pace.
type client struct {
	t      *testing.T
	input  *io.PipeWriter
	output *bufio.Reader
	detach func()

	ended  chan struct{} // closed when the fields below are final
	stderr bytes.Buffer
	err    error
}

// attach attaches a client to a. Only the terminal's settings of s are used.
func attach(t *testing.T, a executor.Attacher, s executor.Streams) *client {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	stdin, input := io.Pipe()
	output, stdout := io.Pipe()
	context.AfterFunc(ctx, func() {
		stdin.Close()
		stdout.Close()
	})
	c := &client{t: t, input: input, output: bufio.NewReader(output), detach: cancel, ended: make(chan struct{})}
	s.Stdin, s.Stdout, s.Stderr = stdin, stdout, &c.stderr
	done, err := a.Attach(ctx, s)
	if err != nil {
		t.Errorf("Attach() = %v", err)
		c.err = err
		cancel()
		close(c.ended)
		return c
	}
	go func() { // ends with the connection
		c.err = <-done
		cancel()
		close(c.ended)
	}()
	return c
}

// startAttached starts a task with a client that is attached before the program runs.
func (s suite) startAttached(t *testing.T, spec executor.Spec, streams executor.Streams) (task executor.Task, c *client) {
	t.Helper()
	spec.Attach = func(_ context.Context, a executor.Attacher) error {
		c = attach(t, a, streams)
		return nil
	}
	if task = s.start(t, spec); c == nil {
		t.Fatal("Start() did not call Spec.Attach")
	}
	return task, c
}

func (c *client) write(text string) { _, _ = io.WriteString(c.input, text) }

// expect reads as many bytes as want has.
func (c *client) expect(want string) {
	c.t.Helper()
	got := make([]byte, len(want))
	if n, _ := io.ReadFull(c.output, got); string(got[:n]) != want {
		c.t.Fatalf("the client got %q, want %q", got[:n], want)
	}
}

// rest returns the remaining output, and the reason why the connection ended.
func (c *client) rest() (string, error) {
	b, _ := io.ReadAll(c.output)
	<-c.ended
	return string(b), c.err
}

// testFilter pipes arbitrary bytes through a program that is process 1 and writes at once.
func testFilter(t *testing.T, s suite) {
	data := make([]byte, 300<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	spec := s.under(taskspec.InitNever, `printf 'first> '; printf 'one\ntwo' >&2; cat; printf last; exit 3`)
	spec.Container.Stdin = taskspec.StdinOnce
	task, c := s.startAttached(t, spec, executor.Streams{Terminal: &executor.TerminalSize{Rows: 1, Columns: 1}})
	c.expect("first> ")
	go func() { // ends with the client
		c.write(string(data))
		c.input.Close()
	}()
	if got, err := c.rest(); err != nil || got != string(data)+"last" || c.stderr.String() != "one\ntwo" {
		t.Errorf("the client got %d bytes of output, errors %q, and %v; want its %d bytes of input and \"last\"", len(got), &c.stderr, err, len(data))
	}
	if exit := wait(t, task); exit.Code != 3 {
		t.Errorf("the program ended with %+v, want code 3", exit)
	}
	if stdout, stderr := output(t, task); !strings.HasPrefix(stdout, "first> ") || stderr != "one\ntwo\n" {
		t.Errorf("the log has the output %.20q and the errors %q", stdout, stderr)
	}
	if _, err := as[executor.Attacher](t, task).Attach(t.Context(), executor.Streams{Stdout: io.Discard, Stderr: io.Discard}); warden.CodeOf(err) != warden.CodeConflict {
		t.Errorf("Attach() to a task that has ended = %v, want code %s", err, warden.CodeConflict)
	}
	if err := as[executor.Signaller](t, task).Signal(t.Context(), "SIGHUP"); warden.CodeOf(err) != warden.CodeConflict {
		t.Errorf("Signal() to a task that has ended = %v, want code %s", err, warden.CodeConflict)
	}
}

// testSlowClient checks that a client that reads nothing until the task has ended loses nothing.
// The program has no input, and writes until all buffers have been full for a second.
func testSlowClient(t *testing.T, s suite) {
	spec := s.under(taskspec.InitAlways, "")
	spec.Command = []string{"perl", "-e", `defined <STDIN> and exit 1; vec($out, 1, 1) = 1;
		$n++, syswrite STDOUT, "x" x 4095 . "\n" while $n < 8192 && select undef, $w = $out, undef, 1;
		print STDERR $n; exit($n == 8192 ? 2 : 0)`}
	task, c := s.startAttached(t, spec, executor.Streams{})
	go c.write("unread\n") // ends with the client
	if exit := wait(t, task); exit.Code != 0 {
		t.Errorf("the program ended with %+v; 1 means that it got input, 2 that the client did not slow it down", exit)
	}
	got, err := c.rest()
	if lines := strconv.Itoa(len(got) / 4096); err != nil || len(got)%4096 != 0 || lines != c.stderr.String() {
		t.Errorf("the client got %d bytes and %v, want %q lines of 4096 bytes", len(got), err, &c.stderr)
	}
}

// testStalledTerminal is like testSlowClient, for a task with a terminal and without input.
func testStalledTerminal(t *testing.T, s suite) {
	spec := s.under(taskspec.InitNever, "")
	spec.Command = []string{"perl", "-MFcntl", "-e", `fcntl STDOUT, F_SETFL, O_NONBLOCK; vec($out, 1, 1) = 1;
		$n += syswrite STDOUT, "x" x 1000 while select undef, $w = $out, undef, 0.5; exit $n % 127`}
	spec.Container.TTY = true
	task, c := s.startAttached(t, spec, executor.Streams{})
	go c.write("unread\x03") // ends with the client
	exit := wait(t, task)
	if got, err := c.rest(); err != nil || got == "" || len(got)%127 != exit.Code || strings.Trim(got, "x") != "" {
		t.Errorf("the client got %d bytes and %v, and the program ended with %+v; want the code to be that number modulo 127", len(got), err, exit)
	}
}

func testDetachEndsInput(t *testing.T, s suite) {
	spec := s.under(taskspec.InitAlways, "cat /dev/stdin; exit 5")
	spec.Container.Stdin = taskspec.StdinOnce
	task, c := s.startAttached(t, spec, executor.Streams{})
	c.write("in\n")
	c.expect("in\n")
	c.detach()
	if exit := wait(t, task); exit.Code != 5 {
		t.Errorf("the program ended with %+v, want code 5", exit)
	}
}

// testClients lets clients come and go, also after an adoption, and sends signals.
func testClients(t *testing.T, s suite) {
	spec := s.under(taskspec.InitAlways, "")
	spec.Command = []string{"perl", "-e", `$| = 1; $SIG{$_} = sub { print "$_[0]\n" } for qw(HUP PIPE RTMIN); print "ready\n";
		while (1) { $n = sysread STDIN, $_, 99; defined $n or next; $n or exit 1; /flood/ ? print STDERR "x" x (4 << 20) : print }`}
	spec.Container.Stdin = taskspec.StdinOpen
	task := s.startReady(t, spec)
	a := attach(t, as[executor.Attacher](t, task), executor.Streams{})
	a.write("a\n")
	// The engine may pass on the first line to a client that attaches just after the log got it.
	if got, _ := a.output.ReadString('\n'); got == "ready\n" {
		a.expect("a\n")
	} else if got != "a\n" {
		t.Fatalf("the client got %q", got)
	}
	a.input.Close() // ends neither the input nor the client's output

	only := s.adoptOnly(t)
	adopted, signaller := as[executor.Attacher](t, only), as[executor.Signaller](t, only)
	b := attach(t, adopted, executor.Streams{})
	both := func(want string) {
		t.Helper()
		other := make(chan string)
		go func() { // ends with the client
			got, _ := a.output.ReadString('\n')
			other <- got
		}()
		gotB, _ := b.output.ReadString('\n')
		if gotA := <-other; gotA != want || gotB != want {
			t.Fatalf("the clients got %q and %q, want %q", gotA, gotB, want)
		}
	}
	b.write("b\n")
	both("b\n")
	for _, name := range []string{"HUP", "PIPE", "RTMIN"} {
		if err := signaller.Signal(t.Context(), "SIG"+name); err != nil {
			t.Fatalf("Signal(%s) = %v", name, err)
		}
		both(name + "\n")
	}
	if err := signaller.Signal(t.Context(), "SIGNONE"); warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("Signal(SIGNONE) = %v, want code %s", err, warden.CodeInvalid)
	}
	a.detach()
	if _, err := a.rest(); err == nil {
		t.Error("a detached client was told that the program has ended")
	}

	// A client whose output fails does not hold the program up.
	_, broken := io.Pipe()
	broken.Close()
	done, err := adopted.Attach(t.Context(), executor.Streams{Stdin: strings.NewReader("flood\n"), Stdout: broken, Stderr: broken})
	if err != nil || <-done == nil {
		t.Errorf("Attach() with an output that fails = %v, and no error later", err)
	}
	b.write("on\n")
	b.expect("on\n")

	if err := signaller.Signal(t.Context(), "SIGKILL"); err != nil {
		t.Errorf("Signal(SIGKILL) = %v", err)
	}
	if got, err := b.rest(); err != nil || got != "" || b.stderr.Len() != 4<<20 {
		t.Errorf("at the end, the client got %q, %d bytes of errors, and %v", got, b.stderr.Len(), err)
	}
	if exit := wait(t, task); exit.Signal != "SIGKILL" {
		t.Errorf("the program ended with %+v", exit)
	}
}

// testAttachedStartFails checks that a failed start ends the connections of its clients, and that a
// failure of Spec.Attach fails the start.
func testAttachedStartFails(t *testing.T, s suite) {
	refusal := errors.New("no client came")
	var c *client
	spec := s.under(taskspec.InitAlways, "echo ran")
	spec.Attach = func(_ context.Context, a executor.Attacher) error {
		c = attach(t, a, executor.Streams{})
		return refusal
	}
	if _, err := s.e.Start(t.Context(), spec); !errors.Is(err, refusal) {
		t.Fatalf("Start() = %v, want %v", err, refusal)
	}
	if got, err := c.rest(); got != "" || err == nil || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("the client of a failed start got %q, %v", got, err)
	}
	s.leftNothing(t, "Start()", spec.TaskID)
}

// testAttachedTerminal checks a task as `docker run -it` makes it. The input of a terminal never
// ends, so that a user can detach from a shell and come back.
func testAttachedTerminal(t *testing.T, s suite, init string) {
	spec := s.under(init, "")
	spec.Command = []string{"perl", "-e", `$| = 1; sub size { ioctl STDIN, 0x5413, $s = "x" x 8; print STDERR join(" ", unpack "SS", $s), "> " }
		$SIG{WINCH} = \&size; $SIG{INT} = sub { exit 4 }; size;
		while (1) { $n = sysread STDIN, $_, 99; defined $n or next; $n or exit 1; print unpack("H*", $_), "\n" }`}
	spec.Container.TTY, spec.Container.Stdin = true, taskspec.StdinOnce
	sizes := make(chan executor.TerminalSize, 1)
	task, c := s.startAttached(t, spec, executor.Streams{Terminal: &executor.TerminalSize{Rows: 24, Columns: 80}, Resize: sizes})
	c.expect("24 80> ")
	sizes <- executor.TerminalSize{Rows: 50, Columns: 132}
	c.expect("50 132> ")
	// Docker's keys for detaching are ordinary input. Ctrl-V keeps the terminal from taking Ctrl-Q.
	c.write("\x10")
	c.expect("^P")
	c.write("\x16\x11\r")
	if _, err := c.output.ReadString('\n'); err != nil { // the echo
		t.Fatal(err)
	}
	c.expect("10110a\r\n")
	c.detach()
	_, _ = c.rest()

	c = attach(t, as[executor.Attacher](t, task), executor.Streams{})
	c.write("a\r")
	c.expect("a\r\n610a\r\n")
	c.write("\x03")
	if _, err := c.rest(); err != nil || c.stderr.Len() > 0 || wait(t, task).Code != 4 {
		t.Errorf("after Ctrl-C, the client got %v and the errors %q, and the program ended with %+v", err, &c.stderr, wait(t, task))
	}
}
