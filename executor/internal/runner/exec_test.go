package runner

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"testing"
	"unicode"

	"warden"
	"warden/executor"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func frame(kind byte, data string) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{kind}, uint32(len(data))), data...)
}

// execWith runs Exec against a task that answers with the given bytes and hangs up.
func execWith(t *testing.T, answer []byte) (executor.Exit, error) {
	dir := t.TempDir()
	socket, err := Listen(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	l, err := net.FileListener(socket)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	defer func() { l.Close(); <-done }()
	go func() {
		defer close(done)
		if conn, err := l.Accept(); err == nil {
			defer conn.Close()
			_, _, _ = (&link{Conn: conn}).receive(requestMax)
			_, _ = conn.Write(answer)
		}
	}()
	return Exec(t.Context(), dir, executor.Command{Args: []string{"true"}, Stdout: io.Discard})
}

var answers = map[string]struct {
	bytes []byte
	code  int
	want  warden.Code
}{
	"nothing":           {nil, 0, warden.CodeConflict},
	"no result":         {frame(kindStarted, ""), 137, ""},
	"a second start":    {bytes.Repeat(frame(kindStarted, ""), 2), 0, warden.CodeInternal},
	"an unknown kind":   {frame('?', ""), 0, warden.CodeInternal},
	"the longest frame": {append(frame(kindStdout, strings.Repeat("x", chunkMax)), frame(kindResult, `{"Code":3}`)...), 3, ""},
	"a longer frame":    {frame(kindStdout, strings.Repeat("x", chunkMax+1)), 0, warden.CodeInternal},
	"a bad result":      {frame(kindResult, "{"), 0, warden.CodeInternal},
	"a forged result":   {frame(kindResult, `{"Code":-1,"Problem":"\u001b[2J`+strings.Repeat("x", 2*problemMax)+`"}`), 255, ""},
}

func TestAnswers(t *testing.T) {
	for name, c := range answers {
		if exit, err := execWith(t, c.bytes); exit.Code != c.code || warden.CodeOf(err) != c.want {
			t.Errorf("%s: Exec() = %+v, %v, want code %d and error %q", name, exit, err, c.code, c.want)
		}
	}
}

// FuzzAnswer checks that no answer of a task yields an exit code or a text that is unsafe to show.
func FuzzAnswer(f *testing.F) {
	for _, c := range answers {
		f.Add(c.bytes)
	}
	f.Fuzz(func(t *testing.T, answer []byte) {
		exit, _ := execWith(t, answer)
		unprintable := func(r rune) bool { return !unicode.IsPrint(r) }
		if exit.Code < 0 || exit.Code > 255 || len([]rune(exit.Error)) > problemMax || strings.ContainsFunc(exit.Error, unprintable) {
			t.Errorf("Exec() = %+v", exit)
		}
	})
}

func TestBadCommands(t *testing.T) {
	for _, c := range []struct {
		command executor.Command
		want    warden.Code
	}{
		{executor.Command{}, warden.CodeInvalid},
		{executor.Command{Args: []string{"true"}, Env: []string{"=x"}}, warden.CodeInvalid},
		{executor.Command{Args: []string{strings.Repeat("x", requestMax)}}, warden.CodeTooLarge},
	} {
		if _, err := Exec(t.Context(), t.TempDir(), c.command); warden.CodeOf(err) != c.want {
			t.Errorf("Exec(%.40q) = %v, want code %s", c.command.Args, err, c.want)
		}
	}
}
