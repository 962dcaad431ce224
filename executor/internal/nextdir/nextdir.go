// Package nextdir holds the folder in which a maker's task leaves the next values of secrets. Both
// executors implement executor.Maker with it. Each executor attaches the folder itself.
//
// The folder is a tmpfs without a path on the host, so it disappears once both the daemon and the
// task have ended. An empty file in the task's directory tells the next daemon that the task had a
// folder.
package nextdir

import (
	"os"
	"path/filepath"
	"sync"

	"warden"
	"warden/executor"
	"warden/internal/sensitive"
	"warden/tmpfsmount"
)

// markFile exists until the values have been taken. It is not synced, because no task survives a
// power loss.
const markFile = "makes"

// Holder holds the folder of one task. The zero value holds none. Safe for concurrent use.
type Holder struct {
	mu   sync.Mutex // guards all fields
	box  tmpfsmount.Dropbox
	mark string // the path of markFile
	lost bool
}

var _ executor.Maker = (*Holder)(nil)

// Check returns CodeInvalid if the task needs a folder that this node cannot build. method is the
// result of tmpfsmount.Probe.
func Check(spec executor.Spec, method string) error {
	if !spec.Makes || method == tmpfsmount.Detached {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "checking the task", "this node cannot build detached mounts"),
		"--makes needs Linux 5.12 or newer; upgrade the node, or keep the job off it with --constraint")
}

// Open builds the folder for the task whose directory is dir, and returns its detached mount. The
// Holder closes the mount.
func Open(h *Holder, dir string) (*os.File, error) {
	const op = "giving the task " + warden.NextDir
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mark = filepath.Join(dir, markFile)
	err := os.WriteFile(h.mark, nil, 0o600)
	if err != nil {
		return nil, warden.Recode(warden.CodeInternal, op, err)
	}
	h.box, err = tmpfsmount.NewDropbox()
	return h.box.Mount, warden.Wrap(op, err)
}

// Adopt notes whether an earlier daemon held a folder for the task whose directory is dir.
func Adopt(h *Holder, dir string) {
	_, err := os.Lstat(filepath.Join(dir, markFile))
	h.mu.Lock()
	defer h.mu.Unlock()
	h.lost = err == nil
}

// TakeNext implements executor.Maker.
func (h *Holder) TakeNext(names []string) (map[string]sensitive.Bytes, error) {
	const op = "reading " + warden.NextDir
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.box.Mount == nil {
		return nil, warden.Errorf(warden.CodeNotFound, op, "this daemon does not hold the folder")
	}
	defer h.drop()
	values, err := h.box.Read(names)
	if err == nil {
		_ = os.Remove(h.mark) // If the mark stays, the next daemon merely reports a failure.
	}
	return values, warden.Wrap(op, err)
}

// DropNext implements executor.Maker.
func (h *Holder) DropNext() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.drop()
}

func (h *Holder) drop() {
	h.box.Mount.Close() // closing a nil file is harmless
	h.box.Mount = nil
}

// LostNext implements executor.Maker.
func (h *Holder) LostNext() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.lost
}
