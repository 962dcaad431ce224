package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor/internal/etcfile"
	"warden/executor/mounts"
)

// scratch lists the directories that are a tmpfs under strict confinement.
var scratch = []string{"/tmp", "/var/tmp", "/run"}

// imageMounts holds the detached mounts that the supervisor passes to the init of a task that runs
// an image. The supervisor creates them because that needs privileges on the host. A field is nil
// if the task does not have that mount.
type imageMounts struct{ root, secrets, configs, sys, cgroups *os.File }

// enterImage makes the image the root of the calling process, which must have its own mount
// namespace. It then adds the files and mounts that programs expect, such as /proc and /dev. The
// image is untrusted, so the root is changed first and the image's symlinks resolve inside the
// image.
func (j initJob) enterImage() error {
	m, err := receiveMounts(initMountFD)
	if err != nil {
		return warden.Recode(warden.CodeInternal, "receiving the image", err)
	}
	defer m.close()
	b := &builder{masked: "/dev/.masked"}
	b.do("making mounts private", unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	names, hosts := j.resolvConf(), j.hosts()
	if names == nil {
		names = etcfile.Read("/etc/resolv.conf")
	}
	host, err := os.Open("/")
	b.do("opening the host's root", err)
	if b.err != nil {
		return b.err
	}
	defer host.Close()
	b.base = base
	b.attach(m.root, "")
	b.base = ""
	b.do("entering the image", os.Chdir(base))
	if b.err == nil {
		// The host's root ends up stacked on the new root, and is reached only through the
		// descriptor host.
		b.do("changing the root", unix.PivotRoot(".", "."))
	}
	b.do("entering the image", os.Chdir("/"))
	j.Writable = b.resolve(j.Writable)
	writable := b.subtrees(j.Writable)
	b.folders("/proc", "/sys", "/dev", "/etc")
	private := ""
	if j.Container.IsStrict() {
		private = "hidepid=2"
	}
	b.proc(private)
	b.hostRoot = fmt.Sprintf("/proc/self/fd/%d", host.Fd())
	b.dev(0)
	// While the descriptor is open, a symlink to /proc/self/fd/N leads to the host's files.
	host.Close()
	b.leaveHost()
	b.mkdir("/dev/mqueue", 0o755)
	b.mount("mqueue", "/dev/mqueue", "mqueue", hardened|unix.MS_NOEXEC, "")
	b.attach(m.sys, "/sys")
	b.attach(m.cgroups, cgroupDir)
	if m.cgroups == nil {
		b.cgroups(j)
	}
	b.masks()
	b.mask(hiddenKernel)
	if b.err == nil {
		// Deleting the source files does not affect the masks that are already mounted.
		b.do("removing temporary files from /dev", errors.Join(os.Remove(b.masked), os.Remove(b.masked+".d")))
	}
	b.preparePrograms(j.Program)
	b.write("/etc/resolv.conf", names)
	b.write("/etc/hosts", hosts)
	b.write("/etc/hostname", []byte(j.Hostname+"\n"))
	if j.Container.IsStrict() {
		for i, path := range scratch {
			b.tmpfs(path, "1777", hardened, []int64{TmpBytesMax, TmpBytesMax, RunBytesMax}[i], 0)
		}
	}
	for i, path := range j.Writable {
		b.mkdir(path, 0o755)
		b.attach(writable[i], path)
		// With ordinary confinement, the task's root user can change the volume's owner itself.
		if j.Container.IsStrict() && b.err == nil {
			b.do("giving the task its volume "+path, give(path, j.User.UID, j.User.GID))
		}
	}
	b.mounts(j, j.User, j.Container.IsStrict(), m.secrets != nil)
	if m.secrets != nil {
		b.mkdir(warden.SecretsDir, 0o755)
		b.attach(m.secrets, warden.SecretsDir)
	}
	if m.configs != nil {
		b.mkdir(configsHold, 0o700)
		b.attach(m.configs, configsHold)
		b.configs(j)
	}
	b.close()
	if dir := j.Container.Workdir; dir != "" && b.err == nil {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			b.err = warden.Errorf(warden.CodeInvalid, "making the working directory", "%w", err)
		}
	}
	b.finishImage(j.Program)
	return b.err
}

// resolve returns the paths without the image's symlinks. The kernel must not follow these links
// before leaveHost.
func (b *builder) resolve(paths []string) (resolved []string) {
	for _, path := range paths {
		real, err := mounts.Resolve(path)
		if err != nil && b.err == nil {
			b.err = warden.Errorf(warden.CodeInvalid, "finding the image's volume "+warden.Clip(path), "%w", err)
		}
		resolved = append(resolved, real)
	}
	return resolved
}

// subtrees returns a detached mount for each of the image's directories in paths. These mounts stay
// writable when the root becomes read-only.
func (b *builder) subtrees(paths []string) []*os.File {
	trees := make([]*os.File, len(paths))
	for i, path := range paths {
		b.mkdir(path, 0o755)
		if b.err == nil {
			tree, err := openTree(path)
			trees[i] = tree
			b.do("finding "+path, err)
		}
	}
	return trees
}

// folders creates the directories in paths if the image lacks them. It fails if one of the paths is
// a symlink or another kind of file.
func (b *builder) folders(paths ...string) {
	for _, path := range paths {
		b.mkdir(path, 0o755)
		if info, err := os.Lstat(path); b.err == nil && (err != nil || !info.IsDir()) {
			b.err = warden.Errorf(warden.CodeInvalid, "entering the image", "the image's %s is not a folder", path)
		}
	}
}

// write creates a file in the task's root, replacing any file or symlink at path.
func (b *builder) write(path string, content []byte) {
	if b.err != nil {
		return
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		b.do("making "+path, err)
	}
	if b.err == nil {
		b.do("making "+path, os.WriteFile(path, content, 0o644))
	}
}

// give recursively changes the owner of the directory root. It does not follow symlinks.
func give(root string, uid, gid int) error {
	return filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(path, uid, gid)
	})
}
