package process

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
	"warden/executor/mounts"
	"warden/tmpfsmount"
)

// Sizes of the writable file systems of a task. Their pages count towards its memory limit.
const (
	TmpBytesMax  = 256 << 20
	ShmBytesMax  = 64 << 20
	RunBytesMax  = 16 << 20
	TmpFilesMax  = 64 << 10
	rootBytesMax = 1 << 20
)

// base is the directory in which the new root is assembled. It covers the host's /tmp, but only in
// the task's mount namespace.
const base = "/tmp"

// hostDirs lists the host's directories that a task sees read-only, if they exist. Each may be a
// symlink, such as /bin to usr/bin.
var hostDirs = []string{"/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32", "/etc"}

// The paths in hidden and hiddenKernel are masked if they exist. So is every entry of the host's
// /etc and /etc/ssl that is not world-readable. This is a second line of defence, because the
// task's uid could not open them anyway.
var (
	hidden = append([]string{"/etc/shadow", "/etc/shadow-", "/etc/gshadow", "/etc/gshadow-", "/etc/sudoers", "/etc/krb5.keytab",
		"/etc/ssh", "/etc/ssl/private", "/etc/sudoers.d", "/etc/warden"}, hiddenKernel...)
	hiddenKernel = []string{"/proc/kcore", "/proc/keys", "/proc/key-users", "/proc/kmsg", "/proc/latency_stats", "/proc/sched_debug", "/proc/sysrq-trigger",
		"/proc/timer_list", "/proc/kpagecount", "/proc/kpageflags", "/proc/kpagecgroup", "/proc/acpi", "/proc/scsi", "/proc/bus", "/proc/fs",
		"/sys/firmware", "/sys/devices/virtual/powercap"}
	devices  = []string{"null", "zero", "full", "random", "urandom", "tty"}
	readOnly = []string{"/proc/sys", "/proc/irq"}
)

const hardened = unix.MS_NOSUID | unix.MS_NODEV

