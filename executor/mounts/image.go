package mounts

import (
	"errors"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"warden"
	"warden/taskspec"
)

// KeepImage opens the image's folder at each nested target, so that Furnish can still copy it when
// the outer mount hides it. Call KeepImage before the first mount is attached, and call release
// after the last.
func (t *Targets) KeepImage(all []taskspec.Mount) (release func()) {
	t.image = map[string]*os.Root{}
	for _, m := range all {
		covers := func(outer taskspec.Mount) bool {
			return outer.Target != m.Target && taskspec.Within(m.Target, outer.Target)
		}
		// Check has not seen this path yet, so a link in it could lead to the task's secrets.
		if slices.ContainsFunc(all, covers) && realPath(m.Target) == m.Target {
			if folder, err := os.OpenRoot(m.Target); err == nil {
				t.image[m.Target] = folder
			}
		}
	}
	return func() {
		for _, folder := range t.image {
			folder.Close()
		}
	}
}

// imageAt returns the folder whose files a new volume at the target gets, or nil if it gets none.
// The target must be that of the latest call of Check. The caller closes the folder.
//
// The copy is made with root's rights. It must therefore reach no other volume or bind mount, whose
// files the task may not be allowed to read.
func (t *Targets) imageAt(target string) (folder *os.Root, err error) {
	real, earlier := realPath(target), t.shared[:len(t.shared)-1]
	switch {
	// A link in the image has put an earlier mount below the target, so nothing is copied.
	case slices.ContainsFunc(earlier, func(at string) bool { return taskspec.Within(at, real) || taskspec.Within(at, target) }):
	case !slices.ContainsFunc(earlier, func(at string) bool { return taskspec.Within(real, at) }):
		if folder, err = os.OpenRoot(target); errors.Is(err, unix.ENOTDIR) {
			return nil, nil
		}
	case t.image[target] != nil:
		folder, err = t.image[target].OpenRoot(".")
	}
	return folder, warden.Recode(warden.CodeInternal, "reading the image's files at "+warden.Clip(target), err)
}

// TaskIDs holds the uid and gid of a task's root and of its user, as the calling thread knows them.
type TaskIDs struct {
	Root, User [2]int
	IsStrict   bool // the task has strict confinement
}

// Furnish copies the image's files into the detached mount tree if m asks for that, and attaches
// the tree like Attach. m must be the mount of the latest call of Check.
func (t *Targets) Furnish(tree *os.File, m taskspec.Mount, f *Filling, ids TaskIDs) error {
	var image *os.Root
	if m.FillsEmpty || f != nil && !m.NoCopy {
		var err error
		if image, err = t.imageAt(m.Target); err != nil {
			return err
		}
	}
	if image == nil {
		m.NoCopy = true
		return Attach(tree, m, f)
	}
	defer image.Close()
	// Root can set the owners of the copies in a folder of the node, but not on a share.
	writer := ids.User
	if m.Type == taskspec.MountBind && !ids.IsStrict {
		writer = ids.Root
	}
	if f != nil {
		f.image = image
	} else if err := Seed(tree, image, writer[0], writer[1], ids.IsStrict); err != nil {
		return warden.Wrap("copying the image's files into the empty volume at "+warden.Clip(m.Target), err)
	}
	return Attach(tree, m, f)
}
