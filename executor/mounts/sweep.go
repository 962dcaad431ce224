package mounts

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Sweep deletes the volumes that a crash has left partly created or partly removed. Tasks may start
// meanwhile. While a task creates a volume, partly created volumes stay until the next call.
func (n Node) Sweep() error {
	dir, err := os.Open(n.Volumes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	// Node.make holds a shared lock. If this lock succeeds, make is using none of the listed names.
	idle := unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil
	names, err := dir.Readdirnames(0)
	dir.Close()
	for _, name := range names {
		path := filepath.Join(n.Volumes, name)
		switch {
		case strings.HasPrefix(name, removing):
			err = errors.Join(err, os.RemoveAll(path))
		case strings.HasPrefix(name, making) && idle:
			// An older supervisor takes no lock. The rename keeps that supervisor from turning a
			// partly deleted directory into a volume.
			if gone := filepath.Join(n.Volumes, removing+name); os.Rename(path, gone) == nil {
				err = errors.Join(err, os.RemoveAll(gone))
			}
		}
	}
	return err
}

// holdOffSweep keeps Sweep from deleting partly created volumes until the file is closed.
func (n Node) holdOffSweep() (*os.File, error) {
	dir, err := os.Open(n.Volumes)
	if err != nil {
		return nil, err
	}
	// On a file system without such locks, Sweep gets no lock either.
	for errors.Is(unix.Flock(int(dir.Fd()), unix.LOCK_SH), unix.EINTR) {
	}
	return dir, nil
}
