package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"warden/cmd/wardenctl/internal/cli"
	"warden/internal/durable"
)

// headMax is how many bytes of a backup are searched for its label.
const headMax = 256 << 10

// head collects the first headMax bytes that are written to it.
type head []byte

func (h *head) Write(p []byte) (int, error) {
	*h = append(*h, p[:min(len(p), headMax-len(*h))]...)
	return len(p), nil
}

// A KeepRule gets the file that a new backup would replace, and the start of that backup. It says
// why the file must be kept, or returns "" if the new backup supersedes the file.
type KeepRule func(old, next io.ReadSeeker) (why string)

// Save writes the backup that receive delivers to path. If the rule keeps the file that is there,
// Save renames that file and warns, but only once the whole backup has arrived. Save returns the
// file that it has replaced, or nil.
func Save(c *cli.Run, path string, receive func(io.Writer) error, rule KeepRule) (replaced fs.FileInfo, _ error) {
	err := durable.WriteStream(path, func(w io.Writer) error {
		var next head
		if err := receive(io.MultiWriter(w, &next)); err != nil {
			return err
		}
		old, err := os.Lstat(path)
		switch {
		case errors.Is(err, fs.ErrNotExist), err == nil && old.Size() == 0:
			return nil
		case err != nil:
			return durable.InputError("", err)
		}
		why := rule(bytes.NewReader(startOf(path, headMax)), bytes.NewReader(next))
		if why == "" {
			replaced = old
			return nil
		}
		kept := keptName(path, old)
		if err := os.Rename(path, kept); err != nil {
			return durable.InputError("keeping the earlier backup", err)
		}
		c.Warn("kept the earlier backup as %s, because %s. Delete that file when you do not need it any more", kept, why)
		return durable.SyncDir(filepath.Dir(path))
	})
	return replaced, err
}

// keptName returns an unused name beside path, with the time at which the file was written.
func keptName(path string, file fs.FileInfo) string {
	first := path + ".kept-" + file.ModTime().UTC().Format("20060102T150405Z")
	for name, n := first, 2; ; n++ {
		if _, err := os.Lstat(name); err != nil {
			return name
		}
		name = fmt.Sprintf("%s-%d", first, n)
	}
}
