package program

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"warden"
	"warden/autolock"
	"warden/test/leaktest"
	"warden/test/testcluster"
	"warden/test/unlocker"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// A program that fails or prints no usable key gives a short error that names the cause. Only exit
// status 77 is final.
func TestFaultsAreNamed(t *testing.T) {
	for script, want := range map[string]string{
		`printf 'no\n\033TPM\377' >&2; exit 3`: "wrap`: exit status 3: no TPM",
		`seq 5000 >&2; exit 1`:                 "4999 5000",
		`cat >&2; exit 1`:                      "exit status 1: [host key]",
		`exit 77`:                              "exit status 77",
		`kill -9 $$`:                           "signal: killed",
		`yes`:                                  "printed more than 32768 bytes",
		`yes >&2`:                              "printed more than 32768 bytes",
		`head -c 32769 /dev/zero`:              "printed more than 32768 bytes",
		`head -c 32768 /dev/zero`:              "32768 bytes that are not the key",
		`printf WDNHOST-1-%064d 1`:             "74 bytes that are not the key",
		`true`:                                 "did not print an encrypted key",
		`cat`:                                  "did not print an encrypted key",
	} {
		_, err := autolock.NewHostKey(New(t.Context(), unlocker.Script(t, script)))
		if err == nil || !strings.Contains(err.Error(), want) || len(err.Error()) > 2*messageMax || Final(err) != (script == "exit 77") {
			t.Errorf("NewHostKey(%s) = %v (final: %t), want a short error with %q", script, err, Final(err), want)
		}
	}
}

func TestWarningsAndLineEndsDoNoHarm(t *testing.T) {
	p := New(t.Context(), unlocker.Script(t, `echo "weak $1" >&2; `+unlocker.OpenSSL(t)+` $1; [ $1 = wrap ] || printf '\r\n'`))
	if _, err := autolock.NewHostKey(p); err != nil || p.Warning() != "weak wrap" {
		t.Errorf("NewHostKey = %v with the warning %q, want only the warning of wrap", err, p.Warning())
	}
}

func TestOnlyRootMayChangeTheProgram(t *testing.T) {
	for name, c := range map[string]struct {
		change func(path string) error
		want   warden.Code
	}{
		"a writable file":   {func(p string) error { return os.Chmod(p, 0o775) }, warden.CodeDenied},
		"a writable folder": {func(p string) error { return os.Chmod(filepath.Dir(p), 0o757) }, warden.CodeDenied},
		"a user's file":     {func(p string) error { return os.Chown(p, 1000, 0) }, warden.CodeDenied},
		"a user's folder":   {func(p string) error { return os.Chown(filepath.Dir(p), 1000, 0) }, warden.CodeDenied},
		"a missing file":    {os.Remove, warden.CodeNotFound},
		"not executable":    {func(p string) error { return os.Chmod(p, 0o644) }, warden.CodeUnavailable},
	} {
		p := New(t.Context(), unlocker.Script(t, "true"))
		if _, err := p.Wrap(nil); err != nil {
			t.Fatal(err)
		}
		if err := c.change(p.path); err != nil {
			t.Fatal(err)
		}
		if _, err := p.Wrap(nil); warden.CodeOf(err) != c.want || warden.HintOf(err) == "" {
			t.Errorf("Wrap(%s) = %v, want [%s] with a hint", name, err, c.want)
		}
	}
}

// childOf returns the process ID that the script writes to PATH.pid.
func childOf(t *testing.T, p *Program) (pid int) {
	testcluster.Until(t, "the child runs", func() bool {
		text, _ := os.ReadFile(p.path + ".pid")
		pid, _ = strconv.Atoi(strings.TrimSpace(string(text)))
		return pid > 0
	})
	return pid
}

func awaitEnd(t *testing.T, pid int) {
	testcluster.Until(t, "the child has ended", func() bool {
		stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
		return err != nil || strings.Contains(string(stat), ") Z ")
	})
}

func TestChildrenEndWithTheProgram(t *testing.T) {
	p := New(t.Context(), unlocker.Script(t, `sleep 100 & echo $! >$0.pid; printf done`))
	if out, err := p.Wrap(nil); string(out) != "done" {
		t.Errorf("Wrap = %q, %v, want done", out, err)
	}
	awaitEnd(t, childOf(t, p))
}

func TestDaemonOfTheProgramIsNotAwaited(t *testing.T) {
	t.Parallel()
	p := New(t.Context(), unlocker.Script(t, `setsid sh -c 'echo $$ >$0.pid; exec sleep 100' $0 & until [ -s $0.pid ]; do sleep 0.1; done; printf done`))
	if out, err := p.Wrap(nil); string(out) != "done" {
		t.Errorf("Wrap = %q, %v, want done", out, err)
	}
	if err := syscall.Kill(childOf(t, p), syscall.SIGKILL); err != nil {
		t.Error(err)
	}
}

func TestHangingProgramIsKilled(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	p := New(ctx, unlocker.Script(t, `trap '' TERM; sleep 100 & echo $! >$0.pid; wait`))
	done := make(chan error)
	go func() { _, err := p.Unwrap(nil); done <- err }()
	child := childOf(t, p)
	cancel()
	if err := <-done; err == nil {
		t.Error("Unwrap succeeded after its context had ended")
	}
	awaitEnd(t, child)
	p.ctx, p.timeout = t.Context(), 100*time.Millisecond
	if _, err := p.Unwrap(nil); warden.CodeOf(err) != warden.CodeTimeout {
		t.Errorf("Unwrap = %v, want [timeout]", err)
	}
}
