package unixsocket

import (
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden"
)

func listen(t *testing.T, path string) net.Listener {
	t.Helper()
	l, err := Listen(path, 0o600)
	if err != nil {
		t.Fatalf("Listen(%s) = %v", path, err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// Listen replaces a stale socket, refuses a live one, and sets the mode. PeerUID names the client's
// user, and Close removes the socket.
func TestListen(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	stale, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	if err != nil {
		t.Fatal(err)
	}
	stale.SetUnlinkOnClose(false)
	stale.Close()
	l := listen(t, path)
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("Stat = %v, %v, want mode 0600", info, err)
	}
	if _, err := Listen(path, 0o600); warden.CodeOf(err) != warden.CodeInUse {
		t.Errorf("Listen(a live socket) = %v, want [in-use]", err)
	}
	c, err := l.Accept() // The second Listen has connected.
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if uid, err := PeerUID(c); err != nil || uid != os.Geteuid() {
		t.Errorf("PeerUID = %d, %v, want %d", uid, err, os.Geteuid())
	}
	l.Close()
	if _, err := os.Lstat(path); err == nil {
		t.Error("the socket is left after Close")
	}
}

// An engine that starts later removes the file and opens its own socket.
func TestCloseLeavesASuccessor(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	first := listen(t, path)
	os.Remove(path)
	listen(t, path)
	first.Close()
	if _, err := os.Lstat(path); err != nil {
		t.Errorf("Close has removed the socket of another listener: %v", err)
	}
}

func TestListenLeavesOtherFiles(t *testing.T) {
	dir := t.TempDir()
	os.WriteFile(filepath.Join(dir, "file"), nil, 0o600)
	os.Symlink("nowhere", filepath.Join(dir, "link"))
	for name, want := range map[string]warden.Code{"file": warden.CodeExists, "link": warden.CodeExists, ".": warden.CodeExists, strings.Repeat("n", 110): warden.CodeInvalid} {
		if _, err := Listen(filepath.Join(dir, name), 0o600); warden.CodeOf(err) != want {
			t.Errorf("Listen(%s) = %v, want [%s]", name, err, want)
		}
	}
	if left, _ := os.ReadDir(dir); len(left) != 2 {
		t.Errorf("the folder has %v, want the file and the link", left)
	}
}
