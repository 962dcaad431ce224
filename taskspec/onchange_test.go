package taskspec_test

import (
	"testing"

	"warden"
	"warden/taskspec"
)

func TestOnChange(t *testing.T) {
	for _, c := range []struct {
		onChange, signal string
		ok               bool
	}{
		{"", "", true}, {"restart", "", true}, {"none", "", true}, {"signal", "SIGHUP", true}, {"signal", "SIGRTMIN+3", true},
		{"restart", "SIGHUP", false}, {"none", "SIGHUP", false}, {"signal", "", false}, {"signal", "SIGNONE", false}, {"signal", "SIGKILL", false}, {"reload", "", false},
	} {
		file := taskspec.File{Secret: "tls", Target: "tls", OnChange: c.onChange, Signal: c.signal}
		s := taskspec.Spec{Program: taskspec.Program{Image: "web"}, Files: []taskspec.File{file}}
		err := taskspec.Check(s)
		if (err == nil) != c.ok || err != nil && (warden.CodeOf(err) != warden.CodeInvalid || warden.HintOf(err) == "") {
			t.Errorf("Check(on-change=%s:%s) = %v, want ok %v, else with a hint", c.onChange, c.signal, err, c.ok)
		}
		s.Placement = &taskspec.Placement{ApplyVersion: 3, RestartKnown: true}
		if err := taskspec.Check(s); err != nil {
			t.Errorf("Check(on-change=%s:%s) = %v under rules that do not know it", c.onChange, c.signal, err)
		}
	}
}
