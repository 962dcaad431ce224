package production

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"warden/internal/clients/finding"
	"warden/internal/keys/keyio"
)

// KeepFolder is the folder for the keys of `swarm init --production`, unless a flag names another.
const KeepFolder = "warden-keep"

// keyFolders returns the folders of that name, in the working and the home directory, that still
// have a key or a share. No manager knows where the keys were written, so only a command on that
// host can find them.
func keyFolders() (folders []string) {
	isKey := func(e os.DirEntry) bool {
		return strings.HasPrefix(e.Name(), string(keyio.Unlock.Purpose)) || strings.HasPrefix(e.Name(), string(keyio.Backup.Purpose))
	}
	for _, find := range []func() (string, error){os.Getwd, os.UserHomeDir} {
		dir, err := find()
		folder := filepath.Join(dir, KeepFolder)
		if entries, _ := os.ReadDir(folder); err == nil && slices.ContainsFunc(entries, isKey) {
			folders = append(folders, folder)
		}
	}
	return slices.Compact(folders)
}

func keysOnHost(f facts, add report) { add("", finding.SetupKeysOnHost.New(f.keyFolders)) }
