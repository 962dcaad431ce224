package docker

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"golang.org/x/sys/unix"

	"warden"
	"warden/executor"
	"warden/executor/internal/netshare"
	"warden/executor/mounts"
	"warden/internal/thread"
	"warden/taskspec"
)

// The engine never learns the task's volumes or host paths, because it would follow symlinks, copy
// files that belong to others, and prune volumes that no container is using. Instead, the engine
// creates each target by mounting an empty placeholder there. While the gate waits, the daemon
// replaces the placeholders with the real mounts.

// emptyFile is the name of an empty file in a task's directory. It is the placeholder for mounts of
// single files.
const emptyFile = "empty"

// WithNode sets the directory of the volumes and the guarded paths of the node; see mounts.Node.
func WithNode(node mounts.Node) Option { return func(e *Executor) { e.node = node } }

// RemoveVolume deletes a volume; see executor.Volumes.
func (e *Executor) RemoveVolume(ctx context.Context, name string) error {
	return e.node.Remove(ctx, name)
}

// targets returns the placeholder mounts that make the engine create the task's mount points.
func (e *Executor) targets(spec executor.Spec, sources mounts.Sources) (all []mount.Mount) {
	for _, m := range spec.Mounts {
		if m.IsHostSys() { // The mount covers the container's own /sys.
			continue
		}
		isFile := slices.ContainsFunc(sources, func(s *mounts.Source) bool { return s.Target == m.Target && !s.IsDir })
		if isFile {
			all = append(all, readOnlyBind(filepath.Join(e.taskDir(spec.TaskID), emptyFile), m.Target))
			continue
		}
		options := mount.TmpfsOptions{SizeBytes: 64 << 10}
		if holdsFiles(spec, m) {
			options.SizeBytes = m.TmpfsBytes
		}
		all = append(all, mount.Mount{Type: mount.TypeTmpfs, Target: m.Target, TmpfsOptions: &options})
	}
	_, apart := executor.SplitSecrets(spec.Secrets)
	for _, f := range apart {
		all = append(all, readOnlyBind(filepath.Join(e.taskDir(spec.TaskID), emptyFile), f.Target))
	}
	return all
}

// holdsFiles reports whether m is a tmpfs with files of Warden below it. The daemon keeps the
// tmpfs that the engine mounted for such an m instead of replacing it. That is not possible inside
// a volume or a bind mount, whose placeholder takes the tmpfs with it.
func holdsFiles(spec executor.Spec, m taskspec.Mount) bool {
	if m.Type != taskspec.MountTmpfs || isInVolume(spec, m.Target) {
		return false
	}
	below := func(path string) bool { return strings.HasPrefix(path, m.Target+"/") }
	_, apart := executor.SplitSecrets(spec.Secrets)
	return slices.ContainsFunc(ownFolders(spec), below) || slices.ContainsFunc(slices.Concat(spec.Configs, apart), func(f executor.SecretFile) bool { return below(f.Target) })
}

// isInVolume reports whether path is inside a volume or a bind mount of the spec.
func isInVolume(spec executor.Spec, path string) bool {
	return slices.ContainsFunc(spec.Mounts, func(m taskspec.Mount) bool { return m.Type != taskspec.MountTmpfs && taskspec.Within(path, m.Target) })
}

