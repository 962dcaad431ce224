package durable_test

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"warden/internal/durable"
)

func TestANewDiskBecomesPrivate(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o022))
	for _, c := range []struct {
		at, holds string
		accepted  bool
	}{{"", "lost+found", true}, {"/tasks/.volumes", "lost+found", true}, {"", "home", false}} {
		dir := t.TempDir() + "/state"
		if err := errors.Join(os.MkdirAll(dir+c.at, 0o755), syscall.Mount("tmpfs", dir+c.at, "tmpfs", 0, "mode=755")); err != nil {
			t.Skip(err)
		}
		defer syscall.Unmount(dir+c.at, syscall.MNT_DETACH)
		if err := errors.Join(os.Mkdir(dir+c.at+"/"+c.holds, 0o755), durable.MkdirPrivate(dir)); (err == nil) != c.accepted {
			t.Errorf("MkdirPrivate(%+v) = %v", c, err)
		}
	}
}
