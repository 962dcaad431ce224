package conformance

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
)

// testShares checks that the tasks of a service can read each other's private files on a file
// system that cannot map ids. Like NFS, CIFS and most of FUSE, ramfs is such a file system.
func testShares(t *testing.T, s suite) {
	s.needsMounts(t)
	dir := publicDir(t)
	share := filepath.Join(dir, "share")
	must(t, os.Mkdir(share, 0o755))
	must(t, unix.Mount("test", share, "ramfs", 0, "mode=1777"))
	t.Cleanup(func() { _ = unix.Unmount(share, unix.MNT_DETACH) })
	of := func(service, source, script string) executor.Spec {
		spec := mounting(s.spec(script), bind(dir, source, "/data"))
		spec.ServiceName, spec.Container.Edition = service, warden.FirstEdition
		return spec
	}
	// The names files and twin2551 lead to the same ids.
	first := s.start(t, of("files", share, "umask 077; mkdir /data/dir; echo one >/data/dir/file; echo ready; "+Idle))
	if line, _ := follow(t, first, -1); line() != "ready" {
		t.Fatal("the first task has ended")
	}
	// The second task belongs to an older service, and has the share below its source.
	second := of("files", dir, "echo two >>/data/share/dir/file; cat /data/share/dir/file")
	second.Container.Edition = 0
	s.want(t, second, "one\ntwo\n")
	s.want(t, of("other", share, "cat /data/dir/file 2>/dev/null || echo private"), "private\n")

	// The folders on the way to a config get the owner of the folder that they are made in.
	third := of("files", share, "cat /data/dir/new/conf /data/made/conf; touch /data/dir/new/mine && echo wrote")
	for _, target := range []string{"/data/dir/new/conf", "/data/made/conf"} {
		third.Configs = append(third.Configs, config(target, "config\n"))
	}
	s.want(t, third, "config\nconfig\nwrote\n")
	const firstID = 1948844032 // of the service files
	var made unix.Stat_t
	if err := unix.Stat(filepath.Join(share, "made"), &made); err != nil || made.Uid != 0 && made.Uid != firstID {
		t.Errorf("a folder made in root's folder on a share has the uid %d, %v, want root of the node or of the task", made.Uid, err)
	}

	again := s
	again.e = s.Reopen(t, s.e)
	if _, err := adopt(t, again.e); err != nil {
		t.Fatal(err)
	}
	twin := of("twin2551", share, "true")
	if _, err := again.e.Start(t.Context(), twin); warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), "service files has") {
		t.Errorf("Start(a service whose ids another service has) = %v, want %s", err, warden.CodeInvalid)
	}
	again.leftNothing(t, "Start(a service whose ids another service has)", twin.TaskID)
	must(t, first.Stop(t.Context(), 0))
	last := of("files", share, "cat /data/dir/file")
	last.Mounts[0].ReadOnly = true
	s.want(t, last, "one\ntwo\n")
}
