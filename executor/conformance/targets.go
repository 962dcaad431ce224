package conformance

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// testSecretPaths checks that a secret can be at any path, and that a secret or a config can be
// inside a volume. The files are read-only, get new versions in place, and reach no disk. An
// image links /var/run to /run, so one target leads into the directory of secrets.
func testSecretPaths(t *testing.T, s suite) {
	targets := []string{"/etc/app/key", "/key", "app/tls/key", "/run/secrets/plain", "/var/run/secrets/linked/key", "/tmp/my key"}
	paths := `/etc/app/key /key /run/secrets/app/tls/key /run/secrets/plain /var/run/secrets/linked/key '/tmp/my key'`
	spec, name := s.spec(""), s.newVolume(t)
	spec.Container.Edition = warden.FirstEdition
	hasMounts := s.e.SecretMounts() != "bind"
	if hasMounts {
		targets, paths = append(targets, "/data/tls/key", "/data/memory/key"), paths+" /data/tls/key /data/memory/key /data/app.conf"
		spec.Mounts = []taskspec.Mount{volume(name, "/data"), {Type: taskspec.MountTmpfs, Target: "/data/memory"}}
		spec.Configs = []executor.SecretFile{{Target: "/data/app.conf", Mode: 0o400}}
	}
	for _, target := range targets {
		spec.Secrets = append(spec.Secrets, executor.SecretFile{Target: target, Mode: 0o400, Signal: "SIGHUP"})
	}
	// rotate gives every file a new value, and returns the line that the program then prints.
	canary := "canary-" + warden.NewID()
	rotate := func(version string) (want string) {
		for i, f := range spec.Secrets {
			value := canary + f.Target + version
			spec.Secrets[i].Data, want = sensitive.New([]byte(value)), want+strings.ToUpper(value)
		}
		for i := range spec.Configs {
			spec.Configs[i].Data, want = sensitive.New([]byte("config"+version)), want+"CONFIG"+version
		}
		return want
	}
	// The program prints capitals, so that the search does not find the values in the log.
	spec.Command[2] = `set -- ` + paths + `; show() { cat "$@" | tr a-z A-Z; echo; }; trap 'show "$@"' HUP; show "$@"
		for f; do test -O "$f" && ! { echo x >"$f" || rm -f "$f"; } 2>/dev/null || echo "can change $f"; done
		stat -c %a "$@" | grep -vx 400; stat -f -c %T "$@" | grep -vx tmpfs; test ! -d /data || touch /data/tls/mine || echo "cannot write beside a secret"; echo ready; ` + Idle
	want := rotate("1")
	task, line := s.startFollowed(t, spec)
	expect := func(lines ...string) {
		t.Helper()
		for _, want := range lines {
			if got := line(); got != want {
				_, errs := output(t, task)
				t.Fatalf("the program says %q, want %q; errors: %q", got, want, errs)
			}
		}
	}
	expect(want, "ready")
	want = rotate("2")
	if err := task.Refresh(t.Context(), spec.Secrets, spec.Configs); err != nil {
		t.Fatalf("Refresh() = %v", err)
	}
	expect(want)
	for _, path := range s.Paths(s.e) {
		Search(t, path, canary, "while it runs")
	}
	if !hasMounts {
		return
	}
	// Another task with the same volume finds only the empty mount points. A link that this task
	// makes does not lead a new version to another file.
	for _, step := range []struct{ script, says, leadsTo string }{
		{`stat -c %s /data/tls/key /data/app.conf; perl -e 'rename("/data/tls", "/data/old") or die'`, "0\n0\n", "/etc/app"},
		{"rm /data/tls", "", "/run/secrets/app/tls"},
	} {
		s.want(t, mounting(s.spec(step.script+`; perl -e 'symlink("`+step.leadsTo+`", "/data/tls") or die'`), volume(name, "/data")), step.says)
		if err := task.Refresh(t.Context(), spec.Secrets, spec.Configs); warden.CodeOf(err) != warden.CodeConflict {
			t.Errorf("Refresh(a secret whose path leads to the secret in %s) = %v, want %s", step.leadsTo, err, warden.CodeConflict)
		}
	}
}

// testFolderOwners checks that a folder that is made for a config belongs to the owner of its
// parent. The user nobody, as whom many images run, is no exception.
func testFolderOwners(t *testing.T, s suite) {
	s.needsMounts(t)
	const nobody = 65534
	dir := publicDir(t)
	must(t, os.Chown(dir, nobody, nobody))
	spec := mounting(s.spec("cat /data/new/conf"), bind(dir, dir, "/data"))
	if s.OwnFiles {
		spec.Container.Confinement = taskspec.ConfinementOrdinary
	}
	spec.Configs = []executor.SecretFile{config("/data/new/conf", "config\n")}
	s.want(t, spec, "config\n")
	var made unix.Stat_t
	if err := unix.Stat(filepath.Join(dir, "new"), &made); err != nil || made.Uid != nobody {
		t.Errorf("a folder made in a folder of nobody has the uid %d, %v, want %d", made.Uid, err, nobody)
	}
}

// testSecretPathsRefused checks that a file that cannot be at its target is refused with the
// reason, and that a symlink in a mount leads neither a secret nor a write out of that mount.
func testSecretPathsRefused(t *testing.T, s suite) {
	refused := func(want string, all []taskspec.Mount, targets ...string) {
		t.Helper()
		spec := mounting(s.spec("true"), all...)
		for _, target := range targets {
			file, _ := secret(target)
			spec.Secrets = append(spec.Secrets, file)
		}
		if _, err := s.e.Start(t.Context(), spec); warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), want) {
			t.Errorf("Start(secrets at %q) = %v, want code %s and %q", targets, err, warden.CodeInvalid, want)
		}
		if left := s.Residue(t, s.e, spec.TaskID); len(left) > 0 {
			t.Errorf("Start(secrets at %q) left %q", targets, left)
		}
	}
	refused("/proc is not for secrets", nil, "/proc/key")
	refused("cannot both be there", nil, "app", "app/key")
	refused("directory", nil, "/usr/bin")
	if s.OwnFiles {
		refused(`two secrets have the target "key"`, nil, "key", "/var/run/secrets/key")
		refused("/proc", nil, "/etc/mtab") // a link to /proc/mounts
	}
	if s.e.SecretMounts() == "bind" {
		return
	}
	dir := publicDir(t)
	for link, text := range map[string]string{"out": "/tmp", "same": "key", "secrets": warden.SecretsDir} {
		must(t, os.Symlink(text, filepath.Join(dir, link)))
	}
	all := []taskspec.Mount{bind(dir, dir, "/data")}
	refused("/data/out leads out of the mount at /data", all, "/data/out/key")
	refused("/data/secrets leads out of the mount at /data", all, "key", "/data/secrets/other")
	refused("collides with the secret /data/key", all, "/data/key", "/data/same")
	all[0].ReadOnly = true
	refused("/data is read-only", all, "/data/new")
}

// publicDir returns a temporary folder that every user can enter.
func publicDir(t *testing.T) string {
	dir := t.TempDir()
	for d := dir; len(d) > len(os.TempDir()); d = filepath.Dir(d) {
		must(t, os.Chmod(d, 0o755))
	}
	return dir
}
