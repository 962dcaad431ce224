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
	"warden/taskspec"
)

// openPath opens a path of the node. What was opened is judged by where it is, and is what gets mounted, so no link can be changed in between.
func (n Node) openPath(s *Source) error {
	if strings.HasSuffix(s.Propagation, "slave") {
		return warden.Errorf(warden.CodeInvalid, "", "the propagation %s is refused: %s", s.Propagation, taskspec.WhyNoSlave)
	}
	fd, err := unix.Openat2(unix.AT_FDCWD, s.Mount.Source, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_MAGICLINKS})
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		host, _ := os.Hostname()
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "node %s has no %s", host, warden.Clip(s.Mount.Source)), "make it on the node, or keep the service on nodes that have it: --constraint")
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
	if lacks := taskspec.LacksPaths(real, places, resolve(n.Guarded)); len(lacks) > 0 {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%s, and the task's zone does not allow tasks to mount %s", leads, warden.Clip(strings.Join(lacks, ", "))),
			"an operator can allow it: `wardenctl zone update --bind-mount-add "+strings.Join(lacks, " --bind-mount-add ")+" ZONE`")
	}
	// Somebody who may write below one allowed path must not choose what a task gets of another one.
	nearest := -1
	for i, p := range s.Allowed {
		if taskspec.Within(s.Mount.Source, p) && (nearest < 0 || len(p) > len(s.Allowed[nearest])) {
			nearest = i
		}
	}
	if nearest >= 0 && !taskspec.Within(real, places[nearest]) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "%s, out of %s", leads, warden.Clip(s.Allowed[nearest])), "write where it leads: source="+real)
	}
	return s.look()
}

// allowed returns where the paths lead that tasks may mount. One stays as it is where a link on the way could be somebody else's than the operator's: below
// another of these paths, where tasks may write, or not made by root.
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

// link is one on the way to a path.
type link struct {
	path string // without links before its last part
	uid  uint32
}

// follow returns where the path leads, and over which links. One that does not exist leads nowhere, and stays.
func follow(path string) (end string, way []link) {
	const linksMax = 40 // as the kernel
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

// resolve returns where the paths lead. One that does not exist leads nowhere, and stays.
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
