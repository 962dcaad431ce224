package taskspec_test

import (
	"strings"
	"testing"

	"warden"
	"warden/taskspec"
)

// Check refuses a mount whose target is malformed, reserved or taken, or whose source or options do
// not suit its type.
func TestMounts(t *testing.T) {
	volume := func(target string) taskspec.Mount {
		return taskspec.Mount{Type: taskspec.MountVolume, Source: "data", Target: target}
	}
	bind := func(source, target string) taskspec.Mount {
		return taskspec.Mount{Type: taskspec.MountBind, Source: source, Target: target}
	}
	tmpfs := func(target string) taskspec.Mount {
		return taskspec.Mount{Type: taskspec.MountTmpfs, Target: target}
	}
	with := func(m taskspec.Mount, change func(*taskspec.Mount)) taskspec.Mount { change(&m); return m }
	config := taskspec.File{Secret: "app", Target: "/etc/app/app.conf", Mode: 0o444}
	for _, c := range []struct {
		mounts []taskspec.Mount
		want   string // in the error; "": fine
	}{
		{[]taskspec.Mount{volume("/data"), volume("/data/sub"), bind("/", "/host"), tmpfs("/dev/shm"), tmpfs("/run"), tmpfs("/tmp"), tmpfs("/etc")}, ""},
		{[]taskspec.Mount{volume("/data"), tmpfs("/data")}, "two mounts have the target /data"},
		{[]taskspec.Mount{volume("/")}, `target "/"`}, {[]taskspec.Mount{volume("")}, `target ""`}, {[]taskspec.Mount{volume("data")}, `target "data"`},
		{[]taskspec.Mount{volume("/a/../b")}, "not the absolute path"}, {[]taskspec.Mount{volume("/data/")}, "not the absolute path"}, {[]taskspec.Mount{volume("/" + strings.Repeat("x", 5000))}, "not the absolute path"},
		{[]taskspec.Mount{volume("/run/secrets")}, "/run/secrets is for secrets"}, {[]taskspec.Mount{volume("/run/secrets/x")}, "is for secrets"}, {[]taskspec.Mount{volume("/run")}, "is for secrets"},
		{[]taskspec.Mount{tmpfs("/run/secrets")}, "is for secrets"}, {[]taskspec.Mount{bind("/srv", "/.warden")}, "is for Warden itself"},
		{[]taskspec.Mount{volume("/etc/app")}, ""}, {[]taskspec.Mount{bind("/x", "/etc/app/app.conf")}, "is for the config app"},
		{[]taskspec.Mount{tmpfs("/proc")}, "the kernel's"}, {[]taskspec.Mount{tmpfs("/sys")}, "the kernel's"}, {[]taskspec.Mount{tmpfs("/dev")}, "the kernel's"}, {[]taskspec.Mount{tmpfs("/proc/1")}, "the kernel's"},
		{[]taskspec.Mount{with(volume("/a"), func(m *taskspec.Mount) { m.Source = "/srv" })}, `"/srv" is not the name of a volume`},
		{[]taskspec.Mount{with(volume("/a"), func(m *taskspec.Mount) { m.Source = "../x" })}, "is not the name"}, {[]taskspec.Mount{with(volume("/a"), func(m *taskspec.Mount) { m.Source = "data-{{.Task.Slot}}" })}, ""},
		{[]taskspec.Mount{with(volume("/a"), func(m *taskspec.Mount) { m.Subpath = "../x" })}, "subpath"}, {[]taskspec.Mount{with(volume("/a"), func(m *taskspec.Mount) { m.Source, m.Subpath = "", "x" })}, "subpath"},
		{[]taskspec.Mount{with(volume("/a"), func(m *taskspec.Mount) { m.TmpfsBytes = 1 })}, "options of another type"}, {[]taskspec.Mount{with(tmpfs("/a"), func(m *taskspec.Mount) { m.Source = "x" })}, "has type=tmpfs and a source"},
		{[]taskspec.Mount{bind("srv", "/a")}, "not an absolute path"}, {[]taskspec.Mount{with(bind("/a", "/a"), func(m *taskspec.Mount) { m.Propagation = "shared" })}, "propagation"},
		{[]taskspec.Mount{with(bind("/a", "/a"), func(m *taskspec.Mount) { m.WritableBelow = true })}, "not read-only"}, {[]taskspec.Mount{with(tmpfs("/a"), func(m *taskspec.Mount) { m.TmpfsMode = 1 << 12 })}, "mode"},
		{[]taskspec.Mount{{Type: "npipe", Target: "/a"}}, `type "npipe"`}, {make([]taskspec.Mount, 257), "the limit is 256"},
	} {
		s := taskspec.Spec{Program: taskspec.Program{Image: "web", Mounts: c.mounts}, Configs: []taskspec.File{config}}
		if err := taskspec.Check(s); c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("Check(%.200v) = %v, want %q", c.mounts, err, c.want)
		}
	}
}

// A zone allows paths with all below them; what gives a task the rights of its node has to be
// named.
func TestBindMountPolicy(t *testing.T) {
	for _, c := range []struct{ source, allowed, want string }{
		{"/srv/a;b c", "", "--bind-mount-add '/srv/a;b c' pci"},
		{"/srv/a", "", "--bind-mount-add /srv/a pci"}, {"/srv/a", "/srv", ""}, {"/srv", "/srv", ""}, {"/srvx", "/srv", "--bind-mount-add /srvx pci"}, {"/srv/a", "/", ""}, {"/srv", "/srv/a", "--bind-mount-add /srv pci"},
		{"/run/docker.sock", "/run", "--bind-mount-add /run/docker.sock pci"}, {"/run/docker.sock", "/run /run/docker.sock", ""}, {"/run/docker.sock", "/run/docker.sock", ""}, {"/run/docker.sock", "", "add /run/docker.sock pci"},
		{"/var/lib", "/var", "--bind-mount-add /var/lib/warden pci"}, {"/var/lib/warden/raft", "/var/lib", "--bind-mount-add /var/lib/warden/raft pci"}, {"/var/lib/warden/x", "/var/lib/warden", ""},
		{"/", "/", "--bind-mount-add /var/lib/warden --bind-mount-add /run/warden/warden.sock --bind-mount-add /run/docker.sock --bind-mount-add /var/run/docker.sock pci"},
	} {
		p := taskspec.Policy{BindMounts: strings.Fields(c.allowed)}
		asks := taskspec.Program{Image: "web", Mounts: []taskspec.Mount{{Type: taskspec.MountBind, Source: c.source, Target: "/x"}}}
		err := p.Check("pci", asks, nil)
		if c.want == "" && err != nil || c.want != "" && (warden.CodeOf(err) != warden.CodeWrongZone || !strings.Contains(warden.HintOf(err), c.want)) {
			t.Errorf("mounting %s where %q is allowed: %v, hint %q, want %q in it", c.source, c.allowed, err, warden.HintOf(err), c.want)
		}
		if err := p.Check("pci", asks, &asks); err != nil {
			t.Errorf("a service that has %s already is refused: %v", c.source, err)
		}
	}
	if err := (taskspec.Policy{BindMounts: []string{"/srv/"}}).Valid(); err == nil {
		t.Error("a path with a / at its end is allowed")
	}
}
