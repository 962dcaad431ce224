package conformance

import (
	"testing"
	"time"

	"warden/executor"
	"warden/internal/running/reads"
)

// testReads checks that a watch of the identity sees the task's reads from its first instruction
// on, and does not see the daemon's reads. The findings must outlast the daemon.
func testReads(t *testing.T, s suite) {
	s.needsIdentities(t)
	watched := new(reads.Watcher).Add(false)
	defer func() { watched.Close() }()
	files := func(n int) executor.IdentityFiles {
		f := numbered(n)
		f.Watch, f.Again = watched.Watch, watched.Unsure()
		return f
	}
	spec := identify(t, s.spec(`show() { read svid </run/identity/svid.pem; echo $svid; }; trap show HUP; trap 'echo deaf' USR1; show; `+Idle))
	spec.Identity.Files = func() executor.IdentityFiles { return files(0) }
	task, line := s.startFollowed(t, spec)
	offer := func(n int, signal, answer string) {
		t.Helper()
		must(t, as[executor.Identified](t, task).RenewIdentity(t.Context(), files(n), signal))
		if got := line(); got != answer {
			t.Fatalf("after version %d, the program says %q, want %q", n, got, answer)
		}
		watched.Left(watched.Published(), 0)
	}
	// finds waits until the report has the SVID.
	finds := func(svid string) {
		t.Helper()
		var got reads.Report
		for end := time.Now().Add(patience); time.Now().Before(end); <-time.After(10 * time.Millisecond) {
			_, err := watched.Look(t.Context(), as[executor.Visitable](t, task), func(r reads.Report) { got = r }, func() {})
			if must(t, err); string(got.SVID) == svid && !got.Bundle && got.Unwatched == "" {
				return
			}
		}
		t.Fatalf("the report is {%q %t %q}, want only the SVID %q", got.SVID, got.Bundle, got.Unwatched, svid)
	}
	if got := line(); got != "s0" {
		t.Fatalf("the program says %q, want s0", got)
	}
	offer(1, "SIGUSR1", "deaf")
	finds("s0\n")
	offer(2, "SIGUSR1", "deaf") // The daemon reads version 1 in order to compare it.
	offer(3, "SIGHUP", "s3")
	finds("")
	offer(4, "SIGUSR1", "deaf")
	finds("s3\n")
	offer(5, "SIGUSR1", "deaf")
	finds("s3\n")

	watched.Close()
	says(t, task, "cat /run/identity/svid.pem; touch /run/identity/.notes/x 2>/dev/null || echo refused", "s5 refused")
	task, watched = s.readopt(t, task), new(reads.Watcher).Add(true)
	finds("s3\n")
	offer(5, "SIGHUP", "s5") // The read went unseen, so the same files bring another signal.
	finds("")
}
