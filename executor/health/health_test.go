package health

import (
	"strings"
	"testing"
	"time"

	"warden/executor"
	"warden/taskspec"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// TestChecks simulates the health checks of a task, without a clock. A check passes from the time
// the task reaches the age well until it reaches the age ill. All other checks fail.
func TestChecks(t *testing.T) {
	const never = 1000 * time.Hour
	for _, c := range []struct {
		name       string
		plan       taskspec.Health
		well, ill  time.Duration
		wantStates string
		from, to   time.Duration // bounds on the task's age when it reaches its last state
		most       int           // maximum number of checks until that state
	}{
		{"up at once", taskspec.Health{}, 0, never, "healthy", 250 * time.Millisecond, 250 * time.Millisecond, 1},
		{"up after 3 s, with an interval of 30 s", taskspec.Health{}, 3 * time.Second, never, "healthy", 3 * time.Second, 6 * time.Second, 6},
		{"never up: as in Docker, after three intervals", taskspec.Health{}, never, never, "unhealthy", 90 * time.Second, 91 * time.Second, 15},
		{"never up, with a start period", taskspec.Health{Interval: 10 * time.Second, StartPeriod: time.Minute, Retries: 1}, never, never, "unhealthy", time.Minute, time.Minute, 17},
		{"its start interval", taskspec.Health{StartInterval: 7 * time.Second, StartPeriod: time.Minute}, 8 * time.Second, never, "healthy", 14 * time.Second, 14 * time.Second, 2},
		{"an interval below the eager one", taskspec.Health{Interval: 10 * time.Millisecond, Retries: 2}, never, never, "unhealthy", 20 * time.Millisecond, 20 * time.Millisecond, 2},
		{"ill later", taskspec.Health{Interval: 10 * time.Second, StartPeriod: time.Hour}, 0, time.Minute, "healthy unhealthy", 80 * time.Second, 91 * time.Second, 10},
	} {
		checked, age, states, n := checks{plan: complete(c.plan), known: executor.Health{State: executor.HealthStarting}}, time.Duration(0), []string{}, 0
		for range 100 {
			age += checked.pause(age)
			failure := ""
			if age < c.well || age >= c.ill {
				failure = "no"
			}
			was := checked.known.State
			n++
			if checked.take(failure, age); checked.known.State != was {
				states = append(states, map[executor.HealthState]string{executor.HealthHealthy: "healthy", executor.HealthUnhealthy: "unhealthy"}[checked.known.State])
				if strings.Join(states, " ") == c.wantStates {
					break
				}
			}
		}
		if got := strings.Join(states, " "); got != c.wantStates || age < c.from || age > c.to || n > c.most {
			t.Errorf("%s: %q after %s and %d checks, want %q after %s to %s and at most %d", c.name, got, age, n, c.wantStates, c.from, c.to, c.most)
		}
	}
}

func TestReadable(t *testing.T) {
	for text, want := range map[string]string{
		"  one\r\n\ttwo \n": "one two",
		"\x1b[31;1mred\x1b[0m \x1b]0;title\x07\x1b(Bplain": "red plain",
		"\x1b]0;a title that never ends":                   "",
		"a\u202eb\u009b31mc\x00d\xff":                      "a b 31mc d",
		strings.Repeat("a", 2000) + " end":                 "…" + strings.Repeat("a", textMax-4) + " end",
	} {
		if got := readable([]byte(text)); got != want {
			t.Errorf("readable(%.40q) = %.40q, want %.40q", text, got, want)
		}
	}
}
