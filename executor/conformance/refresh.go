package conformance

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"warden"
	"warden/executor"
	"warden/internal/sensitive"
)

// testRefresh checks that the secrets and configs of a running task are replaced in place. A
// concurrent reader always finds a complete value, and the program gets its signal after all files
// have changed.
func testRefresh(t *testing.T, s suite) {
	const size = 100_000 // large enough for a read to overlap with a change
	big := func(c byte) sensitive.Bytes { return sensitive.New(bytes.Repeat([]byte{c}, size)) }
	value := func(text string) sensitive.Bytes { return sensitive.New([]byte(text + "\n")) }
	spec := s.spec(fmt.Sprintf(`
		look() { stat -c '%%u %%g %%a' /run/secrets/key /run/secrets/big /etc/app/one.conf | tr '\n' ' '; }
		before=$(look)
		perl -e 'while (1) { for my $f ("/run/secrets/big", "/etc/app/big.conf") { my $b = ""; if (open my $h, "<", $f) { local $/; $b = <$h>; }
			if ($b ne substr($b, 0, 1) x %d) { print STDERR "torn: $f has ", length $b, " bytes\n"; exit 1 } } }' &
		until grep -q on /etc/app/one.conf; do sleep 0.05; done
		trap 'echo hup $(cat /run/secrets/key /run/secrets/crt /etc/app/one.conf /etc/os-release)' HUP
		trap 'echo usr1' USR1
		trap '[ "$before" = "$(look)" ] || echo "$before is now $(look)"; ! echo x 2>/dev/null >/run/secrets/key; ! rm -f /etc/app/one.conf 2>/dev/null; exit 3' TERM
		%s`, size, Idle))
	file := func(target, signal string, data sensitive.Bytes) executor.SecretFile {
		return executor.SecretFile{Target: target, Mode: 0o400, Data: data, Signal: signal}
	}
	secrets := []executor.SecretFile{file("key", "SIGHUP", value("k1")), file("crt", "SIGHUP", value("c1")), file("big", "", big('a'))}
	configs := []executor.SecretFile{file("/etc/app/one.conf", "SIGUSR1", value("off")), file("/etc/app/big.conf", "", big('a')),
		file("/etc/os-release", "", value("linked"))} // this path is a symlink in Debian
	spec.Secrets, spec.Configs = secrets, configs
	task, line := s.startFollowed(t, spec)
	refresh := func(of executor.Task, want ...string) {
		t.Helper()
		if err := of.Refresh(t.Context(), secrets, configs); err != nil {
			t.Fatalf("Refresh() = %v (hint: %s)", err, warden.HintOf(err))
		}
		for _, w := range want {
			if got := line(); got != w {
				t.Fatalf("the program says %q, want %q", got, w)
			}
		}
	}

	// If the program does not handle the signal yet, the signal must not kill it. The program gets
	// the signal later, although this call has timed out.
	secrets[0].Data = value("k2")
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := task.Refresh(ctx, secrets, configs); warden.CodeOf(err) != warden.CodeTimeout {
		t.Fatalf("Refresh(a program that handles no signal) = %v, want %s", err, warden.CodeTimeout)
	}
	configs[0].Data, configs[0].Signal = value("on"), ""
	refresh(task, "hup k2 c1 on linked")

	for n := range 8 { // a single signal covers all changed files
		secrets[0].Data, secrets[1].Data, configs[0].Data = value(fmt.Sprint("key", n)), value(fmt.Sprint("crt", n)), value(fmt.Sprint("on", n))
		secrets[2].Data, configs[1].Data, configs[2].Data = big(byte('b'+n)), big(byte('b'+n)), value(fmt.Sprint("link", n))
		refresh(task, fmt.Sprintf("hup key%d crt%d on%d link%d", n, n, n, n))
	}
	refresh(task) // nothing has changed, so no signal may arrive before the next one
	configs[0].Data, configs[0].Signal = value("on again"), "SIGUSR1"
	refresh(task, "usr1")

	adopted := s.adoptOnly(t)
	secrets[1].Data = value("last")
	refresh(adopted, "hup key7 last on again link7")
	if err := task.Stop(t.Context(), patience); err != nil {
		t.Errorf("Stop() = %v", err)
	}
	if exit := wait(t, task); exit.Code != 3 {
		t.Errorf("the program ended with %+v", exit)
	}
	if out, errs := output(t, task); errs != "" || bytes.Contains([]byte(out), []byte("is now")) {
		t.Errorf("output %q, errors %q", out, errs)
	}
	if err := task.Refresh(t.Context(), secrets, configs); err != nil {
		t.Errorf("Refresh() of a task that has ended = %v", err)
	}
}
