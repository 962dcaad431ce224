package taskspec_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/taskspec"
)

func TestHealthCheck(t *testing.T) {
	for name, c := range map[string]struct {
		health taskspec.Health
		want   warden.Code
	}{
		"nothing":               {taskspec.Health{}, ""},
		"none":                  {taskspec.Health{Test: []string{"NONE"}}, ""},
		"a command":             {taskspec.Health{Test: []string{"CMD", "true", ""}, Interval: time.Millisecond, Timeout: time.Hour}, ""},
		"a line":                {taskspec.Health{Test: []string{"CMD-SHELL", "exit 0"}}, ""},
		"times alone":           {taskspec.Health{StartPeriod: time.Minute, Retries: 1}, ""},
		"none, and a command":   {taskspec.Health{Test: []string{"NONE", "true"}}, warden.CodeInvalid},
		"no command":            {taskspec.Health{Test: []string{"CMD"}}, warden.CodeInvalid},
		"an empty command":      {taskspec.Health{Test: []string{"CMD", ""}}, warden.CodeInvalid},
		"two lines":             {taskspec.Health{Test: []string{"CMD-SHELL", "a", "b"}}, warden.CodeInvalid},
		"another kind":          {taskspec.Health{Test: []string{"curl", "localhost"}}, warden.CodeInvalid},
		"an empty kind":         {taskspec.Health{Test: []string{""}}, warden.CodeInvalid},
		"a zero byte":           {taskspec.Health{Test: []string{"CMD", "a\x00b"}}, warden.CodeInvalid},
		"a long command":        {taskspec.Health{Test: []string{"CMD-SHELL", strings.Repeat("a", 16<<10)}}, warden.CodeTooLarge},
		"a time below 1 ms":     {taskspec.Health{Interval: time.Microsecond}, warden.CodeInvalid},
		"a negative time":       {taskspec.Health{Timeout: -time.Second}, warden.CodeInvalid},
		"a time beyond a year":  {taskspec.Health{StartPeriod: 9000 * time.Hour}, warden.CodeInvalid},
		"retries without bound": {taskspec.Health{Retries: 1 << 31}, warden.CodeInvalid},
	} {
		spec := taskspec.Spec{Program: taskspec.Program{Image: "web", Health: c.health}}
		if err := taskspec.Check(spec); warden.CodeOf(err) != c.want {
			t.Errorf("%s: Check() = %v, want code %q", name, err, c.want)
		}
	}
	asked := taskspec.Spec{Program: taskspec.Program{Image: "host", Command: []string{"true"}, Health: taskspec.Health{Interval: time.Second}}, Placement: &taskspec.Placement{}}
	if err := taskspec.CheckAsked(asked, nil); warden.CodeOf(err) != warden.CodeInvalid || warden.HintOf(err) == "" {
		t.Errorf("CheckAsked(a program of the node with an interval and no command) = %v, want a refusal with a hint", err)
	}
}

// A service's health settings override the image's field by field. CMD-SHELL runs in the given
// shell or /bin/sh, CMD runs directly, and NONE gives no command.
func TestHealthOver(t *testing.T) {
	image := taskspec.Health{Test: []string{"CMD-SHELL", "exit $X"}, Interval: time.Second, Timeout: time.Second, StartPeriod: time.Second, StartInterval: time.Second, Retries: 7}
	got := taskspec.Health{Interval: time.Minute}.Over(image)
	if got.Interval != time.Minute || got.Timeout != time.Second || got.Retries != 7 {
		t.Errorf("Over() = %+v", got)
	}
	for _, c := range []struct {
		health taskspec.Health
		shell  []string
		want   []string
	}{
		{got, nil, []string{"/bin/sh", "-c", "exit $X"}},
		{got, []string{"/bin/bash", "-ec"}, []string{"/bin/bash", "-ec", "exit $X"}},
		{taskspec.Health{Test: []string{"CMD", "a", "b c"}}.Over(image), nil, []string{"a", "b c"}},
		{taskspec.Health{Test: []string{"NONE"}}.Over(image), nil, nil},
		{taskspec.Health{}.Over(taskspec.Health{}), nil, nil},
	} {
		if got := c.health.Command(c.shell); !slices.Equal(got, c.want) {
			t.Errorf("Command() of %q = %q, want %q", c.health.Test, got, c.want)
		}
	}
}
