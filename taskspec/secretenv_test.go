package taskspec_test

import (
	"strings"
	"testing"

	"warden"
	"warden/taskspec"
)

// A secret's variable needs a valid name that nothing else sets, and is refused for a config and
// with on-change=none. No error shows a value, and older rules check none of this.
func TestSecretEnv(t *testing.T) {
	for want, change := range map[string]func(*taskspec.Spec){
		"":                     func(s *taskspec.Spec) { s.Files[1].Env = strings.Repeat("A", 255) },
		"not the name":         func(s *taskspec.Spec) { s.Files[1].Env = "A=hush" },
		"is not the name":      func(s *taskspec.Spec) { s.Files[1].Env = strings.Repeat("A", 256) },
		"two secrets set":      func(s *taskspec.Spec) { s.Files[1].Env = "DB" },
		"both --env and":       func(s *taskspec.Spec) { s.Env = []string{"DB=hush"} },
		"on-change=none":       func(s *taskspec.Spec) { s.Files[0].OnChange = taskspec.OnChangeNone },
		"only a secret can ha": func(s *taskspec.Spec) { s.Configs = []taskspec.File{{Target: "/c", Env: "C"}} },
	} {
		s := taskspec.Spec{Program: taskspec.Program{Image: "app", Env: []string{"DB_USER=app"}},
			Files:     []taskspec.File{{Target: "a", Env: "DB"}, {Target: "b"}},
			Placement: &taskspec.Placement{ApplyVersion: warden.SecretEnvVersion, RestartKnown: true}}
		change(&s)
		err := taskspec.Check(s)
		if (err == nil) != (want == "") || err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush")) {
			t.Errorf("Check() = %v, want %q", err, want)
		}
		s.Placement.ApplyVersion--
		if err := taskspec.Check(s); err != nil {
			t.Errorf("Check() under older rules = %v, want nil in place of %q", err, want)
		}
	}
}
