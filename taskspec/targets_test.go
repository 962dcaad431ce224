package taskspec_test

import (
	"strings"
	"testing"

	"warden"
	"warden/taskspec"
)

func TestSecretTarget(t *testing.T) {
	for target, want := range map[string]string{
		"": "", "key": "key", "/run/secrets/key": "key", "/run/secrets/app//key": "app/key", "./key": "key", "/etc/./app/key": "/etc/app/key",
		"/run/secrets": "/run/secrets", "/run/secrets/../key": "/run/key", "/etc/app/": "/etc/app/", "../key": "../key",
	} {
		if got := taskspec.SecretTarget(target); got != want {
			t.Errorf("SecretTarget(%q) = %q, want %q", target, got, want)
		}
	}
}

// Paths as the targets of secrets, and configs inside volumes, are valid only from
// warden.ProgramsVersion on.
func TestCheckPaths(t *testing.T) {
	check := func(version uint32, config string, targets ...string) error {
		s := taskspec.Spec{
			Program:   taskspec.Program{Image: "web", Mounts: []taskspec.Mount{{Type: taskspec.MountVolume, Target: "/srv/data"}}},
			Configs:   []taskspec.File{{Secret: "conf", Target: config}},
			Placement: &taskspec.Placement{ApplyVersion: version, RestartKnown: true},
		}
		for _, target := range targets {
			s.Files = append(s.Files, taskspec.File{Secret: "s", Target: target})
		}
		return taskspec.Check(s)
	}
	for targets, want := range map[string]string{
		"/etc/app/key app/key app/crt key /srv/data/key /run/key": "",
		"/" + strings.Repeat("x", 2047):                           "",
		"/" + strings.Repeat("x", 2048):                           "nor the path of a file",
		"../key":                                                  "nor the path of a file",
		"/etc/app/":                                               "nor the path of a file",
		"/":                                                       "nor the path of a file",
		"app/ä":                                                   "not a file name",
		"/run":                                                    "/run/secrets must stay a folder",
		"/dev/key":                                                "/dev is not for secrets",
		"/.warden/init":                                           "/.warden is not for secrets",
		"key /run/secrets/key":                                    "two secrets have the target",
		"app/key app":                                             "cannot both be there",
		"/etc/app.conf":                                           `config "conf" and secret "s" cannot both be there`,
		"/etc/app.conf/key":                                       "cannot both be there",
		"/srv/data":                                               "/srv/data is for the secret s",
		"/srv":                                                    "/srv is for the secret s",
	} {
		err := check(warden.ProgramsVersion, "/etc/app.conf", strings.Fields(targets)...)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("Check(secrets at %.60s) = %v, want %q", targets, err, want)
		}
		if check(warden.ProgramsVersion-1, "/etc/app.conf", strings.Fields(targets)...) == nil {
			t.Errorf("Check(secrets at %.60s, by the older rules) = nil, want an error", targets)
		}
	}
	if now, before := check(warden.ProgramsVersion, "/srv/data/app.conf"), check(warden.ProgramsVersion-1, "/srv/data/app.conf"); now != nil || before == nil {
		t.Errorf("Check(a config in a volume) = %v, and %v by the older rules, want an error only by the older rules", now, before)
	}
}
