package convert

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"warden"
	"warden/internal/durable"
)

const (
	rootUnit    = "warden.service"
	managerUnit = "warden-manager.service"
	tasksUnit   = "warden-tasks.service"
	// mark decides which of the two units can start. The package's scripts read it too.
	mark = "/etc/warden/without-root"
	// alias leads to managerUnit, so that `systemctl restart warden` is right on every host.
	alias = "/etc/systemd/system/" + rootUnit
)

// Units switches between the two systemd units of the daemon.
type Units struct {
	toRoot bool
	file   string // the file of managerUnit
}

// FindUnits checks that the units can be switched.
func FindUnits(toRoot bool) (*Units, error) {
	const install = "install Warden's package, or run `make install`"
	if _, err := run("systemctl", "daemon-reload"); err != nil {
		return nil, err
	}
	file, err := run("systemctl", "show", "--value", "--property=FragmentPath", managerUnit)
	if err != nil {
		return nil, err
	}
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, "", "%s is masked or not installed", managerUnit), install)
	}
	for _, unit := range []string{rootUnit, tasksUnit} {
		if state, _ := run("systemctl", "show", "--value", "--property=LoadState", unit); state == "not-found" {
			return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, "", "%s is not installed", unit), install)
		}
	}
	if _, err := os.Lstat(alias); err == nil && !hasAlias() && !toRoot {
		return nil, warden.Hint(warden.Errorf(warden.CodeConflict, "", "%s replaces the unit that Warden ships", alias),
			"put your settings into "+SettingsFile+", and move that unit away")
	}
	return &Units{toRoot, file}, nil
}

func hasAlias() bool {
	target, _ := os.Readlink(alias)
	return filepath.Base(target) == managerUnit
}

// Stop stops the daemon, whichever unit runs it.
func (*Units) Stop() error {
	_, err := run("systemctl", "stop", rootUnit, managerUnit)
	return err
}

// Switch enables and starts the unit of the new owner, and disables the other one. If that is
// already done, the daemon keeps running.
func (u *Units) Switch() error {
	systemctl := func(args ...string) func() error {
		return func() error { _, err := run(append([]string{"systemctl"}, args...)...); return err }
	}
	_, err := os.Stat(mark)
	var steps []func() error
	switch marked := err == nil; {
	case u.toRoot && marked:
		// Disabling a unit also removes its aliases.
		steps = append(steps, u.Stop, removeSockets, systemctl("disable", managerUnit), func() error { return durable.RemoveAll(mark) })
	case !u.toRoot && !marked:
		steps = append(steps, u.Stop, systemctl("disable", rootUnit), writeMark)
	}
	if u.toRoot {
		steps = append(steps, systemctl("enable", "--now", rootUnit))
	} else {
		steps = append(steps, u.link, systemctl("enable", "--force", "--now", managerUnit))
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// Systemctl starts or restarts the daemon, whichever unit runs it.
func Systemctl(verb string) error {
	_, err := run("systemctl", verb, rootUnit)
	return err
}

// StopTasks stops the unit that would look for tasks in the state directory at the next shutdown.
func (*Units) StopTasks() error {
	_, err := run("systemctl", "stop", tasksUnit)
	return err
}

func writeMark() error {
	if err := os.MkdirAll(filepath.Dir(mark), 0o755); err != nil {
		return err
	}
	return durable.WriteFile(mark, []byte("This host runs "+managerUnit+". To change that, run: warden convert --to-root\n"), 0o600)
}

func (u *Units) link() error {
	if err := os.Remove(alias); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.Symlink(u.file, alias)
}

// removeSockets removes the folder of the sockets, unless it is root's.
func removeSockets() error {
	dir := filepath.Dir(warden.DefaultSocket)
	if info, err := os.Lstat(dir); err != nil || info.Sys().(*syscall.Stat_t).Uid == 0 {
		return nil
	}
	return os.RemoveAll(dir)
}
