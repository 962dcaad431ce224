package conformance

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"warden"
	"warden/executor"
	"warden/taskspec"
)

// RunHidden checks that a bind mount shows a hidden path only if the zone allows that very path.
// open returns an executor whose node hides the paths.
func RunHidden(t *testing.T, open func(hidden []string) executor.Executor, h Host) {
	dir := publicDir(t)
	at := func(path string) string { return filepath.Join(dir, path) }
	err := errors.Join(os.MkdirAll(at("warden/pins"), 0o755), os.Symlink("token", at("link")))
	for _, name := range []string{"warden/pins/hsm", "token", "hostname"} {
		err = errors.Join(err, os.WriteFile(at(name), []byte(name+"\n"), 0o644))
	}
	must(t, err)
	s := suite{Host: h, e: open([]string{at("warden"), at("warden/pins"), at("link"), at("missing"), at("foreign/token"), at("way/token")})}
	s.needsMounts(t)
	readOnly, allowed := bind(dir, dir, "/ro"), bind(dir, dir, "/allowed")
	readOnly.ReadOnly, allowed.Allowed = true, []string{dir, at("warden"), at("token")}
	const script = `for d in /rw /ro /allowed; do cat $d/hostname $d/token $d/link && ls $d/warden; done; cat /allowed/warden/pins/hsm`
	spec := func() executor.Spec { return mounting(s.spec(script), bind(dir, dir, "/rw"), readOnly, allowed) }
	const want = "hostname\nhostname\nhostname\ntoken\ntoken\npins\nwarden/pins/hsm\n"
	s.want(t, spec(), want)
	if h.OwnFiles {
		ordinary := spec()
		ordinary.Container.Confinement = taskspec.ConfinementOrdinary
		s.want(t, ordinary, want)
		s.hiddenBelowAForeignFolder(t, dir)
	}
	for _, path := range []string{"warden", "warden/pins/hsm", "token", "link"} {
		_, err := s.e.Start(t.Context(), mounting(s.spec("true"), bind(dir, at(path), "/x")))
		if warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), "does not allow") {
			t.Errorf("Start(a mount of %s) = %v, want a refusal", path, err)
		}
	}
	s.propagation(t, dir)
}

// hiddenBelowAForeignFolder hides a file in a folder whose owner has no uid in the task. The root
// user of the task cannot search that folder, but a member of the folder's group can.
func (s suite) hiddenBelowAForeignFolder(t *testing.T, dir string) {
	const owner, group = 1_000_000, 4321
	folder := filepath.Join(dir, "foreign")
	err := errors.Join(os.Mkdir(folder, 0o750), os.WriteFile(folder+"/token", []byte("token\n"), 0o644), os.Chown(folder, owner, group))
	must(t, err)
	spec := mounting(s.spec("cat /x/foreign/token 2>/dev/null; cat /x/hostname"), bind(dir, dir, "/x"))
	spec.Container.Confinement, spec.Container.Groups = taskspec.ConfinementOrdinary, []string{strconv.Itoa(group)}
	s.want(t, spec, "hostname\n")

	// Nothing can cover the source of a mount. A task without a user namespace starts all the same,
	// because its root user can search every folder.
	spec = mounting(s.spec("cat /x/token"), bind(dir, folder, "/x"))
	spec.Container.Confinement, spec.Container.Groups = taskspec.ConfinementOrdinary, []string{strconv.Itoa(group)}
	task, err := s.e.Start(t.Context(), spec)
	if err != nil {
		if warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), "may not search") {
			t.Errorf("Start(a mount of the foreign folder) = %v, want a refusal that names the cause", err)
		}
		return
	}
	wait(t, task)
	out, _ := output(t, task)
	if err := task.Remove(t.Context()); err != nil || out != "" {
		t.Errorf("a task with the foreign folder reads %q, and Remove() = %v, want nothing", out, err)
	}
}
