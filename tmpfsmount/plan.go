package tmpfsmount

import (
	"slices"

	"warden"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// File is one file of a mount. UID and GID are as the host sees them: the caller has translated a task's own.
type File struct {
	Name     string // one path element
	UID, GID uint32
	Mode     uint32 // permission bits
	Data     sensitive.Bytes
}

// Plan is a set of files that fits on a mount. Only NewPlan makes one; the zero value is a mount without files.
type Plan struct {
	files    []File
	programs bool // its files may be run
}

// For returns the file as a task of this uid and gid can read it, which has no other: where its owner and mode would keep the task out, the
// file is the task's. Pure.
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

// NewPlan checks names, modes, counts and sizes of files, and returns them as a plan, which shares their Data. Errors:
// CodeInvalid for a bad name or mode and for a name used twice; CodeTooLarge over warden.SecretRefsMax files,
// warden.SecretBytesMax in one or warden.TaskSecretsMax in all. Pure.
func NewPlan(files []File) (Plan, error) {
	return newPlan("planning a secrets mount", files, warden.SecretBytesMax, warden.TaskSecretsMax)
}

// NewConfigPlan is NewPlan for configs: they have the bounds warden.ConfigBytesMax and warden.TaskConfigsMax, and may be programs. Pure.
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

// Bounds returns what the mount may hold at most: each file in whole pages of pageSize bytes (tmpfs counts pages of
// content and nothing else), never 0, which would mean no bound; and one inode per file and one for the root. Pure.
func (p Plan) Bounds(pageSize int64) (bytes, inodes int64) {
	for _, f := range p.files {
		bytes += (int64(f.Data.Len()) + pageSize - 1) / pageSize * pageSize
	}
	return max(bytes, pageSize), int64(len(p.files)) + 1
}
