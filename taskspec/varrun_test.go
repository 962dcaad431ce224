package taskspec_test

import (
	"fmt"
	"strings"
	"testing"

	"warden"
	"warden/taskspec"
)

// TestMountsBelowVarRun checks that CheckVarRun finds the mounts that nodes would reject.
func TestMountsBelowVarRun(t *testing.T) {
	for _, c := range []struct {
		target, secret     string
		readOnly, identity bool
		want               string
	}{
		{target: "/var/run", secret: "key"},
		{target: "/var/run/secrets", secret: "key"},
		{target: "/var/run/secrets/more", secret: "key", readOnly: true},
		{target: "/var/run", secret: "/etc/key", readOnly: true},
		{target: "/var/run/docker.sock", secret: "key", readOnly: true, identity: true},
		{target: "/var/run", secret: "key", readOnly: true, want: "/var/run is read-only"},
		{target: "/var/run/secrets/app", secret: "/var/run/secrets/app/key", readOnly: true, want: "is read-only"},
		{target: "/var/run/secrets/key", secret: "key", want: "is for the secret"},
		{target: "/var/run", secret: "key", identity: true, want: "needs /run/identity"},
	} {
		s := taskspec.Spec{Files: []taskspec.File{{Secret: "s", Target: c.secret}}}
		s.Image, s.Mounts = "app", []taskspec.Mount{{Type: taskspec.MountVolume, Target: c.target, ReadOnly: c.readOnly}}
		if c.identity {
			s.Identity = &taskspec.Identity{}
		}
		if err := taskspec.CheckVarRun(s); (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("CheckVarRun(%+v) = %v, want %q", c, err, c.want)
		}
		if err := taskspec.CheckAsked(s, nil); err != nil { // An image without the link runs.
			t.Errorf("CheckAsked(%+v) = %v, want nil", c, err)
		}
		s.Image = warden.HostImage // has no such link
		if err := taskspec.CheckVarRun(s); err != nil {
			t.Errorf("CheckVarRun(%+v, on the host) = %v, want nil", c, err)
		}
	}
}
