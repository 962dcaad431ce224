package taskspec_test

import (
	"strings"
	"testing"
	"time"

	"warden"
	"warden/taskspec"
)

// Check accepts values at their limits, and refuses larger or malformed ones with the code of the
// row.
func TestCheck(t *testing.T) {
	long := func(n int) string { return strings.Repeat("x", n) }
	file := func(target string) taskspec.File { return taskspec.File{Secret: "db", Target: target, Mode: 0o400} }
	for _, c := range []struct {
		name   string
		change func(*taskspec.Spec)
		want   warden.Code
	}{
		{"nothing wrong", func(s *taskspec.Spec) {}, ""},
		{"no image", func(s *taskspec.Spec) { s.Image = "" }, warden.CodeInvalid},
		{"longest image", func(s *taskspec.Spec) { s.Image = long(512) }, ""},
		{"long image", func(s *taskspec.Spec) { s.Image = long(513) }, warden.CodeTooLarge},
		{"control character", func(s *taskspec.Spec) { s.Image = "a\x1b" }, warden.CodeInvalid},
		{"most words", func(s *taskspec.Spec) { s.Command = make([]string, warden.CommandArgsMax) }, ""},
		{"too many words", func(s *taskspec.Spec) { s.Command = make([]string, warden.CommandArgsMax+1) }, warden.CodeTooLarge},
		{"longest command", func(s *taskspec.Spec) { s.Command = []string{long(warden.CommandBytesMax)} }, ""},
		{"long command", func(s *taskspec.Spec) { s.Command = []string{long(warden.CommandBytesMax), "x"} }, warden.CodeTooLarge},
		{"zero byte in a word", func(s *taskspec.Spec) { s.Command = []string{"a\x00"} }, warden.CodeInvalid},
		{"too many variables", func(s *taskspec.Spec) { s.Env = make([]string, warden.EnvMax+1) }, warden.CodeTooLarge},
		{"longest variable", func(s *taskspec.Spec) { s.Env = []string{"A=" + long(warden.EnvBytesMax-2)} }, ""},
		{"long variable", func(s *taskspec.Spec) { s.Env = []string{"A=" + long(warden.EnvBytesMax-1)} }, warden.CodeTooLarge},
		{"variable without a value", func(s *taskspec.Spec) { s.Env = []string{"A"} }, warden.CodeInvalid},
		{"variable without a key", func(s *taskspec.Spec) { s.Env = []string{"=A"} }, warden.CodeInvalid},
		{"zero byte in a variable", func(s *taskspec.Spec) { s.Env = []string{"A=\x00"} }, warden.CodeInvalid},
		{"label without a key", func(s *taskspec.Spec) { s.Labels = map[string]string{"": "x"} }, warden.CodeInvalid},
		{"long label", func(s *taskspec.Spec) { s.Labels = map[string]string{"x": long(warden.LabelValueMax + 1)} }, warden.CodeTooLarge},
		{"negative limit", func(s *taskspec.Spec) { s.LimitNanoCPUs = -1 }, warden.CodeInvalid},
		{"highest limit", func(s *taskspec.Spec) { s.LimitMemoryBytes = 1 << 50 }, ""},
		{"high limit", func(s *taskspec.Spec) { s.LimitMemoryBytes = 1<<50 + 1 }, warden.CodeInvalid},
		{"longest stop grace", func(s *taskspec.Spec) { s.StopGrace = warden.StopGraceMax }, ""},
		{"long stop grace", func(s *taskspec.Spec) { s.StopGrace = warden.StopGraceMax + 1 }, warden.CodeInvalid},
		{"any file name", func(s *taskspec.Spec) { s.Files = []taskspec.File{file("a b\n")} }, ""},
		{"path", func(s *taskspec.Spec) { s.Files = []taskspec.File{file("a/b")} }, warden.CodeInvalid},
		{"long file name", func(s *taskspec.Spec) { s.Files = []taskspec.File{file(long(256))} }, warden.CodeInvalid},
		{"file twice", func(s *taskspec.Spec) { s.Files = []taskspec.File{file("a"), file("b"), file("a")} }, warden.CodeInvalid},
		{"too many files", func(s *taskspec.Spec) { s.Files = make([]taskspec.File, warden.SecretRefsMax+1) }, warden.CodeTooLarge},
		{"setuid", func(s *taskspec.Spec) { s.Files = []taskspec.File{{Target: "a", Mode: 0o4755}} }, warden.CodeInvalid},
		{"negative reservation", func(s *taskspec.Spec) { s.Placement.ReserveMemoryBytes = -1 }, warden.CodeInvalid},
		{"unknown restart condition", func(s *taskspec.Spec) { s.Placement.RestartKnown = false }, warden.CodeInvalid},
		{"too many constraints", func(s *taskspec.Spec) { s.Placement.Constraints = make([]string, warden.ConstraintsMax+1) }, warden.CodeTooLarge},
		{"long constraint", func(s *taskspec.Spec) { s.Placement.Constraints = []string{long(warden.ConstraintMax + 1)} }, warden.CodeTooLarge},
		{"restart delay under the first rules", func(s *taskspec.Spec) { s.Placement.RestartDelay = warden.RestartDelayMax }, ""},
		{"long restart delay under the first rules", func(s *taskspec.Spec) { s.Placement.RestartDelay = warden.RestartDelayMax + 1 }, warden.CodeInvalid},
		{"restart delay", func(s *taskspec.Spec) {
			s.Placement.ApplyVersion, s.Placement.RestartDelay = 2, warden.RestartPauseMax
		}, ""},
		{"long restart delay", func(s *taskspec.Spec) {
			s.Placement.ApplyVersion, s.Placement.RestartDelay = 2, warden.RestartPauseMax+1
		}, warden.CodeInvalid},
		{"on a node", func(s *taskspec.Spec) { s.Placement = nil }, ""},
	} {
		s := taskspec.Spec{Program: taskspec.Program{Image: "host", StopGrace: time.Second}, Placement: &taskspec.Placement{ApplyVersion: 1, RestartKnown: true}}
		c.change(&s)
		if err := taskspec.Check(s); warden.CodeOf(err) != c.want {
			t.Errorf("Check(%s) = %v [%s], want [%s]", c.name, err, warden.CodeOf(err), c.want)
		}
	}
}

