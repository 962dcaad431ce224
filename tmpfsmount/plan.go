package tmpfsmount

import (
	"slices"

	"warden"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// File is one file of a mount. UID and GID are IDs of the host, so the caller must translate the
// IDs that a task sees.
type File struct {
	Name     string // one path element
	UID, GID uint32
	Mode     uint32 // permission bits
	Data     sensitive.Bytes
}

// Plan is a set of files that fits on a mount. Only NewPlan makes one; the zero value is a mount
// without files.
type Plan struct {
	files    []File
	programs bool // the files may be executed
}

// For returns the file in a form that a task with this uid and gid, and no other groups, can read.
// If the file's owner and mode would deny that, the task becomes the owner and gets read
// permission. Pure.
func (f File) For(uid, gid uint32) File {
	read := uint32(0o004)
	switch {
	case f.UID == uid:
		read = 0o400
	case f.GID == gid:
		read = 0o040
	}
	if f.Mode&read == 0 {
		f.UID, f.Mode = uid, f.Mode|0o400
	}
	return f
}

// NewPlan checks the names, modes, number and sizes of the files, and returns a plan that shares
// their Data. Errors: CodeInvalid for a bad name or mode, or a duplicate name; CodeTooLarge for
// more than warden.SecretRefsMax files, warden.SecretBytesMax bytes in one file, or
// warden.TaskSecretsMax bytes in total. Pure.
func NewPlan(files []File) (Plan, error) {
	return newPlan("planning a secrets mount", files, warden.SecretBytesMax, warden.TaskSecretsMax)
}

// NewConfigPlan is like NewPlan, but for configs. Their limits are warden.ConfigBytesMax and
// warden.TaskConfigsMax, and they may be executed. Pure.
func NewConfigPlan(files []File) (Plan, error) {
	p, err := newPlan("planning a mount of configs", files, warden.ConfigBytesMax, warden.TaskConfigsMax)
	p.programs = true
	return p, err
}

func newPlan(op string, files []File, oneMax, allMax int) (Plan, error) {
	names, total := make([]taskspec.File, len(files)), 0
	for i, f := range files {
		names[i] = taskspec.File{Secret: f.Name, Target: f.Name, Mode: f.Mode}
		if f.Data.Len() > oneMax {
			return Plan{}, warden.Errorf(warden.CodeTooLarge, op, "%q has more than %d bytes", f.Name, oneMax)
		}
		if err := taskspec.CheckTarget(f.Name); err != nil {
			return Plan{}, warden.Wrap(op, err)
		}
		total += f.Data.Len()
	}
	if err := taskspec.CheckFiles(names); err != nil {
		return Plan{}, warden.Wrap(op, err)
	}
	if total > allMax {
		return Plan{}, warden.Errorf(warden.CodeTooLarge, op, "the files have more than %d bytes together", allMax)
	}
	return Plan{files: slices.Clone(files)}, nil
}

// Empty reports whether the plan has no files.
func (p Plan) Empty() bool { return len(p.files) == 0 }

// Bounds returns the size and inode limits for the mount. The size is the sum of the files, each
// rounded up to whole pages, because tmpfs counts only pages of content. It is never 0, which would
// mean no limit. There is one inode for each file and one for the root. Pure.
func (p Plan) Bounds(pageSize int64) (bytes, inodes int64) {
	for _, f := range p.files {
		bytes += (int64(f.Data.Len()) + pageSize - 1) / pageSize * pageSize
	}
	return max(bytes, pageSize), int64(len(p.files)) + 1
}
