package mounts_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/executor/mounts"
	"warden/taskspec"
)

// TestLinksOfOthers checks that a user who can write below an allowed path cannot use symbolic
// links to make a task mount another directory. This holds whichever name the operator used to
// allow the path.
func TestLinksOfOthers(t *testing.T) {
	needsRoot(t)
	dir := t.TempDir()
	at := func(path string) string { return filepath.Join(dir, path) }
	for _, d := range []string{"srv/app/data", "srv/app/real", "srv/other/data", "secret/data", "home/bob", "disk/www"} {
		if err := os.MkdirAll(at(d), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for path, target := range map[string]string{
		"srv/app/out": "../../secret", "srv/app/current": at("srv/app/real"), "srv/app/sibling": "../other",
		"data": "srv/app/out/data", "fine": "srv/app/data", "www": "disk/www", "home/bob/site": "../../secret",
	} {
		if err := os.Symlink(target, at(path)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Lchown(at("home/bob/site"), 1000, 1000); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ source, allowed, want string }{
		{"srv/app/data", "srv/app", ""},
		{"srv/app/current", "srv/app", ""}, // a link that stays inside the allowed path
		{"www", "www", ""},                 // the operator's own link
		{"fine", "srv/app fine", ""},
		{"srv/app/out", "srv/app", "does not allow"},
		{"srv/app/out/data", "srv/app", "does not allow"}, // a link in the middle of the path
		// allowed itself, but may have been a directory when it was allowed
		{"srv/app/out", "srv/app srv/app/out", "does not allow"},
		// leads through a link that a task could have created
		{"data", "srv/app data", "does not allow"},
		{"srv/app/sibling/data", "srv/app srv/other", "outside " + at("srv/app")},
		{"srv/other/data", "srv/app srv/other", ""},
		{"home/bob/site", "home/bob/site", "does not allow"}, // the link's owner can change it
	} {
		m := taskspec.Mount{Type: taskspec.MountBind, Source: at(c.source), Target: "/x"}
		for path := range strings.FieldsSeq(c.allowed) {
			m.Allowed = append(m.Allowed, at(path))
		}
		sources, err := mounts.Node{}.Open(t.Context(), []taskspec.Mount{m}, "")
		if c.want == "" && err != nil || c.want != "" && (warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("Open(%s) with %s allowed = %v, want %q", c.source, c.allowed, err, c.want)
		}
		sources.Close()
	}
}

// TestLinkChangesMeanwhile changes a symbolic link while tasks start. Each task must either mount
// an allowed directory or fail.
func TestLinkChangesMeanwhile(t *testing.T) {
	needsRoot(t)
	dir := t.TempDir()
	inside, path := filepath.Join(dir, "app", "inside"), filepath.Join(dir, "app", "path")
	if err := errors.Join(os.MkdirAll(inside, 0o755), os.Mkdir(filepath.Join(dir, "secret"), 0o755), os.WriteFile(filepath.Join(dir, "secret", "file"), nil, 0o600), os.Symlink("inside", path)); err != nil {
		t.Fatal(err)
	}
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			default:
			}
			temp := path + ".new"
			_ = errors.Join(os.Symlink([]string{"inside", "../secret"}[i%2], temp), os.Rename(temp, path))
		}
	}()
	defer func() { close(stop); <-stopped }()
	got := map[bool]int{}
	// The goroutine may stall for all 2000 rounds, so the loop also waits for both results.
	for i, deadline := 0, time.Now().Add(time.Minute); i < 2000 || len(got) < 2 && time.Now().Before(deadline); i++ {
		sources, err := mounts.Node{}.Open(t.Context(), []taskspec.Mount{{Type: taskspec.MountBind, Source: path, Target: "/x", Allowed: []string{filepath.Join(dir, "app")}}}, "")
		got[err == nil]++
		if err != nil {
			continue
		}
		tree, err := sources[0].Tree(mounts.IDs{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := os.Lstat(fmt.Sprintf("/proc/self/fd/%d/file", tree.Fd())); err == nil {
			t.Fatal("a task has what its zone does not allow")
		}
		tree.Close()
		sources.Close()
	}
	if got[true] == 0 || got[false] == 0 {
		t.Errorf("Open() succeeded %d times and failed %d times, want both", got[true], got[false])
	}
}

// TestNoSlave checks that slave propagation is refused. It would give the task the mounts that the
// node makes later, and those mounts would lack the options of the task's own mount.
func TestNoSlave(t *testing.T) {
	needsRoot(t)
	dir := t.TempDir()
	m := taskspec.Mount{Type: taskspec.MountBind, Source: dir, Target: "/x", Allowed: []string{dir}}
	for _, m.Propagation = range []string{"rslave", "slave"} {
		if _, err := (mounts.Node{}).Open(t.Context(), []taskspec.Mount{m}, ""); warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), "set-uid") {
			t.Errorf("Open(%s) = %v, want %s and the reason", m.Propagation, err, warden.CodeInvalid)
		}
	}
}