// furnish sets the owner, mode and read-only flag of a tmpfs that the engine has mounted. The tmpfs
// may otherwise have the mode of the directory that it covers.
func furnish(m taskspec.Mount, uid, gid int) error {
	err := errors.Join(os.Chown(m.Target, uid, gid), unix.Chmod(m.Target, cmp.Or(m.TmpfsMode, 0o1777)))
	if err == nil && m.ReadOnly {
		err = unix.MountSetattr(unix.AT_FDCWD, m.Target, 0, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
	}
	return warden.Recode(warden.CodeInternal, "mounting "+m.Target, err)
}

// isMounted reports whether the spec has a mount at path.
func isMounted(spec executor.Spec, path string) bool {
	return slices.ContainsFunc(spec.Mounts, func(m taskspec.Mount) bool { return m.Target == filepath.Clean(path) })
}

// diskIDs returns the mapping from ids on disk to the ids that the task's mounts show.
func (g *gateConn) diskIDs() (ids mounts.IDs, err error) {
	o, err := g.owner()
	switch {
	case err != nil:
		return ids, err
	case g.hasOwnUID:
		return mounts.AllIDs().Exchange(mounts.Stranger, int(g.uid)), nil
	case o.uids.isIdentity() && o.gids.isIdentity():
		return ids, nil
	}
	return mounts.IDs{UIDs: o.uids.ranges(), GIDs: o.gids.ranges()}, nil
}

func (m idMap) isIdentity() bool { return len(m) == 1 && m[0][0] == m[0][1] }

func (m idMap) ranges() (all mounts.IDMap) {
	for _, r := range m {
		all = append(all, mounts.IDMap{{ContainerID: int(r[0]), HostID: int(r[1]), Size: int(r[2])}}...)
	}
	return all
}

// attach mounts the task's volumes, bind mounts and tmpfs mounts in the container. It then unlocks
// the new volumes that it has filled. shares is the link to the mounter of the network shares.
func (g *gateConn) attach(spec executor.Spec, sources mounts.Sources, shares *os.File, places *mounts.Targets) error {
	if len(spec.Mounts) == 0 {
		return nil
	}
	const op = "attaching the task's mounts"
	ids, err := g.diskIDs()
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	root := [2]int{ids.UIDs.Host(0), ids.GIDs.Host(0)}
	if spec.Container.IsStrict() {
		root = [2]int{int(g.uid), int(g.gid)}
	}
	steps, stays := map[string]func() error{}, map[string]bool{} // keyed by mount target
	for _, m := range spec.Mounts {
		mount := mounts.Memory
		if stays[m.Target] = holdsFiles(spec, m); stays[m.Target] {
			mount = furnish
		}
		owner, err := g.tmpfsOwner(m, root)
		if err != nil {
			return warden.Recode(warden.CodeInvalid, op, err)
		}
		steps[m.Target] = func() error { return mount(m, owner[0], owner[1]) }
	}
	users := mounts.TaskIDs{Root: root, User: [2]int{int(g.uid), int(g.gid)}, IsStrict: spec.Container.IsStrict()}
	isFile := map[string]bool{}
	for _, s := range sources {
		tree, err := netshare.Tree(shares, s, ids)
		if err != nil {
			return err
		}
		defer tree.Close()
		if s.Unowned {
			if err := mounts.Own(tree, users); err != nil {
				return err
			}
		}
		var filling *mounts.Filling
		if s.Fills() {
			filling = &mounts.Filling{Owner: ids.Disk, UID: -1}
			if filling.Volume, err = s.Root(); err != nil {
				return err
			}
			defer filling.Volume.Close()
			if spec.Container.IsStrict() {
				filling.UID, filling.GID = ids.Disk(int(g.uid), int(g.gid))
			}
		}
		isFile[s.Target] = !s.IsDir
		steps[s.Target] = func() error {
			if err := places.Furnish(tree, s.Mount, filling, users); err != nil {
				return err
			}
			if err := mounts.Pin(tree, s.Pinned); err != nil {
				return err
			}
			return mounts.Hide(tree, s.Hidden)
		}
	}
	// Sort by target so that a nested mount comes after its parent.
	all := slices.SortedFunc(slices.Values(spec.Mounts), func(a, b taskspec.Mount) int { return cmp.Compare(a.Target, b.Target) })
	err = g.inside(func() error {
		for _, m := range slices.Backward(all) {
			if stays[m.Target] || m.IsHostSys() {
				continue
			}
			if err := unix.Unmount(m.Target, unix.MNT_DETACH); err != nil {
				return warden.Recode(warden.CodeInternal, "unmounting the engine's placeholder at "+m.Target, err)
			}
		}
		defer places.KeepImage(all)()
		for _, m := range all {
			var err error
			if !isFile[m.Target] {
				err = places.Folder(m.Target)
			}
			if err = places.Check(m, !isFile[m.Target], err); err == nil {
				err = steps[m.Target]()
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return warden.Wrap(op, err)
	}
	return warden.Recode(warden.CodeInternal, "filling a volume", sources.Filled())
}

// tmpfsOwner returns the uid and the gid on the host that own a tmpfs. usual has the ids for a
// mount that names none.
func (g *gateConn) tmpfsOwner(m taskspec.Mount, usual [2]int) ([2]int, error) {
	if m.TmpfsUID == 0 && m.TmpfsGID == 0 {
		return usual, nil
	}
	o, err := g.owner()
	if err != nil {
		return usual, err
	}
	o.uid, o.gid = uint32(usual[0]), uint32(usual[1])
	uid, gid, err := o.host(m.TmpfsUID, m.TmpfsGID)
	return [2]int{int(uid), int(gid)}, err
}

// newTargets returns the checker of the task's mount points.
func newTargets(spec executor.Spec) *mounts.Targets {
	return &mounts.Targets{Above: true, Files: ownFolders(spec)}
}

func readOnlyBind(source, target string) mount.Mount {
	return mount.Mount{Type: mount.TypeBind, Source: source, Target: target, ReadOnly: true}
}

// inside calls f on a thread that has the container's mount namespace and root.
func (g *gateConn) inside(f func() error) error {
	return g.withPidfd(func(fd int) error { return thread.Inside(fd, f) })
}

// withPidfd calls f with the gate's pidfd, which stays open until f returns.
func (g *gateConn) withPidfd(f func(fd int) error) error {
	result := errors.New("the gate's pidfd is closed")
	if conn, err := g.pidfd.SyscallConn(); err == nil {
		_ = conn.Control(func(fd uintptr) { result = f(int(fd)) })
	}
	return result
}
