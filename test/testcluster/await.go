package testcluster

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"
)

// Commander runs wardenctl against a daemon. Host implements it, and so do the hosts of package
// bed.
type Commander = interface {
	Try(args ...string) (stdout, stderr string, code int)
}

// Await calls ask until ask returns nil. After limit, it fails the test with the last error.
func Await(t testing.TB, limit time.Duration, ask func() error) {
	t.Helper()
	if err := Poll(limit, time.Second, ask); err != nil {
		t.Fatalf("waited %s: %v", limit, err)
	}
}

// Until waits until a condition holds that is cheap to check. After two minutes it fails the test.
// It checks a hundred times a second, so use [AwaitTrue] for a condition that runs a command.
func Until(t testing.TB, what string, holds func() bool) {
	t.Helper()
	awaitTrue(t, 10*time.Millisecond, what, holds)
}

// AwaitTrue is like Until, but its pauses grow as those of [Await] do.
func AwaitTrue(t testing.TB, what string, holds func() bool) {
	t.Helper()
	awaitTrue(t, time.Second, what, holds)
}

func awaitTrue(t testing.TB, maxPause time.Duration, what string, holds func() bool) {
	t.Helper()
	err := Poll(2*time.Minute, maxPause, func() error {
		if holds() {
			return nil
		}
		return os.ErrDeadlineExceeded
	})
	if err != nil {
		t.Fatalf("waited in vain: %s", what)
	}
}

// Poll calls ask until ask returns nil. After limit, it returns the last error.
//
// Most questions start a program, and other tests need the processors. The pause between two
// questions therefore grows with the cost of a question and with the time already spent waiting, up
// to maxPause.
func Poll(limit, maxPause time.Duration, ask func() error) error {
	for began := time.Now(); ; {
		asked := time.Now()
		// A stalled call of ask may return an outdated error. Poll therefore gives up only after a
		// call that began after the limit.
		if err := ask(); err == nil || asked.Sub(began) >= limit {
			return err
		}
		<-time.After(min(max(3*time.Since(asked), time.Since(began)/3, 20*time.Millisecond), maxPause))
	}
}

// AwaitSuccess repeats a command of wardenctl until the command exits with 0, for a minute at most.
// It returns the command's output.
func AwaitSuccess(t testing.TB, at Commander, args ...string) (out string) {
	t.Helper()
	Await(t, time.Minute, func() error {
		stdout, stderr, code := at.Try(args...)
		if out = stdout; code != 0 {
			return fmt.Errorf("wardenctl %q = exit %d\n%s%s", args, code, stdout, stderr)
		}
		return nil
	})
	return out
}

// AwaitOutput repeats a command of wardenctl until its output matches a regular expression.
func AwaitOutput(t testing.TB, at Commander, pattern string, args ...string) {
	t.Helper()
	awaitOutput(t, at, regexp.MustCompile(pattern).MatchString, fmt.Sprintf("%q", pattern), args)
}

// AwaitCount repeats a command of wardenctl until its output has the text exactly n times.
func AwaitCount(t testing.TB, at Commander, text string, n int, args ...string) {
	t.Helper()
	awaitOutput(t, at, func(out string) bool { return strings.Count(out, text) == n }, fmt.Sprintf("%q %d times", text, n), args)
}

func awaitOutput(t testing.TB, at Commander, isWanted func(string) bool, want string, args []string) {
	t.Helper()
	Await(t, 2*time.Minute, func() error {
		if out, stderr, _ := at.Try(args...); !isWanted(out) {
			return fmt.Errorf("wardenctl %q = %s%s, want %s", args, out, stderr, want)
		}
		return nil
	})
}

// AwaitRunning waits until n tasks of a service run, and returns the host names of their nodes.
func AwaitRunning(t testing.TB, at Commander, service string, n int) (nodes []string) {
	t.Helper()
	Await(t, time.Minute, func() error {
		out, stderr, _ := at.Try("service", "ps", service, "--filter", "desired-state=running", "--format", "{{.Name}} {{.Node}} {{.CurrentState}} {{.Error}}")
		nodes = nil
		runs, absent := map[string]bool{}, map[string]bool{} // by the task's name
		for line := range strings.Lines(out) {
			w := strings.Fields(line)
			if len(w) < 3 {
				continue
			}
			switch w[2] {
			case "Running":
				nodes, runs[w[0]] = append(nodes, w[1]), true
			case "Unknown":
				absent[w[0]] = true
			}
			if runs[w[0]] && absent[w[0]] {
				return fmt.Errorf("the replacement of %s has not taken over yet:\n%s", w[0], out)
			}
		}
		if len(nodes) != n {
			return fmt.Errorf("%d of %d tasks running:\n%s%s", len(nodes), n, out, stderr)
		}
		return nil
	})
	return nodes
}
