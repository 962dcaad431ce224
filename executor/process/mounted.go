package process

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"

	"warden"
	"warden/executor/confine"
	"warden/executor/mounts"
	"warden/taskspec"
)

// mounted is a mount of a task on its way into it.
type mounted struct {
	taskspec.Mount
	FD    int  // of a detached mount, in the task's init; 0: memory, which init mounts itself
	IsDir bool // what is mounted is a folder
	Fills bool // it is a new volume, and gets what the task has at the target
}

// diskIDs returns the uids and gids of the node that stand for those on the disk. On the node's own files, root of a task with strict confinement is nobody.
func (j job) diskIDs(m taskspec.Mount) mounts.IDs {
	all := mounts.IDMap{{HostID: int(j.IDBase), Size: confine.IDsPerTask}}
	ids := mounts.IDs{UIDs: all, GIDs: all}
	if m.Type == taskspec.MountBind && j.Container.IsStrict() {
		return ids.Exchange(0, mounts.Nobody)
	}
	return ids
}

// mountAll makes the mounts that the task asks for. Those with a source are in trees, which are passed to its init from the descriptor first on.
func (s *supervisor) mountAll(first int) (sources mounts.Sources, trees []*os.File, all []mounted, err error) {
	if sources, err = s.job.Node.Open(context.Background(), s.job.Mounts, s.job.Dir); err != nil {
		return nil, nil, nil, err
	}
	for _, m := range s.job.Mounts {
		if m.Type == taskspec.MountTmpfs {
			all = append(all, mounted{Mount: m, IsDir: true})
		}
	}
	for _, source := range sources {
		tree, err := source.Tree(s.job.diskIDs(source.Mount))
		if err != nil {
			sources.Close()
			closeAll(trees)
			return nil, nil, nil, err
		}
		all = append(all, mounted{Mount: source.Mount, FD: first + len(trees), IsDir: source.IsDir, Fills: source.Fills()})
		trees = append(trees, tree)
	}
	slices.SortFunc(all, func(a, b mounted) int { return cmp.Compare(a.Target, b.Target) }) // what is below another one comes after it
	return sources, trees, all, nil
}

func closeAll(files []*os.File) {
	for _, f := range files {
		f.Close()
	}
}

// mounts attaches what the task asks for. The calling process's root is the task's. owner gets new volumes and memory where the task has nobody who could give
// them away. files is where secrets and configs come.
func (b *builder) mounts(all []mounted, owner user, isStrict bool, files []string) {
	targets := mounts.Targets{Files: files}
	for _, m := range all {
		if b.err != nil {
			return
		}
		create := touch
		if m.IsDir {
			create = func(path string) error { return os.MkdirAll(path, 0o755) }
		}
		if b.err = targets.Check(m.Mount, m.IsDir, b.target(m.Target, create)); b.err != nil {
			return
		}
		switch {
		case m.FD != 0:
			b.err = m.attach(owner, isStrict)
		case isStrict:
			b.err = mounts.Memory(m.Mount, owner.UID, owner.GID)
		default:
			b.err = mounts.Memory(m.Mount, 0, 0)
		}
	}
}

func (m mounted) attach(owner user, isStrict bool) error {
	tree := os.NewFile(uintptr(m.FD), m.Target)
	defer tree.Close()
	if !m.Fills {
		return mounts.Attach(tree, m.Mount, nil)
	}
	volume, err := os.OpenRoot(fmt.Sprintf("/proc/self/fd/%d", m.FD))
	if err != nil {
		return warden.Recode(warden.CodeInternal, "opening a volume", err)
	}
	defer volume.Close()
	filling := mounts.Filling{Volume: volume, Owner: func(uid, gid int) (int, int) { return uid, gid }, UID: -1}
	if isStrict {
		filling.UID, filling.GID = owner.UID, owner.GID
	}
	return mounts.Attach(tree, m.Mount, &filling)
}
