package process

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"warden"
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

// base is where the new root is put together. It lies in the mount namespace of the task, over the host's own /tmp.
const base = "/tmp"

// hostDirs are the parts of the host that a task sees, read-only, where they exist. Each may be a link, as /bin is to usr/bin.
var hostDirs = []string{"/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32", "/etc"}

// hidden and hiddenKernel are masked wherever they exist; so is each entry of /etc and /etc/ssl of the host that not everybody may
// read. The task's uid could not open these anyway.
var (
	hidden = append([]string{"/etc/shadow", "/etc/shadow-", "/etc/gshadow", "/etc/gshadow-", "/etc/sudoers", "/etc/krb5.keytab",
		"/etc/ssh", "/etc/ssl/private", "/etc/sudoers.d", "/etc/warden"}, hiddenKernel...)
	hiddenKernel = []string{"/proc/kcore", "/proc/keys", "/proc/key-users", "/proc/kmsg", "/proc/latency_stats", "/proc/sched_debug", "/proc/sysrq-trigger",
		"/proc/timer_list", "/proc/kpagecount", "/proc/kpageflags", "/proc/kpagecgroup", "/proc/acpi", "/proc/scsi", "/proc/bus", "/proc/fs",
		"/sys/firmware", "/sys/devices/virtual/powercap"}
	devices  = []string{"null", "zero", "full", "random", "urandom"}
	readOnly = []string{"/proc/sys", "/proc/irq"}
)

const hardened = unix.MS_NOSUID | unix.MS_NODEV

// enterHost makes the root of a task of the image host in the calling process's own mount namespace and changes to it.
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
	b.proc("hidepid=2")
	b.dev(j.ID, j.Container.TTY)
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
	b.mounts(j.Mounted, user{UID: j.ID, GID: j.ID}, true, j.files(secrets != nil || secretsDir != ""))
	if secrets != nil { // they may be in memory that was mounted just now
		b.mkdir(warden.SecretsDir, 0o755)
		b.attach(secrets, warden.SecretsDir)
	}
	b.configs(j.Configs)
	b.close()
	if b.err == nil {
		b.do("making the root read-only", unix.Mount("", "/", "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|hardened, ""))
		b.do("entering /tmp", os.Chdir("/tmp"))
	}
	return b.err
}

// files returns where the task has secrets and configs.
func (j initJob) files(secrets bool) []string {
	if secrets {
		return append([]string{warden.SecretsDir}, j.Configs...)
	}
	return j.Configs
}

// leaveHost takes the host's root away, which is on top of the task's until then: a link that leads up to the root with ".." would lead to the host's.
func (b *builder) leaveHost() {
	if b.err == nil {
		b.do("leaving the host's root", unix.Unmount(".", unix.MNT_DETACH))
	}
}

// builder does one step after the other until one fails.
type builder struct {
	base     string   // where the new root is; its paths are below it
	hostRoot string   // where the host's root is
	opened   []string // folders that could not be written, and can until close
	masked   string   // an empty file of mode 0 in the new root; with ".d" behind it, an empty folder
	err      error
}

func (b *builder) do(op string, err error) {
	if b.err == nil && err != nil {
		b.err = warden.Recode(warden.CodeInternal, op, err)
	}
}

// keep returns a path that leads to the directory also when the new root hides it; "" of "".
func (b *builder) keep(dir string) string {
	if dir == "" {
		return ""
	}
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0) // it closes with the start of the program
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

// attach moves a detached mount, if there is one, to a folder that is there.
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

// seal makes a mount and those under it read-only and takes suid and devices from them.
func (b *builder) seal(path string) {
	if b.err == nil {
		b.do("making "+path+" read-only", unix.MountSetattr(unix.AT_FDCWD, b.base+path, unix.AT_RECURSIVE,
			&unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV}))
	}
}

// host shows one part of the host.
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

// proc mounts /proc, with an option that older kernels do not know.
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

// dev makes /dev, with pseudo-terminals where the task is to have one.
func (b *builder) dev(owner int, terminals bool) {
	b.tmpfs("/dev", "0755", hardened|unix.MS_NOEXEC, rootBytesMax, 0)
	names := devices
	if terminals {
		names = append(slices.Clone(names), "tty")
		b.mkdir("/dev/pts", 0o755)
		b.mount("devpts", "/dev/pts", "devpts", unix.MS_NOSUID|unix.MS_NOEXEC, "newinstance,ptmxmode=0666,mode=0620")
		b.link("pts/ptmx", "/dev/ptmx")
	}
	for _, name := range names {
		b.file("/dev/"+name, 0o666)
		b.mount(b.hostRoot+"/dev/"+name, "/dev/"+name, "", unix.MS_BIND, "")
	}
	for name, target := range map[string]string{"fd": "/proc/self/fd", "stdin": "/proc/self/fd/0", "stdout": "/proc/self/fd/1", "stderr": "/proc/self/fd/2"} {
		b.link(target, "/dev/"+name)
	}
	b.tmpfs("/dev/shm", "1777", hardened|unix.MS_NOEXEC, ShmBytesMax, owner)
}

// masks makes what mask puts over files and folders.
func (b *builder) masks() {
	b.mkdir(b.masked+".d", 0o555)
	b.file(b.masked, 0)
}

// closed returns what not everybody may read in these folders.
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

// mask hides what must not be read: a file becomes an empty one of mode 0, a directory an empty one.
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

// show mounts a read-only file of our own on a file of the host, also where that is a link.
func (b *builder) show(path string, content []byte) {
	source := "/." + filepath.Base(path)
	if _, err := os.Lstat(b.base + path); errors.Is(err, fs.ErrNotExist) && b.err == nil {
		b.err = warden.Hint(warden.Errorf(warden.CodeUnsupported, "making the task's "+path, "the node has no such file, and its /etc is read-only for tasks"),
			"make an empty one on the node: touch "+path)
	}
	if b.err != nil {
		return
	}
	b.do("making "+source, os.WriteFile(b.base+source, content, 0o444))
	fd, err := unix.OpenTree(unix.AT_FDCWD, b.base+source, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err == nil {
		const attr = unix.MOUNT_ATTR_RDONLY | unix.MOUNT_ATTR_NOSUID | unix.MOUNT_ATTR_NODEV | unix.MOUNT_ATTR_NOEXEC
		err = errors.Join(unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: attr}),
			unix.MoveMount(fd, "", unix.AT_FDCWD, b.base+path, unix.MOVE_MOUNT_F_EMPTY_PATH), unix.Close(fd)) // a link is not followed
	}
	b.do("mounting "+path, err)
}

type resolver struct {
	target  string // path in the task's /run, "" where /etc has the file itself
	content []byte
}

// resolvConf returns what /etc/resolv.conf leads to where it is a link into the host's /run, which tasks do not see.
func resolvConf() (resolver, error) {
	target, err := os.Readlink("/etc/resolv.conf")
	if err != nil {
		return resolver{}, nil // a file, or none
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
