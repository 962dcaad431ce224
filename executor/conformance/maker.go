package conformance

import (
	"maps"
	"strings"
	"testing"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// making returns the spec as a maker's, with the script as its command.
func making(spec executor.Spec, script string) executor.Spec {
	spec.Makes, spec.Command = true, []string{"/bin/sh", "-ec", script}
	return spec
}

// taken returns the values that an ended task has made for the secrets a and b.
func taken(t *testing.T, task executor.Task) (map[string]string, error) {
	values, err := as[executor.Maker](t, task).TakeNext([]string{"a", "b"})
	texts := map[string]string{}
	for name, value := range values {
		must(t, value.Use(func(b []byte) error { texts[name] = string(b); return nil }))
	}
	return texts, err
}

// testNext checks that each kind of task can write to warden.NextDir, within bounds, and that the
// daemon reads the files once, after the task's end.
func testNext(t *testing.T, s suite) {
	s.needsIdentities(t)
	specs := map[string]executor.Spec{
		"strict": s.spec(""),
		"first":  identify(t, mounting(s.under(taskspec.InitNever, ""), taskspec.Mount{Type: taskspec.MountTmpfs, Target: "/run", ReadOnly: true})),
	}
	if s.OwnFiles {
		spec := s.ordinary(s.Image)
		spec.Container.User, spec.Container.ReadOnly = "1234:56", true
		specs["ordinary"], specs["read-only"] = s.ordinary(s.Image), spec
	}
	for name, spec := range specs {
		t.Run(name, func(t *testing.T) {
			file, canary := secret("seed")
			spec.Secrets = []executor.SecretFile{file}
			task := s.succeeds(t, making(spec, `cd /run/next; test -z "$(ls -A)"
				grep ' /run/next ' /proc/mounts | tail -n 1 | grep -q 'tmpfs rw,nosuid,nodev,noexec.*nr_inodes=1024'
				if head -c 5000000 /dev/zero >big; then exit 1; fi; rm big
				cat /run/secrets/seed >a; echo two >b; chmod 0 b`))
			Search(t, s.Paths(s.e)[0], canary, "after a maker has ended")
			if got, err := taken(t, task); err != nil || !maps.Equal(got, map[string]string{"a": canary, "b": "two\n"}) {
				t.Errorf("TakeNext() = %q, %v, want the two files", got, err)
			}
			if _, err := taken(t, task); warden.CodeOf(err) != warden.CodeNotFound {
				t.Errorf("the second TakeNext() = %v, want %s", err, warden.CodeNotFound)
			}
			if as[executor.Maker](t, s.readopt(t, task)).LostNext() {
				t.Error("LostNext() = true after the values were taken")
			}
		})
	}
}

func testNextRefusals(t *testing.T, s suite) {
	if s.e.SecretMounts() == "bind" {
		s.refuses(t, "a maker on an old kernel", making(s.spec(""), "true"), warden.CodeInvalid)
		return
	}
	s.refuses(t, "a maker with a volume at /run", making(mounting(s.spec(""), volume("", "/run")), "true"), warden.CodeInvalid)
	spec := making(s.spec(""), "true")
	spec.Configs = []executor.SecretFile{config("/run/next/a", "other")}
	s.refuses(t, "a maker with a config in /run/next", spec, warden.CodeInvalid)

	task := s.succeeds(t, making(s.spec(""), `cd /run/next; echo one >a; perl -e 'symlink "a", "b" or die'`))
	if got, err := taken(t, task); warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), `"b" is a symbolic link`) || len(got) > 0 {
		t.Errorf("TakeNext() of a link = %q, %v, want %s", got, err, warden.CodeInvalid)
	}
}

// testNextLost checks that a restarted daemon recognises a maker's task.
func testNextLost(t *testing.T, s suite) {
	s.needsIdentities(t)
	maker, other := s.start(t, making(s.spec(""), Idle)), s.start(t, s.spec(Idle))
	if as[executor.Maker](t, maker).LostNext() || as[executor.Maker](t, s.readopt(t, other)).LostNext() {
		t.Error("LostNext() = true for the daemon that holds the folder, or for a task without one")
	}
	if !as[executor.Maker](t, s.readopt(t, maker)).LostNext() {
		t.Error("LostNext() = false for an adopted maker")
	}
}
