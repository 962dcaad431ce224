package daemon

import (
	"path/filepath"

	"warden"
)

// WhileStopped calls f while no daemon can run on the state directory. It returns the error of f,
// or CodeInUse if a daemon runs.
func WhileStopped(stateDir string, f func() error) error {
	unlock, err := lockDir(filepath.Join(stateDir, lockFile))
	if warden.CodeOf(err) == warden.CodeInUse {
		return warden.Hint(err, "stop the daemon first: systemctl stop warden")
	} else if err != nil {
		return err
	}
	defer unlock()
	return f()
}