func TestCheckTarget(t *testing.T) {
	for name, ok := range map[string]bool{
		"a": true, "tls.key": true, ".hidden": true, "A_b-9": true, strings.Repeat("a", 128): true,
		"": false, ".": false, "..": false, "...": true, "a/b": false, "/a": false, "a\x00": false, "a b": false, "a\n": false, "ä": false,
		strings.Repeat("a", 129): false,
	} {
		if err := taskspec.CheckTarget(name); (err == nil) != ok {
			t.Errorf("CheckTarget(%q) = %v", name, err)
		} else if err != nil && (warden.CodeOf(err) != warden.CodeInvalid || warden.HintOf(err) == "") {
			t.Errorf("CheckTarget(%q) = %v, without code or hint", name, err)
		}
	}
}

// Replicas, parallelism and the update delay are accepted from 0 up to their limits, and refused
// beyond.
func TestCheckService(t *testing.T) {
	for _, c := range []struct {
		replicas    uint64
		parallelism uint32
		delay       time.Duration
		want        warden.Code
	}{
		{0, 0, 0, ""},
		{warden.ReplicasMax, warden.ReplicasMax, warden.UpdateDelayMax, ""},
		{warden.ReplicasMax + 1, 0, 0, warden.CodeTooLarge},
		{0, warden.ReplicasMax + 1, 0, warden.CodeTooLarge},
		{0, 0, warden.UpdateDelayMax + 1, warden.CodeInvalid},
		{0, 0, -1, warden.CodeInvalid},
	} {
		plain := taskspec.UpdatePolicy{Parallelism: 1, Action: taskspec.ActionPause, Order: taskspec.OrderStopFirst}
		policy := plain
		policy.Parallelism, policy.Delay = c.parallelism, c.delay
		if err := taskspec.CheckService(taskspec.Service{Mode: taskspec.ModeReplicated, Replicas: c.replicas, Update: policy, Rollback: plain}, warden.ApplyVersion); warden.CodeOf(err) != c.want {
			t.Errorf("CheckService(%d, %d, %s) = %v, want [%s]", c.replicas, c.parallelism, c.delay, err, c.want)
		}
	}
}
