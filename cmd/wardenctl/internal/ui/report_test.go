package ui

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"warden"
)

// Report prints each error with its code and hint, and returns the exit code. It redacts keys and
// tokens, and escapes control characters.
func TestReport(t *testing.T) {
	cmd := &cobra.Command{Use: "wardenctl"}
	for _, c := range []struct {
		name string
		err  error
		exit int
		want string
	}{
		{"nothing", nil, ExitDone, ""},
		{"code and hint", warden.Hint(warden.Errorf(warden.CodeDenied, "asking", "no"), "ask root"), exitRefused,
			"wardenctl: error: asking: no [denied]\nwardenctl: hint: ask root\n"},
		{"failed", warden.Errorf(warden.CodeNotFound, "", "no x"), ExitFailed, "wardenctl: error: no x [not-found]\n"},
		{"parser", errors.New("unknown flag: --x"), ExitUsage,
			"wardenctl: error: unknown flag: --x [usage]\nwardenctl: hint: see `wardenctl --help`\n"},
		{"forced", WithExit(warden.Errorf(warden.CodeLocked, "", "locked"), ExitFailed), ExitFailed, "wardenctl: error: locked [locked]\n"},
		{"several", Several{warden.Errorf(warden.CodeNotFound, "", "a"), warden.Errorf(warden.CodeInUse, "", "b")}, exitRefused,
			"wardenctl: error: a [not-found]\nwardenctl: error: b [in-use]\n"},
		{"a key", warden.Errorf(warden.CodeInvalid, "", "bad WDNKEY-1-abc-def and WDNTKN-1-x"), ExitFailed,
			"wardenctl: error: bad WDNKEY-REDACTED and WDNTKN-REDACTED [invalid]\n"},
		{"how keys begin", warden.Errorf(warden.CodeInvalid, "", "it does not begin with WDNTKN-1-, WDNKEY-1-"), ExitFailed,
			"wardenctl: error: it does not begin with WDNTKN-1-, WDNKEY-1- [invalid]\n"},
		{"terminal escapes", warden.Errorf(warden.CodeInvalid, "", "a\x1b[2J\nwardenctl: hint: b"), ExitFailed,
			`wardenctl: error: a\x1b[2J\nwardenctl: hint: b [invalid]` + "\n"},
	} {
		var out bytes.Buffer
		if exit := Report(&out, cmd, c.err); exit != c.exit || out.String() != c.want {
			t.Errorf("%s: report(%v) = %d %q, want %d %q", c.name, c.err, exit, out.String(), c.exit, c.want)
		}
	}
}

// Every code that is a refusal ends with 3, usage with 2, all others with 1.
func TestExitCodes(t *testing.T) {
	for code, want := range map[warden.Code]int{
		warden.CodeUsage: ExitUsage, warden.CodeLocked: exitRefused, warden.CodeNoQuorum: exitRefused, warden.CodeExpired: exitRefused,
		warden.CodeInternal: ExitFailed, warden.CodeInvalid: ExitFailed, warden.CodeNoLeader: ExitFailed, warden.CodeTimeout: ExitFailed,
	} {
		if got := Report(io.Discard, &cobra.Command{}, warden.Errorf(code, "", "x")); got != want {
			t.Errorf("report(%s) = %d, want %d", code, got, want)
		}
	}
}

// The note appears only if the wait lasts longer than the given time.
func TestNoteAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			waits time.Duration
			want  string
		}{{time.Second, ""}, {3 * time.Second, "wardenctl: note: waiting\n"}} {
			var stderr strings.Builder
			stop := (&Console{Stderr: &stderr}).NoteAfter(2*time.Second, "waiting")
			time.Sleep(c.waits)
			stop()
			if stderr.String() != c.want {
				t.Errorf("after %s: %q, want %q", c.waits, stderr.String(), c.want)
			}
		}
	})
}
