package conformance

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// testSecretsBesideVarRun checks that a task gets its secrets, and new versions of them, although
// the link /var/run leads a mount above or into their folder. The mount's disk gets no value.
func testSecretsBesideVarRun(t *testing.T, s suite) {
	s.needsMounts(t)
	dir := publicDir(t)
	must(t, os.Chmod(dir, 0o777))
	for _, m := range []taskspec.Mount{
		volume(s.newVolume(t), "/var/run"), bind(dir, dir, "/var/run"), {Type: taskspec.MountTmpfs, Target: "/var/run"},
		volume(s.newVolume(t), "/var/run/secrets"), volume(s.newVolume(t), "/var/run/secrets/more"),
	} {
		// The program prints capitals, so that the search does not find the values in the log.
		spec := mounting(s.spec(`show() { cat /run/secrets/key /run/secrets/app/key | tr a-z A-Z; echo; }; trap show HUP
			touch `+m.Target+`/mine && show; `+Idle), m)
		if spec.Container.Edition = warden.FirstEdition; s.OwnFiles && m.Type == taskspec.MountBind {
			spec.Container.Confinement = taskspec.ConfinementOrdinary
		}
		canary := "canary-" + warden.NewID()
		rotate := func(version string) (want string) {
			spec.Secrets = nil
			for _, target := range []string{"key", "app/key"} {
				value := canary + target + version
				spec.Secrets = append(spec.Secrets,
					executor.SecretFile{Target: target, Mode: 0o400, Signal: "SIGHUP", Data: sensitive.New([]byte(value))})
				want += strings.ToUpper(value)
			}
			return want
		}
		want := rotate("1")
		task, line := s.startFollowed(t, spec)
		if got := line(); got != want {
			t.Fatalf("with a %s at %s, the program says %q, want %q", m.Type, m.Target, got, want)
		}
		want = rotate("2")
		if err := task.Refresh(t.Context(), spec.Secrets, nil); err != nil {
			t.Fatalf("Refresh(with a %s at %s) = %v", m.Type, m.Target, err)
		}
		if got := line(); got != want {
			t.Errorf("with a %s at %s, the program says %q after a refresh, want %q", m.Type, m.Target, got, want)
		}
		for _, path := range append(s.Paths(s.e), dir) {
			Search(t, path, canary, "while it runs")
		}
	}
}

// testHostSys checks that a task can have the node's /sys, read-only and without the firmware.
func testHostSys(t *testing.T, s suite) {
	s.needsMounts(t)
	m := bind("/sys", "/sys", "/sys")
	m.ReadOnly = true
	spec := mounting(s.spec(`ls /sys/firmware 2>/dev/null
		grep ' /sys ' /proc/self/mountinfo | tail -n 1 | cut -d ' ' -f 6 | cut -d , -f 1; stat -c %d /sys`), m)
	var st unix.Stat_t
	must(t, unix.Stat("/sys", &st))
	s.want(t, spec, "ro\n"+strconv.FormatUint(st.Dev, 10)+"\n")
}

// propagation checks that a mount with rslave receives the node's later mounts, except on the way
// to a hidden path, and that the node receives none of the task's. The node hides dir/way/token.
func (s suite) propagation(t *testing.T, dir string) {
	at := func(path string) string { return filepath.Join(dir, path) }
	must(t, errors.Join(os.Mkdir(at("later"), 0o755), os.Mkdir(at("way"), 0o755), os.Mkdir(at("inner"), 0o755)))
	must(t, unix.Mount(dir, dir, "", unix.MS_BIND, ""))
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	must(t, errors.Join(unix.Mount("", dir, "", unix.MS_PRIVATE, ""), unix.Mount("", dir, "", unix.MS_SHARED, "")))

	slave := bind(dir, dir, "/slave")
	slave.ReadOnly, slave.Propagation, slave.MayPropagate = true, "rslave", true
	spec := mounting(s.spec(`touch /slave/inner/mine; echo ready; until test -e /private/go; do sleep 0.05; done
		echo $(cat /slave/later/token /slave/way/token /slave/warden/token /private/later/token 2>/dev/null); `+Idle),
		slave, bind(dir, dir, "/private"), taskspec.Mount{Type: taskspec.MountTmpfs, Target: "/slave/inner"})
	_, line := s.startFollowed(t, spec)
	if got := line(); got != "ready" {
		t.Fatalf("the program says %q, want ready", got)
	}
	for _, name := range []string{"later", "way", "warden"} {
		must(t, errors.Join(unix.Mount("test", at(name), "tmpfs", 0, "mode=755"), os.WriteFile(at(name+"/token"), []byte(name+"\n"), 0o644)))
	}
	must(t, os.WriteFile(at("go"), nil, 0o644))
	if got := line(); got != "later" {
		t.Errorf("the task reads %q from the node's later mounts, want only \"later\"", got)
	}
	if _, err := os.Stat(at("inner/mine")); err == nil {
		t.Error("a mount of the task has reached the node")
	}
}
