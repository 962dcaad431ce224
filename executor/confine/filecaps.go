package confine

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// programDirs lists the directories in which distributions install programs.
var programDirs = []string{"/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"}

// IgnoreFileCapabilities lets programs start whose file capabilities exceed the bit mask
// capabilities, such as Debian's ping. The kernel refuses to run such a program, unless its mount
// has the flag nosuid. Most of these programs work without the capability.
//
// If setuid is false, the whole root gets the flag. Otherwise each such program in the usual
// directories is mounted on itself, read-only and with the flag. The calling thread must be in the
// task's mount namespace. The task must have neither a running program nor its volumes yet, so that
// nobody can change the files in the meantime.
func IgnoreFileCapabilities(capabilities uint64, setuid bool) error {
	if !setuid {
		return restrict("/", unix.MS_NOSUID)
	}
	for _, dir := range programDirs {
		if resolved, _ := filepath.EvalSymlinks(dir); resolved != dir {
			continue // such as /bin, if it is a link to /usr/bin
		}
		entries, _ := os.ReadDir(dir)
		for _, e := range entries {
			path := filepath.Join(dir, e.Name())
			if !e.Type().IsRegular() || demanded(path)&^capabilities == 0 {
				continue
			}
			if err := unix.Mount(path, path, "", unix.MS_BIND, ""); err != nil {
				return fmt.Errorf("mounting %q: %w", path, err)
			}
			if err := restrict(path, unix.MS_NOSUID|unix.MS_RDONLY); err != nil {
				return err
			}
		}
	}
	return nil
}

// demanded returns the capabilities without which the kernel does not run the program at path.
func demanded(path string) uint64 {
	// struct vfs_ns_cap_data in linux/capability.h consists of 32-bit words: the flags, the lower
	// halves of the permitted and inheritable sets, their upper halves, and a uid.
	const effective = 1
	var data [24]byte
	if _, err := unix.Lgetxattr(path, "security.capability", data[:]); err != nil || data[0]&effective == 0 {
		return 0
	}
	return uint64(binary.LittleEndian.Uint32(data[4:])) | uint64(binary.LittleEndian.Uint32(data[12:]))<<32
}

// restrict adds flags to the mount at path, and keeps its other flags. statfs(2), mount(2) and
// mount_setattr(2) use the same bits for read-only, nosuid, nodev and noexec.
func restrict(path string, flags uintptr) error {
	err := unix.MountSetattr(unix.AT_FDCWD, path, 0, &unix.MountAttr{Attr_set: uint64(flags)})
	if errors.Is(err, unix.ENOSYS) { // before Linux 5.12
		var fs unix.Statfs_t
		if err = unix.Statfs(path, &fs); err == nil {
			kept := uintptr(fs.Flags) & (unix.MS_RDONLY | unix.MS_NODEV | unix.MS_NOEXEC)
			err = unix.Mount("", path, "", unix.MS_REMOUNT|unix.MS_BIND|flags|kept, "")
		}
	}
	if err != nil {
		return fmt.Errorf("mounting %q with nosuid: %w", path, err)
	}
	return nil
}
