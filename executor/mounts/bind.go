package mounts

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/placing/zonehint"
	"warden/internal/shellword"
	"warden/taskspec"
)

// openPath opens the source of a bind mount and checks that the task may mount it. The check uses
// the real location of the opened file, and the same open file is mounted later. Swapping a symlink
// in between therefore has no effect.
func (n Node) openPath(s *Source) error {
	if s.Propagates() && !s.MayPropagate {
		return warden.Errorf(warden.CodeInvalid, "", "the propagation %s is refused: %s", s.Propagation, taskspec.WhyNoSlave)
	}
	fd, err := unix.Openat2(unix.AT_FDCWD, s.Mount.Source, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_MAGICLINKS})
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		host, _ := os.Hostname()
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "node %s has no %s", host, warden.Clip(s.Mount.Source)), "create the path on the node, or use --constraint to keep the service on nodes that have it")
	}
	if err != nil {
		return err
	}
	s.file = os.NewFile(uintptr(fd), s.Mount.Source)
	real, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", fd))
	if err != nil {
		return err
	}
	places := allowed(s.Allowed)
	leads := warden.Clip(s.Mount.Source) + " leads to " + warden.Clip(real) + " of the node"
	around, below := n.hiddenFrom(real, places)
	s.Hidden = below
	if s.IsHostSys() {
		s.Hidden = append(s.Hidden, hiddenInSys...)
	}
	if s.Propagates() {
		s.Pinned = n.waysToHidden(real, places)
	}
	if lacks := taskspec.LacksPaths(real, places, append(resolve(n.Guarded), around...)); len(lacks) > 0 {
		return zonehint.Hint(warden.Errorf(warden.CodeInvalid, "",
			"%s, and the task's zone does not allow tasks to mount %s", leads, warden.Clip(strings.Join(lacks, ", "))),
			zonehint.Offer{Lead: "choose another source; or an operator can allow it",
				Flags: shellword.Flags("--bind-mount-add", lacks), Zone: "ZONE"})
	}
	// The source must resolve to a place inside the allowed path that it names. Otherwise, anyone
	// who can write below one allowed path could plant a symlink into another one.
	nearest := -1
	for i, p := range s.Allowed {
		if taskspec.Within(s.Mount.Source, p) && (nearest < 0 || len(p) > len(s.Allowed[nearest])) {
			nearest = i
		}
	}
	if nearest >= 0 && !taskspec.Within(real, places[nearest]) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%s, which is outside %s", leads, warden.Clip(s.Allowed[nearest])), "name the resolved path instead: source="+real)
	}
	return s.look()
}

// allowed resolves the symlinks in the paths that tasks may mount. A path is left unresolved if
// someone other than the operator could have created one of its symlinks. That is the case if root
// does not own the symlink, or if the symlink is inside an allowed path, where tasks may write.
func allowed(paths []string) []string {
	out, ways := make([]string, len(paths)), make([][]link, len(paths))
	for i, p := range paths {
		out[i], ways[i] = follow(p)
	}
	ends := slices.Clone(out)
	for i, way := range ways {
		if slices.ContainsFunc(way, func(l link) bool {
			return l.uid != 0 || slices.ContainsFunc(ends, func(end string) bool { return end != "/" && taskspec.Within(l.path, end) })
		}) {
			out[i] = paths[i]
		}
	}
	return out
}

// link is a symlink that was followed while resolving a path.
type link struct {
	path string // the symlink's location, with its parent directories resolved
	uid  uint32
}

// follow resolves path and also returns the symlinks that it followed. A path that does not exist
// is returned unchanged.
func follow(path string) (end string, way []link) {
	const linksMax = 40 // the kernel's limit
	end = "/"
	for rest := strings.Split(path, "/"); len(rest) > 0; {
		name := rest[0]
		rest = rest[1:]
		if name == ".." {
			end = filepath.Dir(end)
			continue
		}
		next := filepath.Join(end, name)
		info, err := os.Lstat(next)
		if err != nil || len(way) > linksMax {
			return path, way
		}
		if info.Mode()&fs.ModeSymlink == 0 {
			end = next
			continue
		}
		target, err := os.Readlink(next)
		st, ok := info.Sys().(*syscall.Stat_t)
		if err != nil || !ok {
			return path, way
		}
		way = append(way, link{next, st.Uid})
		if filepath.IsAbs(target) {
			end = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return end, way
}

// resolve resolves the symlinks in each path. A path that does not exist is returned unchanged.
func resolve(paths []string) []string {
	out := make([]string, len(paths))
	for i, p := range paths {
		real, err := filepath.EvalSymlinks(p)
		if out[i] = real; err != nil {
			out[i] = p
		}
	}
	return out
}
