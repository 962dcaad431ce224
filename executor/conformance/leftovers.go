package conformance

import (
	"fmt"
	"testing"
	"time"

	"warden/executor"
)

// testLeftovers checks that nothing which health checks leave behind makes a later check or a
// command fail, although the program reaps no orphans. A Docker Engine gives the same results for a
// container without a limit on processes, which is its default.
func testLeftovers(t *testing.T, s suite, init string) {
	const helper = `(while echo >>/tmp/beats; do sleep 0.1; done) &`
	const helperLives = `rm -f /tmp/beats; until test -e /tmp/beats; do sleep 0.05; done`
	// The last check must finish within the timeout, even on a slow machine.
	began := time.Now()
	s.run(t, s.under(init, "true"))
	short := min(max(time.Second, time.Since(began)), patience/20)
	for name, c := range map[string]struct {
		checks  int    // that run leave, with their number in $n
		leave   string // never succeeds, so that the task becomes healthy only through verify
		verify  string
		timeout time.Duration
	}{
		"one timeout":              {1, `sleep 1000 | cat`, "true", short},
		"many timeouts":            {8, `for i in 1 2 3 4 5 6 7 8; do setsid sleep 1000 & done; wait`, "true", short},
		"zombies":                  {30, `(true &); (true &); (true &)`, `test "$(` + surroundings + `)" = "$(cat /tmp/program)"`, patience},
		"holders of the output":    {30, `sleep 1000 & sleep 1000 & setsid sleep 1000 &`, "sleep 1000 &", patience},
		"a helper":                 {1, helper, helperLives, patience},
		"a helper, then a timeout": {2, `if test $n = 0; then ` + helper + ` else sleep 1000; fi`, helperLives, scriptTimeout + short},
	} {
		t.Run(name, func(t *testing.T) {
			spec := s.under(init, "("+surroundings+") >/tmp/program; echo 0 >/tmp/n; echo ready; exec sleep 1000")
			if s.Pids != 0 {
				spec.LimitPids = 64
			}
			spec.Health = shell(fmt.Sprintf("read n </tmp/n; if test $n -lt %d; then echo $((n+1)) >/tmp/n; %s\nexit 1; fi; %s",
				c.checks, c.leave, c.verify))
			spec.Health.Timeout, spec.Health.Retries = c.timeout, uint32(c.checks+5)
			task := s.startReady(t, spec)
			health(t, task, executor.HealthHealthy)
			if exit, _, errs := execute(t, task, script("for i in 1 2 3 4 5 6 7 8; do sleep 1000 & done")); exit.Code != 0 {
				t.Errorf("a command that needs room for processes ended with %+v: %s", exit, errs)
			}
		})
	}
}
