package remote

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/windows"
)

// isForeign reports false, because an elevated command runs as the same user.
func isForeign(string) bool { return false }

// openToRead opens a file that another command may be replacing. Windows refuses to open a file
// while the file is being renamed, so openToRead tries again for a second.
func openToRead(path string) (*os.File, error) {
	for start := time.Now(); ; time.Sleep(5 * time.Millisecond) {
		file, err := os.Open(path)
		busy := errors.Is(err, windows.ERROR_SHARING_VIOLATION) || errors.Is(err, windows.ERROR_ACCESS_DENIED)
		if !busy || time.Since(start) > time.Second {
			return file, err
		}
	}
}
