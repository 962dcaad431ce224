//go:build unix

package remote

import (
	"os"

	"golang.org/x/sys/unix"
)

// isForeign reports whether this process is root, and the folder belongs to another user.
func isForeign(dir string) bool {
	var stat unix.Stat_t
	return os.Geteuid() == 0 && unix.Stat(dir, &stat) == nil && stat.Uid != 0
}

// openToRead opens a file that another command may be replacing.
func openToRead(path string) (*os.File, error) { return os.Open(path) }
