package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"warden"
)

// scratch are the folders that strict confinement has in memory.
var scratch = []string{"/tmp", "/var/tmp", "/run"}

// imageMounts are what the supervisor gives to the init of an image's task, since it takes rights on the host to make them. Each is detached, and nil where
// the task has none.
type imageMounts struct{ root, secrets, configs, sys, cgroups *os.File }

// enterImage changes to the root of an image's task in the calling process's own mount namespace, and adds to it what each program expects. The image's
// files were anybody's to write: its links lead to places of the image, since that is the root by then.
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
		names = readNames("/etc/resolv.conf")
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
		b.do("changing the root", unix.PivotRoot(".", ".")) // the host's root is on top of it, and seen by its descriptor alone
	}
	b.do("entering the image", os.Chdir("/"))
	writable := b.subtrees(j.Writable)
	b.folders("/proc", "/sys", "/dev", "/etc")
	private := ""
	if j.Container.IsStrict() {
		private = "hidepid=2"
	}
	b.proc(private)
	b.hostRoot = fmt.Sprintf("/proc/self/fd/%d", host.Fd())
	b.dev(0, true)
	b.mkdir("/dev/mqueue", 0o755)
	b.mount("mqueue", "/dev/mqueue", "mqueue", hardened|unix.MS_NOEXEC, "")
	b.attach(m.sys, "/sys")
	b.attach(m.cgroups, "/sys/fs/cgroup")
	b.masks()
	b.mask(hiddenKernel)
	if b.err == nil {
		b.do("tidying /dev", errors.Join(os.Remove(b.masked), os.Remove(b.masked+".d"))) // what is mounted stays
	}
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
		if j.Container.IsStrict() && b.err == nil { // else its root gives it to whom it wants
			b.do("giving the task its volume "+path, give(path, j.User.UID, j.User.GID))
		}
	}
	b.leaveHost()
	b.mounts(j.Mounted, j.User, j.Container.IsStrict(), j.files(m.secrets != nil))
	if m.secrets != nil {
		b.mkdir(warden.SecretsDir, 0o755)
		b.attach(m.secrets, warden.SecretsDir)
	}
	if m.configs != nil {
		b.mkdir(configsHold, 0o700)
		b.attach(m.configs, configsHold)
		b.configs(j.Configs)
	}
	b.close()
	if dir := j.Container.Workdir; dir != "" && b.err == nil {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			b.err = warden.Errorf(warden.CodeInvalid, "making the working directory", "%w", err)
		}
	}
	if j.Container.ReadOnly {
		b.readOnly("/", 0)
	}
	return b.err
}

// subtrees returns parts of the image as mounts of their own, which stay writable where the rest does not.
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

// folders makes folders of the image that are not there, and refuses links in their place.
func (b *builder) folders(paths ...string) {
	for _, path := range paths {
		b.mkdir(path, 0o755)
		if info, err := os.Lstat(path); b.err == nil && (err != nil || !info.IsDir()) {
			b.err = warden.Errorf(warden.CodeInvalid, "entering the image", "its %s is not a folder", path)
		}
	}
}

// write makes a file of the image, in the place of any other.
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

// give makes a user the owner of a folder and of all that is in it. It follows no link.
func give(root string, uid, gid int) error {
	return filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(path, uid, gid)
	})
}
