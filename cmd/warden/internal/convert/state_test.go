package convert

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"warden/test/leaktest"
	"warden/test/testcluster"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

var account = Owner{4711, 4712}

func sh(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// manager returns a manager's state directory. The test fails if the file ../outside/file or its
// folder changes.
func manager(t *testing.T, o Owner) string {
	testcluster.Root(t)
	t.Setenv("TMPDIR", "/dev/shm") // The tests sync thousands of times.
	top := t.TempDir()
	dir, outside := top+"/state", top+"/outside"
	var errs []error
	for _, name := range []string{"identity", "raft", "tasks/.volumes", "tasks/planted", "network", "../outside"} {
		errs = append(errs, os.MkdirAll(dir+"/"+name, 0o755))
	}
	for name, text := range map[string]string{"identity/node.key": "key", "raft/log.db": "log", "lock": "", "../outside/file": "host"} {
		errs = append(errs, os.WriteFile(dir+"/"+name, []byte(text), 0o600))
	}
	errs = append(errs, os.Symlink(outside, dir+"/tasks/planted/root"), os.Symlink(outside, dir+"/read-api"),
		filepath.Walk(dir, func(path string, _ os.FileInfo, _ error) error { return os.Lchown(path, o.UID, o.GID) }),
		syscall.Chmod(dir+"/raft", 0o2777), syscall.Chmod(dir+"/raft/log.db", 0o4777),
		os.Chmod(outside+"/file", 0o666), os.Link(outside+"/file", dir+"/network/pid"))
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	before := list(outside)
	t.Cleanup(func() {
		if after := list(outside); after != before {
			t.Errorf("the files outside are %q, want %q", after, before)
		}
	})
	return dir
}

// give converts dir, and calls f before change number n. A panic of f stands for a kill.
func give(dir string, to Owner, n int, f func()) (called bool, err error) {
	s, err := Open(dir)
	if err != nil {
		return false, err
	}
	defer s.Close()
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
		}
	}()
	s.beforeChange = func() {
		if n--; n == 0 {
			called = true
			f()
		}
	}
	if s.BelongsTo(to) {
		return false, nil
	}
	if err = s.Lock(); err == nil {
		err = s.Give(to)
	}
	return called, err
}

// list returns the path, content, owner and mode of each file.
func list(dir string) (text string) {
	_ = filepath.Walk(dir, func(path string, info os.FileInfo, _ error) error {
		content, _ := os.ReadFile(path)
		stat := info.Sys().(*syscall.Stat_t)
		text += fmt.Sprintf("%s=%s %d:%d %o\n", path[len(dir):], content, stat.Uid, stat.Gid, stat.Mode&0o7777)
		return nil
	})
	return text
}

func converted(o Owner) string {
	return strings.ReplaceAll("= @ 700\n/identity= @ 700\n/identity/node.key=key @ 600\n/lock= @ 600\n/raft= @ 700\n/raft/log.db=log @ 600\n",
		"@", fmt.Sprintf("%d:%d", o.UID, o.GID))
}

// After a kill at any point, the next run finishes the conversion or takes it back.
func TestEveryCut(t *testing.T) {
	for _, way := range [][3]Owner{{{}, account, account}, {{}, account, {}}, {account, {}, {}}, {account, {}, account}} {
		for n, cut := 2, true; cut; n++ {
			dir := manager(t, way[0])
			cut, _ = give(dir, way[1], n, func() { panic("killed") })
			_, err := give(dir, way[2], 0, nil)
			if got, want := list(dir), converted(way[2]); err != nil || got != want {
				t.Fatalf("owners %v, cut %d: %v, and the files are\n%swant\n%s", way, n, err, got, want)
			}
		}
	}
}

func TestRefusals(t *testing.T) {
	for script, want := range map[string]string{
		"mkdir tasks/.volumes/db":                  "holds volumes",
		"mkdir -p tasks/.volumes/.replaced/db":     "holds volumes",
		"mkdir guard":                              "is guarded",
		"touch notes":                              "no part of a manager's state",
		"ln -s ../../outside/file raft/x":          "symbolic link",
		"ln -sf ../outside/file lock":              "symbolic link",
		"rm -r tasks; ln -s ../outside tasks":      "symbolic link",
		"mv ../state ../real; ln -s real ../state": "symbolic link",
		"ln ../outside/file identity/x":            "hard link",
		"mkfifo raft/x":                            "neither a file nor a folder",
	} {
		for _, way := range [][2]Owner{{{}, account}, {account, {}}} {
			dir := manager(t, way[0])
			sh(t, dir, script)
			if _, err := give(dir, way[1], 0, nil); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("after %q, Give(%v) = %v, want %q", script, way[1], err, want)
			}
			sh(t, dir, "test -e network/pid")
		}
	}
}

// At any point, a process of the account puts a link into a folder that it still has open. The
// conversion fails or has no link, and the link's target stays as it is.
func TestRacedLinks(t *testing.T) {
	for _, script := range []string{`ln -sf "$0" log.db`, "ln -Lf /proc/self/fd/4 log.db", `ln -s "$0" new`} {
		refusals := 0
		for n, raced := 1, true; raced; n++ {
			dir := manager(t, account)
			var err error
			raced, err = give(dir, Owner{}, n, func() {
				_ = exec.Command("sh", "-c", `cd "$0/raft"; exec setpriv --reuid 4711 --regid 4712 --clear-groups sh -c "$1" "$2" 4<"$2"`,
					dir, script, dir+"/../outside/file").Run()
			})
			if err != nil {
				refusals++
			} else if got := list(dir); got != converted(Owner{}) {
				t.Errorf("after %q at change %d, the files are\n%s", script, n, got)
			}
		}
		if refusals == 0 {
			t.Errorf("%q never disturbed the conversion", script)
		}
	}
}

// A disk for tasks is emptied and stays mounted. A task's forgotten bind mount is not entered.
func TestMounts(t *testing.T) {
	dir := manager(t, Owner{})
	t.Cleanup(func() { _ = syscall.Unmount(dir+"/tasks", syscall.MNT_DETACH) })
	sh(t, dir, "mount -t tmpfs disk tasks; mkdir tasks/lost+found tasks/bind; mount --bind ../outside tasks/bind")
	if _, err := give(dir, account, 0, nil); err == nil || !strings.Contains(err.Error(), "is a mount point") {
		t.Errorf("Give() = %v, want a refusal of the mount", err)
	}
	sh(t, dir, "umount tasks/bind")
	_, err := give(dir, account, 0, nil)
	if got := sh(t, dir, "find tasks -printf '%p %U,'"); err != nil || got != "tasks 4711,tasks/lost+found 4711," {
		t.Errorf("Give() = %v, and leaves %q, want an empty disk of the account", err, got)
	}
}

// A default ACL of the account's would pass to all folders that root's daemon creates.
func TestACL(t *testing.T) {
	dir := manager(t, account)
	const name, forAll = "system.posix_acl_default", "\x00\x07\x00\xff\xff\xff\xff"
	if err := syscall.Setxattr(dir, name, []byte("\x02\x00\x00\x00\x01"+forAll+"\x04"+forAll+"\x20"+forAll), 0); err != nil {
		t.Fatal(os.NewSyscallError("setxattr", err))
	}
	_, err := give(dir, Owner{}, 0, nil)
	if _, found := syscall.Getxattr(dir, name, nil); err != nil || found != syscall.ENODATA {
		t.Errorf("Give() = %v, and Getxattr() = %v, want no ACL", err, found)
	}
}