// enterHost builds the root for a task with the image "host" and changes into it. The calling
// process must have its own mount namespace.
func (j initJob) enterHost() error {
	var secrets *os.File
	if j.SecretsFD {
		secrets = os.NewFile(initMountFD, "secrets")
		defer secrets.Close()
	}
	var configs *os.File
	if j.ConfigsFD {
		configs = os.NewFile(initConfigFD, "configs")
		defer configs.Close()
	}
	b := &builder{base: base, masked: "/.masked"}
	b.do("making mounts private", unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	resolv, resolvErr := resolvConf()
	names, hosts := j.resolvConf(), j.hosts()
	secretsDir, configsDir := b.keep(j.SecretsDir), b.keep(j.ConfigsDir)
	b.tmpfs("", "0755", hardened, rootBytesMax, 0)
	b.masks()
	for _, dir := range hostDirs {
		b.host(dir)
	}
	if j.seesOpt() {
		b.opt()
	}
	b.proc("hidepid=2")
	b.cgroups(j)
	b.dev(j.ID)
	b.readOnly("/dev", unix.MS_NOEXEC)
	b.tmpfs("/tmp", "1777", hardened, TmpBytesMax, j.ID)
	b.tmpfs("/run", "0755", hardened, RunBytesMax, j.ID)
	if names != nil {
		b.show("/etc/resolv.conf", names)
	} else if resolvErr == nil && resolv.target != "" {
		b.do("making /etc/resolv.conf", os.MkdirAll(base+filepath.Dir(resolv.target), 0o755))
		b.do("making /etc/resolv.conf", os.WriteFile(base+resolv.target, resolv.content, 0o644))
	}
	if hosts != nil {
		b.show("/etc/hosts", hosts)
	}
	b.mask(append(b.closed("/etc", "/etc/ssl"), hidden...))
	if secretsDir != "" {
		b.mkdir(warden.SecretsDir, 0o755)
		b.mount(secretsDir, warden.SecretsDir, "", unix.MS_BIND, "")
	}
	if len(j.Configs) > 0 {
		b.mkdir(configsHold, 0o700)
		b.attach(configs, configsHold)
		if configsDir != "" {
			b.mount(configsDir, configsHold, "", unix.MS_BIND, "")
		}
	}
	b.do("entering the new root", os.Chdir(base))
	if b.err == nil {
		b.do("changing the root", unix.PivotRoot(".", "."))
	}
	b.base = ""
	b.leaveHost()
	b.mounts(j, user{UID: j.ID, GID: j.ID}, true, secrets != nil || secretsDir != "")
	// Secrets are attached after the task's mounts, because their directory may be inside one of
	// the task's tmpfs mounts.
	if secrets != nil {
		b.mkdir(warden.SecretsDir, 0o755)
		b.attach(secrets, warden.SecretsDir)
	}
	b.configs(j)
	b.close()
	if b.err == nil {
		b.do("making the root read-only", unix.Mount("", "/", "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|hardened, ""))
		b.do("entering /tmp", os.Chdir("/tmp"))
	}
	return b.err
}

// leaveHost unmounts the host's root, which pivot_root left stacked on the task's root. Until then,
// a symlink that climbs to the root with ".." would reach the host's root.
func (b *builder) leaveHost() {
	if b.err == nil {
		b.do("leaving the host's root", unix.Unmount(".", unix.MNT_DETACH))
	}
}

// builder assembles a task's root step by step. After the first error, which it keeps in err, it
// skips the remaining steps.
type builder struct {
	base     string   // path of the new root; prefixed to every target
	hostRoot string   // path of the host's root
	opened   []string // read-only directories that stay writable until close
	// masked is the path of an empty file with mode 0 in the new root. The same path with the
	// suffix ".d" is an empty directory.
	masked  string
	targets mounts.Targets
	err     error
}

func (b *builder) do(op string, err error) {
	if b.err == nil && err != nil {
		b.err = warden.Recode(warden.CodeInternal, op, err)
	}
}

// keep returns a path to dir that stays valid after the new root hides dir. It returns "" if dir is
// "".
func (b *builder) keep(dir string) string {
	if dir == "" {
		return ""
	}
	// The descriptor stays open on purpose. The program does not inherit it.
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	b.do("finding "+dir, err)
	return fmt.Sprintf("/proc/self/fd/%d", fd)
}

func (b *builder) mkdir(path string, mode fs.FileMode) {
	if b.err == nil {
		b.do("making "+path, os.MkdirAll(b.base+path, mode))
	}
}

func (b *builder) file(path string, mode fs.FileMode) {
	if b.err == nil {
		b.do("making "+path, os.WriteFile(b.base+path, nil, mode))
	}
}

func (b *builder) link(target, path string) {
	if b.err == nil {
		b.do("linking "+path, os.Symlink(target, b.base+path))
	}
}

// mount is mount(2) with the target under the new root.
func (b *builder) mount(source, target, kind string, flags uintptr, data string) {
	if b.err == nil {
		b.do("mounting "+cmp.Or(target, "the task's root on "+b.base), unix.Mount(source, b.base+target, kind, flags, data))
	}
}

// attach moves a detached mount to the existing directory path. It does nothing if mount is nil.
func (b *builder) attach(mount *os.File, path string) {
	if b.err == nil && mount != nil {
		b.err = tmpfsmount.Attach(mount, b.base+path)
	}
}

func (b *builder) tmpfs(path, mode string, flags uintptr, size int64, owner int) {
	if path != "" {
		b.mkdir(path, 0o755)
	}
	b.mount("warden", path, "tmpfs", flags, fmt.Sprintf("mode=%s,size=%d,nr_inodes=%d,uid=%d,gid=%d", mode, size, TmpFilesMax, owner, owner))
}

// readOnly makes one mount read-only.
func (b *builder) readOnly(path string, flags uintptr) {
	b.mount("", path, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|hardened|flags, "")
}

// seal makes a mount and all mounts below it read-only, nosuid and nodev.
func (b *builder) seal(path string) {
	if b.err == nil {
		b.do("making "+path+" read-only", unix.MountSetattr(unix.AT_FDCWD, b.base+path, unix.AT_RECURSIVE,
			&unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV}))
	}
}

// host makes one directory of the host visible in the new root, read-only. If dir is a symlink, it
// copies the symlink.
func (b *builder) host(dir string) {
	info, err := os.Lstat(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist) || b.err != nil:
	case err != nil:
		b.do("looking at "+dir, err)
	case info.Mode()&fs.ModeSymlink != 0:
		target, err := os.Readlink(dir)
		b.do("reading "+dir, err)
		b.link(target, dir)
	case info.IsDir():
		b.mkdir(dir, 0o755)
		b.mount(dir, dir, "", unix.MS_BIND|unix.MS_REC, "")
		b.seal(dir)
	}
}

// proc mounts /proc with the given option, or without it if the kernel is too old to support it.
func (b *builder) proc(option string) {
	const flags = hardened | unix.MS_NOEXEC
	b.mkdir("/proc", 0o555)
	if b.err != nil {
		return
	}
	err := unix.Mount("proc", b.base+"/proc", "proc", flags, option)
	if errors.Is(err, unix.EINVAL) {
		err = unix.Mount("proc", b.base+"/proc", "proc", flags, "")
	}
	b.do("mounting /proc", err)
	for _, path := range readOnly {
		if _, err := os.Lstat(b.base + path); err == nil {
			b.mount(b.base+path, path, "", unix.MS_BIND|unix.MS_REC, "")
			b.readOnly(path, unix.MS_NOEXEC)
		}
	}
}

// dev creates /dev. It always includes pseudo-terminals, which an operator's command may need.
func (b *builder) dev(owner int) {
	b.tmpfs("/dev", "0755", hardened|unix.MS_NOEXEC, rootBytesMax, 0)
	b.mkdir("/dev/pts", 0o755)
	b.mount("devpts", "/dev/pts", "devpts", unix.MS_NOSUID|unix.MS_NOEXEC, "newinstance,ptmxmode=0666,mode=0620")
	b.link("pts/ptmx", "/dev/ptmx")
	for _, name := range devices {
		b.file("/dev/"+name, 0o666)
		b.mount(b.hostRoot+"/dev/"+name, "/dev/"+name, "", unix.MS_BIND, "")
	}
	for name, target := range map[string]string{"fd": "/proc/self/fd", "stdin": "/proc/self/fd/0", "stdout": "/proc/self/fd/1", "stderr": "/proc/self/fd/2"} {
		b.link(target, "/dev/"+name)
	}
	b.tmpfs("/dev/shm", "1777", hardened|unix.MS_NOEXEC, ShmBytesMax, owner)
}

// masks creates the empty file and the empty directory that mask mounts over hidden paths.
func (b *builder) masks() {
	b.mkdir(b.masked+".d", 0o555)
	b.file(b.masked, 0)
}

// closed returns the entries of dirs that are not world-readable.
func (b *builder) closed(dirs ...string) (paths []string) {
	for _, dir := range dirs {
		entries, _ := os.ReadDir(b.base + dir)
		for _, e := range entries {
			if info, err := e.Info(); err == nil && info.Mode()&fs.ModeSymlink == 0 && info.Mode().Perm()&0o004 == 0 {
				paths = append(paths, dir+"/"+e.Name())
			}
		}
	}
	return paths
}

// mask hides each path. It covers a file with an empty file of mode 0, and a directory with an
// empty directory.
func (b *builder) mask(paths []string) {
	done := map[string]bool{}
	for _, path := range paths {
		info, err := os.Lstat(b.base + path)
		if err != nil || done[path] || info.Mode()&fs.ModeSymlink != 0 {
			continue
		}
		done[path] = true
		source := b.base + b.masked
		if info.IsDir() {
			source += ".d"
		}
		b.mount(source, path, "", unix.MS_BIND, "")
		b.readOnly(path, unix.MS_NOEXEC)
	}
}

// show mounts a read-only file with the given content over the host's file at path, even if that
// file is a symlink.
func (b *builder) show(path string, content []byte) {
	source := "/." + filepath.Base(path)
	if _, err := os.Lstat(b.base + path); errors.Is(err, fs.ErrNotExist) && b.err == nil {
		b.err = warden.Hint(warden.Errorf(warden.CodeUnsupported, "making the task's "+path, "the node has no such file, and its /etc is read-only for tasks"),
			"create an empty file on the node: touch "+path)
	}
	if b.err != nil {
		return
	}
	b.do("making "+source, os.WriteFile(b.base+source, content, 0o444))
	fd, err := unix.OpenTree(unix.AT_FDCWD, b.base+source, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err == nil {
		const attr = unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV | unix.MOUNT_ATTR_NOEXEC
		err = errors.Join(unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: attr}),
			// Unlike mount(2), MoveMount does not follow a symlink at the target.
			unix.MoveMount(fd, "", unix.AT_FDCWD, b.base+path, unix.MOVE_MOUNT_F_EMPTY_PATH), unix.Close(fd))
	}
	b.do("mounting "+path, err)
}

type resolver struct {
	target  string // the symlink's target in /run; "" if the file is not such a symlink
	content []byte
}

// resolvConf returns the target and the contents of /etc/resolv.conf if it is a symlink into the
// host's /run, which tasks cannot see. Otherwise it returns the zero value.
func resolvConf() (resolver, error) {
	target, err := os.Readlink("/etc/resolv.conf")
	if err != nil {
		return resolver{}, nil // the file is missing or is not a symlink
	}
	if !filepath.IsAbs(target) {
		target = filepath.Join("/etc", target)
	}
	if !strings.HasPrefix(target, "/run/") {
		return resolver{}, nil
	}
	content, err := os.ReadFile("/etc/resolv.conf")
	return resolver{target: target, content: content}, err
}
