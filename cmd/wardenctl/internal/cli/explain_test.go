package cli

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"

	"github.com/spf13/cobra"

	"warden"
)

// The first advice fits the machine: a laptop logs in, and a node starts its daemon. The test
// dials nothing.
func TestHintWithoutADaemon(t *testing.T) {
	defer func(system, dir string) { goos, stateDir = system, dir }(goos, stateDir)
	defer func(was fs.FS) { root = was }(root)
	files := fstest.MapFS{"usr/lib/systemd/system/warden.service": {}}
	root = files
	node, laptop := t.TempDir(), filepath.Join(t.TempDir(), "none")
	t.Setenv("WARDEN_HOST", "")
	t.Setenv("WARDEN_CONFIG", t.TempDir())
	const login, daemon, elsewhere = "run the `wardenctl login` line", "start a daemon", "the daemon runs only on Linux"
	check := func(system, dir string, c *Run, cause error, want string) {
		t.Helper()
		goos, stateDir = system, dir
		e, err := c.endpoint()
		if err != nil {
			t.Fatal(err)
		}
		err = e.Unreachable(cause)
		if hint := warden.HintOf(err); !strings.HasPrefix(hint, want) || system != "linux" && strings.Contains(hint, "warden run") {
			t.Errorf("on %s with %s and %+v: %v, hint %q, want %q", system, dir, c, err, hint, want)
		}
	}
	check("linux", laptop, &Run{}, fs.ErrNotExist, login)
	check("darwin", laptop, &Run{}, fs.ErrNotExist, login)
	check("windows", laptop, &Run{}, syscall.ENETDOWN, login)
	check("linux", node, &Run{}, fs.ErrNotExist, daemon)
	check("linux", laptop, &Run{}, fs.ErrPermission, "run the command as root")
	check("linux", laptop, &Run{Context: "default"}, fs.ErrNotExist, daemon)
	check("linux", laptop, &Run{Host: "unix:///a"}, fs.ErrNotExist, daemon)
	check("linux", laptop, &Run{forHost: true}, fs.ErrNotExist, daemon)
	check("darwin", laptop, &Run{forHost: true}, fs.ErrNotExist, elsewhere)
	check("darwin", laptop, &Run{Host: "unix:///a"}, fs.ErrNotExist, elsewhere)

	files["run/systemd/system"] = &fstest.MapFile{Mode: fs.ModeDir}
	const unit = "start the daemon with `systemctl start warden`; `journalctl -u warden -u warden-manager`"
	check("linux", node, &Run{}, fs.ErrNotExist, unit)
	check("linux", node, &Run{}, syscall.ECONNREFUSED, unit)
	check("linux", node, &Run{Host: "unix:///a"}, fs.ErrNotExist, daemon)
	delete(files, "usr/lib/systemd/system/warden.service")
	check("linux", node, &Run{}, fs.ErrNotExist, daemon)

	contexts := filepath.Join(os.Getenv("WARDEN_CONFIG"), "contexts")
	if err := os.Mkdir(contexts, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(contexts, "prod.json"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	check("linux", laptop, &Run{}, fs.ErrNotExist, "choose a context with `wardenctl context use NAME` (you have prod)")
}

// Some commands, such as `swarm join`, act on one host, so logging in to a cluster does not help.
// On a machine without a daemon, their hint says to start one. The test opens no connection.
func TestHintOfACommandForOneHost(t *testing.T) {
	defer func(was fs.FS) { root = was }(root)
	root = fstest.MapFS{}
	defer func(system, dir string) { goos, stateDir = system, dir }(goos, stateDir)
	goos, stateDir = "linux", filepath.Join(t.TempDir(), "none")
	t.Setenv("WARDEN_HOST", "")
	t.Setenv("WARDEN_CONTEXT", "")
	t.Setenv("WARDEN_CONFIG", t.TempDir())
	c, root, swarm, join := &Run{}, &cobra.Command{}, &cobra.Command{Use: "swarm"}, &cobra.Command{Use: "join"}
	root.AddCommand(swarm)
	swarm.AddCommand(join)
	c.KeepToHosts(root)
	if err := join.PreRunE(join, nil); err != nil {
		t.Fatal(err)
	}
	e, err := c.endpoint()
	if err != nil {
		t.Fatal(err)
	}
	if hint := warden.HintOf(e.Unreachable(fs.ErrNotExist)); !strings.HasPrefix(hint, "start a daemon") {
		t.Errorf("the hint of swarm join = %q, want the advice to start a daemon", hint)
	}
}
