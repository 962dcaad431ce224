package taskspec_test

import (
	"testing"

	"warden"
	"warden/taskspec"
)

// By default, a program runs as the first process only if it is a known init and the service has a
// newer edition. InitAlways and InitNever override that.
func TestIsFirst(t *testing.T) {
	for program, isInit := range map[string]bool{
		"/init": true, "/sbin/init": true, "tini": true, "/sbin/tini": true, "/tini-static-amd64": true, "/usr/bin/dumb-init": true,
		"/usr/local/bin/dumb-init_1.2.5_x86_64": true, "/command/s6-svscan": true, "/sbin/my_init": true, "catatonit": true,
		"init": false, "/app/init": false, "/init.sh": false, "tinyproxy": false, "/tini/server": false, "tini-proxy": false, "/bin/sh": false,
	} {
		for _, c := range []struct {
			container taskspec.Container
			want      bool
		}{
			{taskspec.Container{Edition: warden.EditionsVersion}, isInit},
			{taskspec.Container{}, false},
			{taskspec.Container{Edition: warden.EditionsVersion, Init: taskspec.InitAlways}, false},
			{taskspec.Container{Init: taskspec.InitNever}, true},
		} {
			if got := c.container.IsFirst([]string{program, "tini"}); got != c.want {
				t.Errorf("IsFirst(%q) with init %q in edition %d = %t, want %t", program, c.container.Init, c.container.Edition, got, c.want)
			}
		}
	}
}

func TestUnknownInit(t *testing.T) {
	s := taskspec.Spec{Program: taskspec.Program{Image: "nginx"}, Placement: &taskspec.Placement{}}
	for init, want := range map[string]warden.Code{"": "", taskspec.InitAlways: "", taskspec.InitNever: "", "7": warden.CodeInvalid} {
		s.Container.Init = init
		if err := taskspec.CheckAsked(s, nil); warden.CodeOf(err) != want {
			t.Errorf("CheckAsked(init %q) = %v, want code %q", init, err, want)
		}
	}
}
