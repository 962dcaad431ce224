package remote

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
)

// system is the operating system whose folders are used. Tests change it.
var system = runtime.GOOS

// UserFolder returns WARDEN_CONFIG, or else the folder "warden" among the user's settings. It
// returns the empty Folder for a user without a home.
//
// On Windows, the folder is in the local profile. Windows copies the roaming profile between
// machines, and an outdated copy of a key raises the alarm for a stolen key.
func UserFolder() Folder {
	if dir := os.Getenv("WARDEN_CONFIG"); dir != "" {
		return Folder(filepath.Clean(dir))
	}
	dir, err := os.UserConfigDir()
	if local := os.Getenv("LocalAppData"); system == "windows" && local != "" {
		dir = local
	} else if err != nil {
		return ""
	}
	return Folder(filepath.Join(dir, "warden"))
}

// roaming returns the folder that releases up to 0.3 use instead of f on Windows. For any other
// folder it returns f.
func (f Folder) roaming() Folder {
	if dir := os.Getenv("AppData"); system == "windows" && dir != "" && os.Getenv("WARDEN_CONFIG") == "" && f == UserFolder() {
		return Folder(filepath.Join(dir, "warden"))
	}
	return f
}

// Locate returns the path of a file or subfolder of f. On Windows, an entry that exists only in the
// roaming profile is read and changed there, so that it never exists twice.
func (f Folder) Locate(elements ...string) string {
	name := filepath.Join(elements...)
	own, old := filepath.Join(string(f), name), filepath.Join(string(f.roaming()), name)
	if own == old {
		return own
	}
	if _, err := os.Lstat(own); errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Lstat(old); err == nil {
			return old
		}
	}
	return own
}
