package cluster

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"warden"
	"warden/internal/durable"
	"warden/internal/filelock"
	"warden/internal/keys/keyio"
	"warden/internal/sensitive"
)

// The files of a keepFolder, apart from the keys.
const (
	keepMark   = ".warden-keep" // written first, and locked while a command uses the folder
	keepIgnore = ".gitignore"
	keepRoot   = "root.pem"   // written as soon as the cluster exists
	keepNote   = "README.txt" // written last, so it means that the init is complete
)

// keepFileMax bounds the size of a key's file, in bytes.
const keepFileMax = 4096

// keepFolder is the absolute path of the folder that gets all that must be kept off the cluster. A
// file in it is complete and synced, and is never replaced or removed.
type keepFolder string

func keyFile(kind keyio.Kind) string { return string(kind.Purpose) + ".key" }

func (f keepFolder) path(name string) string { return filepath.Join(string(f), name) }

func (f keepFolder) has(name string) bool { return exists(f.path(name)) }

// names reports whether the folder's note is about the cluster with this ID.
func (f keepFolder) names(clusterID string) bool {
	note, _ := os.ReadFile(f.path(keepNote))
	return bytes.Contains(note, []byte(clusterID))
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// open creates and locks the folder. It refuses a folder with other contents, because git will
// ignore the folder and the user is told to delete it.
func (f keepFolder) open(ctx context.Context) (unlock func(), err error) {
	op := "keeping the keys in " + string(f)
	entries, _ := os.ReadDir(string(f)) // MkdirPrivate reports what is wrong with the path.
	if !f.has(keepMark) && slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" }) {
		return nil, warden.Hint(warden.Errorf(warden.CodeExists, op, "the folder has other files"), "name a new folder with --keep")
	}
	if err := durable.MkdirPrivate(string(f)); err != nil {
		return nil, err
	}
	mark, err := os.OpenFile(f.path(keepMark), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, durable.InputError(op, err)
	}
	if unlock, err = filelock.Take(ctx, mark, true); err != nil {
		return nil, warden.Wrap(op, err)
	}
	if err := f.add(keepIgnore, []byte("*\n")); err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

// add writes a file, unless it exists. The folder must be open.
func (f keepFolder) add(name string, content []byte) error {
	if _, err := os.Lstat(f.path(name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return durable.WriteFile(f.path(name), content, 0o600)
}

// key reads a whole key, of which only Text is set. The caller wipes the key.
func (f keepFolder) key(kind keyio.Kind) (*keyio.NewKey, error) {
	text, err := durable.ReadPrivate(f.path(keyFile(kind)), keepFileMax)
	if err != nil {
		return nil, err
	}
	return &keyio.NewKey{Text: sensitive.New(text)}, nil
}
