package netshare

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"warden"
	"warden/internal/thread"
	"warden/taskspec"
)

// mounted is a share that the mounter has mounted. Both mounts are detached.
type mounted struct {
	server  string
	address netip.AddrPort
	target  string
	tree    *os.File // for the task
	root    *os.File // for the mounter
}

// attributes maps the options that belong to a mount, not to its file system.
var attributes = map[string]int{
	"noexec": unix.MOUNT_ATTR_NOEXEC, "noatime": unix.MOUNT_ATTR_NOATIME, "nodiratime": unix.MOUNT_ATTR_NODIRATIME,
	"nosymfollow": unix.MOUNT_ATTR_NOSYMFOLLOW,
}

// retransMax bounds how often CIFS repeats a request. The kernel sleeps uninterruptibly between the
// attempts, so a large number would act like the option hard, which a CIFS share cannot have.
const retransMax = 10

// kernelOptions returns the share's options with those that the node adds.
func kernelOptions(s *taskspec.Share, addr string) map[string]string {
	options := maps.Clone(s.Options)
	options["source"], options["addr"] = s.String(), addr
	if _, readOnly := options["ro"]; readOnly {
		delete(options, "rw")
	}
	if s.Type == taskspec.ShareNFS {
		// Without sec, the server could choose Kerberos, and the mount would use the node's keys.
		options["sec"], options["nosharecache"] = "sys", ""
		options["vers"] = cmp.Or(options["vers"], "3") // the default of mount(2), and so of Docker
		return options
	}
	options["nosharesock"], options["nodfs"] = "", ""
	// The kernel gives up a silent server after three intervals. Its default is a minute.
	options["echo_interval"] = cmp.Or(options["echo_interval"], "10")
	delete(options, "guest") // only mount.cifs(8) acts on it
	// Further channels would go to any address that the server names.
	delete(options, "multichannel")
	options["max_channels"] = "1"
	if n, _ := strconv.Atoi(options["retrans"]); n > retransMax {
		options["retrans"] = strconv.Itoa(retransMax)
	}
	if options["username"] == "" {
		options["sec"] = "none"
	}
	return options
}

// mount mounts a share. password is nil, or ends with a zero byte.
func mount(r request, password []byte) (*mounted, error) {
	fs, err := unix.Fsopen(r.Share.Type, unix.FSOPEN_CLOEXEC)
	if errors.Is(err, unix.ENODEV) {
		return nil, fmt.Errorf("the kernel of this node does not support %s", r.Share.Type)
	} else if err != nil {
		return nil, os.NewSyscallError("fsopen", err)
	}
	defer unix.Close(fs)
	if err := reach(r.Share, r.Addr); err != nil {
		return nil, err
	}
	options, attrs := kernelOptions(r.Share, r.Addr.String()), unix.MOUNT_ATTR_NOSUID|unix.MOUNT_ATTR_NODEV
	// The source comes first, because CIFS takes an address from it.
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(options)), func(name string) bool { return name == "source" })
	for _, name := range slices.Insert(names, 0, "source") {
		switch value := options[name]; {
		case attributes[name] != 0:
			attrs |= attributes[name]
		case value == "":
			err = unix.FsconfigSetFlag(fs, name)
		default:
			err = unix.FsconfigSetString(fs, name, value)
		}
		if err != nil {
			return nil, fmt.Errorf("the kernel refuses the option %s: %w%s%s", name, err, kernelSays(fs), tlsAdvice(r.Share))
		}
	}
	if password != nil {
		// The call of package unix would leave copies of the password in memory.
		key := []byte("password\x00")
		if _, _, errno := unix.Syscall6(unix.SYS_FSCONFIG, uintptr(fs), unix.FSCONFIG_SET_STRING,
			uintptr(unsafe.Pointer(&key[0])), uintptr(unsafe.Pointer(&password[0])), 0, 0); errno != 0 {
			return nil, fmt.Errorf("the kernel refuses the password: %w", errno)
		}
	}
	if err := unix.FsconfigCreate(fs); err != nil {
		return nil, fmt.Errorf("%w%s%s%s", err, kernelSays(fs), tlsAdvice(r.Share), advice(r.Share.Type, err))
	}
	whole, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, attrs)
	if err != nil {
		return nil, os.NewSyscallError("fsmount", err)
	}
	defer unix.Close(whole)
	m := &mounted{server: r.Share.Server, address: netip.AddrPortFrom(r.Addr, portOf(r.Share)), target: r.Target}
	return m, privately(whole, func() (err error) {
		if err := checkTLS(r.Share); err != nil {
			return err
		}
		if m.root, err = clone(whole, ""); err == nil {
			m.tree, err = clone(whole, r.Subpath)
		}
		return err
	})
}

// kernelSays returns the file system's first message about a failure, as a suffix for an error.
func kernelSays(fs int) string {
	text := make([]byte, 256)
	if n, _ := unix.Read(fs, text); n > len("e ") {
		return fmt.Sprintf(" (%q)", strings.TrimSpace(string(text[len("e "):n])))
	}
	return ""
}

// advice returns the usual cause of a failed mount, as a suffix for an error.
func advice(kind string, err error) string {
	switch {
	case errors.Is(err, unix.ENOENT):
		return "; the server has no such share for this node"
	case errors.Is(err, unix.EACCES) && kind == taskspec.ShareCIFS:
		return "; check the user and the password"
	case errors.Is(err, unix.EACCES), errors.Is(err, unix.EPERM):
		return "; check that the server exports the path to this node"
	case errors.Is(err, unix.EPROTONOSUPPORT), errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.ECONNREFUSED):
		return "; check that the server runs, and offers the version in the option vers"
	}
	return ""
}

// point is where privately attaches a mount. Any folder that every node has would do.
const point = "/sys"

// privately calls f on a thread with a mount namespace of its own, in which the detached mount is
// attached at point. The kernel clones and unmounts only attached mounts.
func privately(mount int, f func() error) error {
	return thread.Run(func() error {
		if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
			return os.NewSyscallError("unshare", err)
		}
		if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
			return os.NewSyscallError("mount", err)
		}
		if err := unix.MoveMount(mount, "", unix.AT_FDCWD, point, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
			return os.NewSyscallError("move_mount", err)
		}
		return f()
	})
}

// clone returns a detached mount of a folder in an attached mount, or of the whole mount.
func clone(mount int, folder string) (*os.File, error) {
	if folder != "" {
		how := &unix.OpenHow{Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_XDEV}
		dir, err := unix.Openat2(mount, folder, how)
		if err != nil {
			return nil, fmt.Errorf("opening the folder %s of the share: %w", warden.Clip(folder), err)
		}
		defer unix.Close(dir)
		mount = dir
	}
	fd, err := unix.OpenTree(mount, "", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_EMPTY_PATH)
	if err != nil {
		return nil, os.NewSyscallError("open_tree", err)
	}
	return os.NewFile(uintptr(fd), "share"), nil
}

// ask makes a call that the kernel never answers from its cache, and may wait for ever.
func (m *mounted) ask() error { return unix.Fstatfs(int(m.root.Fd()), new(unix.Statfs_t)) }
