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
	if err := os.Mkdir(share, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("test", share, "ramfs", 0, "mode=1777"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(share, unix.MNT_DETACH) })
	of := func(service, source, script string) executor.Spec {
		spec := mounting(s.spec(script), bind(dir, source, "/data"))
		spec.ServiceName, spec.Container.Edition = service, warden.EditionsVersion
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

	again := s
	again.e = s.Reopen(t, s.e)
	if _, err := adopt(t, again.e); err != nil {
		t.Fatal(err)
	}
	twin := of("twin2551", share, "true")
	if _, err := again.e.Start(t.Context(), twin); warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), "service files has") {
		t.Errorf("Start(a service whose ids another service has) = %v, want %s", err, warden.CodeInvalid)
	}
	if left := s.Residue(t, again.e, twin.TaskID); len(left) > 0 {
		t.Errorf("Start(a service whose ids another service has) left %q", left)
	}
	if err := first.Stop(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	last := of("files", share, "cat /data/dir/file")
	last.Mounts[0].ReadOnly = true
	s.want(t, last, "one\ntwo\n")
}
