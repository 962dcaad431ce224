package docker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"warden"
)

// depthMax is the maximum nesting depth of the directories in a volume. The walk keeps every level
// open.
const depthMax = 256

// makeWritable makes the container's volumes and tmpfs mounts writable for the task before its
// program runs. This is necessary because the engine copies a volume's owner from the image, where
// it is usually root, and because some runtimes give a tmpfs the mode of the directory that it
// covers. Errors: CodeInvalid if the directories of a volume are nested too deeply; otherwise
// CodeInternal.
func (g *gateConn) makeWritable(ctx context.Context, volumes []string, tmpfs map[string]string) error {
	const op = "making the task's directories writable"
	root, err := unix.Open(fmt.Sprintf("/proc/%d/root", g.pid), unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	defer unix.Close(root)
	// If the gate has exited, its PID may already belong to another process.
	if err := g.alive(); err != nil {
		return warden.Recode(warden.CodeInternal, op, err)
	}
	for _, path := range slices.Concat(volumes, slices.Collect(maps.Keys(tmpfs))) {
		if path = filepath.Clean(path); path == warden.SecretsDir || tmpfs[path] == placeholder {
			continue
		}
		// Resolve the path as the engine did: symlinks in the image stay inside the container.
		dir, err := unix.Openat2(root, path, &unix.OpenHow{Flags: unix.O_RDONLY | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS})
		if err != nil {
			return warden.Recode(warden.CodeInternal, op, fmt.Errorf("%s: %w", path, err))
		}
		mode := uint32(0o1777)
		if _, scratch := tmpfs[path]; !scratch {
			mode, err = g.give(ctx, dir, 0)
			mode |= 0o700
		}
		if err = errors.Join(err, unix.Fchmod(dir, mode), unix.Close(dir)); err != nil {
			return warden.Recode(warden.CodeInternal, op, fmt.Errorf("%s: %w", path, err))
		}
	}
	return nil
}

// give makes the task the owner of a file or, recursively, of a directory. It skips mount points
// and does not follow symlinks. It returns the file's permission bits.
func (g *gateConn) give(ctx context.Context, file, depth int) (mode uint32, err error) {
	var st unix.Stat_t
	if err := unix.Fstat(file, &st); err != nil {
		return 0, err
	}
	mode = st.Mode & 0o7777
	if st.Uid != g.uid || st.Gid != g.gid {
		if err := unix.Fchownat(file, "", int(g.uid), int(g.gid), unix.AT_EMPTY_PATH); err != nil {
			return mode, err
		}
	}
	if st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return mode, nil
	}
	if depth > depthMax {
		return mode, warden.Errorf(warden.CodeInvalid, "walking a volume of the image", "its directories are nested more than %d deep", depthMax)
	}
	fd, err := unix.Openat(file, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return mode, err
	}
	dir := os.NewFile(uintptr(fd), "volume")
	defer dir.Close()
	for {
		names, err := dir.Readdirnames(1000)
		if errors.Is(err, io.EOF) {
			return mode, nil
		}
		if err = errors.Join(err, ctx.Err()); err != nil {
			return mode, err
		}
		for _, name := range names {
			entry, err := unix.Openat2(fd, name, &unix.OpenHow{Flags: unix.O_PATH | unix.O_NOFOLLOW | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_XDEV})
			if errors.Is(err, unix.EXDEV) { // the entry is a mount point
				continue
			}
			if err == nil {
				_, err = g.give(ctx, entry, depth+1)
				err = errors.Join(err, unix.Close(entry))
			}
			if err != nil {
				return mode, err
			}
		}
	}
}
