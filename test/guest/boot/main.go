// Command boot is process 1 of a guest (package guest). It makes a root of the machine's files
// under an overlay whose upper layer is in the guest's memory, and runs the guest's jobs there:
// itself, or as the only service that systemd starts.
//
// Of the machine the guest can change one folder, the one that its first argument names, where it
// writes how the jobs ended. It never starts a service of the machine: all units that are enabled
// there, and all generators, are gone before systemd sees them.
package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"warden/test/guest"
)

func main() {
	for _, v := range environment {
		name, value, _ := strings.Cut(v, "=")
		if err := os.Setenv(name, value); err != nil {
			panic(err) // no name is empty
		}
	}
	var err error
	if os.Getpid() == 1 {
		err = boot(os.Args[1])
	} else {
		err = work()
	}
	fmt.Println("guest:", err) // neither returns without one
	powerOff()
}

// boot makes the root and becomes systemd, or runs the jobs.
func boot(dir string) error {
	g, err := read(dir)
	if err != nil {
		return err
	}
	// The timer slack belongs to this thread, which becomes systemd or starts the jobs.
	runtime.LockOSThread()
	if err := unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(g.TimerSlackNs), 0, 0, 0); err != nil {
		return os.NewSyscallError("setting the timer slack", err)
	}
	if g.Own {
		if err := unix.Unshare(unix.CLONE_NEWCGROUP); err != nil {
			return os.NewSyscallError("unshare", err)
		}
		if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
			return os.NewSyscallError("leaving the mounts of the machine", err)
		}
		// what systemd does not do in one would change the machine
		environment = append(environment, "container=warden-guest")
	} else {
		for _, module := range []string{"fs/overlayfs/overlay.ko", "drivers/net/veth.ko", "drivers/net/tun.ko", "drivers/block/loop.ko"} {
			if err := load(module); err != nil {
				return err
			}
		}
	}
	_, err = os.Stat(g.Disk + "/upper")
	hasBooted := g.Disk != "" && err == nil
	if err := enterOverlay(dir, g); err != nil {
		return err
	}
	if g.Disk != "" {
		if err := newBootID(); err != nil {
			return err
		}
	}
	if g.Systemd {
		if !hasBooted {
			if err := installUnits(g.Disk == ""); err != nil {
				return err
			}
		}
		return syscall.Exec("/lib/systemd/systemd", []string{"systemd", "--show-status=no"}, environment)
	}
	if err := unix.Mount("cgroup2", "/sys/fs/cgroup", "cgroup2", 0, ""); err != nil {
		return os.NewSyscallError("mounting cgroup2", err)
	}
	return work()
}

var environment = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "TMPDIR=/run/tmp"}

// enterOverlay changes the root to the machine's files, of which changes stay in memory. In a
// container nothing of the kernel can be changed but what belongs to its namespaces.
func enterOverlay(dir string, g guest.Guest) error {
	isContainer := g.Own
	const top = "/run" // a folder that each machine has
	if err := unix.Mount("guest", top, "tmpfs", 0, "mode=755"); err != nil {
		return os.NewSyscallError("mounting a tmpfs", err)
	}
	root, disk := top+"/root", cmp.Or(g.Disk, top)
	for _, d := range []string{disk + "/upper", disk + "/work", root} {
		if err := os.MkdirAll(d, 0o755); err != nil {
			return err
		}
	}
	if err := unix.Mount("guest", root, "overlay", 0, "lowerdir=/,upperdir="+disk+"/upper,workdir="+disk+"/work"); err != nil {
		return os.NewSyscallError("mounting the overlay", err)
	}
	type mount struct {
		source, target, kind, data string
		flags                      uintptr
	}
	devices, shared := mount{"devtmpfs", "/dev", "devtmpfs", "", 0}, mount{"hostfs", guest.Shared, "hostfs", dir, 0}
	if isContainer {
		devices, shared = mount{"tmpfs", "/dev", "tmpfs", "mode=755", 0}, mount{dir, guest.Shared, "", "", unix.MS_BIND}
	}
	mounts := []mount{{"proc", "/proc", "proc", "", 0}, {"sysfs", "/sys", "sysfs", "", 0}, devices, {"devpts", "/dev/pts", "devpts", "newinstance,ptmxmode=0666", 0},
		{"tmpfs", "/dev/shm", "tmpfs", "mode=1777", 0}, {"tmpfs", "/run", "tmpfs", "mode=755", 0}, shared}
	if isContainer {
		for _, path := range []string{"/proc/sys", "/proc/sysrq-trigger", "/proc/irq", "/proc/bus"} {
			if _, err := os.Stat(path); err != nil {
				continue // this kernel does not have it
			}
			mounts = append(mounts, mount{root + path, path, "", "", unix.MS_BIND})
			if path == "/proc/sys" {
				mounts = append(mounts, mount{root + path + "/net", path + "/net", "", "", unix.MS_BIND})
			}
			mounts = append(mounts, mount{"", path, "", "", unix.MS_REMOUNT | unix.MS_BIND | unix.MS_RDONLY})
		}
		mounts = append(mounts, mount{"", "/sys", "", "", unix.MS_REMOUNT | unix.MS_BIND | unix.MS_RDONLY}, mount{"cgroup2", "/sys/fs/cgroup", "cgroup2", "", 0},
			// whole, without which no user namespace of a task could mount one
			mount{"proc", "/run/proc", "proc", "", 0})
	}
	for _, m := range mounts {
		if _, err := os.Stat(root + m.target); errors.Is(err, fs.ErrNotExist) {
			if err := os.MkdirAll(root+m.target, 0o755); err != nil {
				return err
			}
		}
		if err := unix.Mount(m.source, root+m.target, m.kind, m.flags, m.data); err != nil {
			return os.NewSyscallError("mounting "+m.target, err)
		}
	}
	if isContainer {
		if err := devicesOf(root + "/dev"); err != nil {
			return err
		}
	}
	for name, target := range map[string]string{"fd": "/proc/self/fd", "stdin": "fd/0", "stdout": "fd/1", "stderr": "fd/2"} {
		_ = os.Symlink(target, root+"/dev/"+name) // it may be there
	}
	if err := os.Mkdir(root+"/run/tmp", 0o777|os.ModeSticky); err != nil {
		return err
	}
	if err := os.Chdir(root); err != nil {
		return err
	}
	if err := unix.PivotRoot(".", "."); err != nil {
		return os.NewSyscallError("pivot_root", err)
	}
	if err := unix.Unmount(".", unix.MNT_DETACH); err != nil {
		return os.NewSyscallError("umount", err)
	}
	if err := os.Chdir("/"); err != nil {
		return err
	}
	return loopback()
}

// newBootID gives the container its own boot ID, so that its programs notice a reboot.
func newBootID() error {
	id, err := os.ReadFile("/proc/sys/kernel/random/uuid")
	if err != nil {
		return err
	}
	if err := os.WriteFile("/run/boot_id", id, 0o444); err != nil {
		return err
	}
	return os.NewSyscallError("mounting boot_id", unix.Mount("/run/boot_id", "/proc/sys/kernel/random/boot_id", "", unix.MS_BIND, ""))
}

// devicesOf makes the devices that a container has.
func devicesOf(dev string) error {
	if err := os.Mkdir(dev+"/net", 0o755); err != nil {
		return err
	}
	for _, d := range []struct {
		name         string
		major, minor uint32
	}{{"null", 1, 3}, {"zero", 1, 5}, {"full", 1, 7}, {"random", 1, 8}, {"urandom", 1, 9}, {"tty", 5, 0}, {"net/tun", 10, 200}} {
		path := dev + "/" + d.name
		if err := errors.Join(unix.Mknod(path, unix.S_IFCHR|0o666, int(unix.Mkdev(d.major, d.minor))), os.Chmod(path, 0o666)); err != nil {
			return fmt.Errorf("making %s: %w", path, err)
		}
	}
	return os.Symlink("pts/ptmx", dev+"/ptmx")
}

// load loads a module of the kernel, where the kernel's package has put it.
func load(name string) error {
	var u unix.Utsname
	if err := unix.Uname(&u); err != nil {
		return err
	}
	module, err := os.Open("/usr/lib/uml/modules/" + unix.ByteSliceToString(u.Release[:]) + "/kernel/" + name)
	if err != nil {
		return err
	}
	defer module.Close()
	return os.NewSyscallError("loading "+name, unix.FinitModule(int(module.Fd()), "", 0))
}

// loopback sets the interface lo up.
func loopback() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	r, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	r.SetUint16(unix.IFF_UP)
	return os.NewSyscallError("setting lo up", unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, r))
}

// vendorUnits are those that systemd starts here of all that it or a package of the machine would.
var vendorUnits = []string{"systemd-journald.service", "systemd-journald.socket", "systemd-journald-dev-log.socket"}

// installUnits disables what is enabled on the machine. With hasJobs, it enables the service that
// runs the jobs.
func installUnits(hasJobs bool) error {
	for _, dir := range []string{"/etc/systemd/system", "/etc/systemd/system-generators", "/usr/lib/systemd/system-generators", "/lib/systemd/system-generators",
		"/usr/local/lib/systemd"} {
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
	}
	for _, dir := range []string{"/usr/lib/systemd/system", "/lib/systemd/system"} {
		for _, kind := range []string{"wants", "requires", "upholds"} {
			links, err := filepath.Glob(dir + "/*." + kind + "/*")
			if err != nil {
				return err
			}
			for _, link := range links {
				if !slices.Contains(vendorUnits, filepath.Base(link)) {
					if err := os.Remove(link); err != nil && !errors.Is(err, os.ErrNotExist) {
						return err
					}
				}
			}
		}
	}
	const etc = "/etc/systemd/system"
	wants := etc + "/multi-user.target.wants"
	if err := os.MkdirAll(wants, 0o755); err != nil {
		return err
	}
	if err := os.Symlink("/lib/systemd/system/multi-user.target", etc+"/default.target"); err != nil || !hasJobs {
		return err
	}
	service := "[Service]\nExecStart=/run/boot\nDelegate=yes\nEnvironment=" + strings.Join(environment, " ") + "\n"
	if err := os.WriteFile(etc+"/guest.service", []byte(service), 0o644); err != nil {
		return err
	}
	self, err := os.ReadFile("/proc/self/exe")
	if err == nil {
		err = os.WriteFile("/run/boot", self, 0o755)
	}
	if err != nil {
		return err
	}
	return os.Symlink("../guest.service", filepath.Join(wants, "guest.service"))
}

func read(dir string) (g guest.Guest, err error) {
	b, err := os.ReadFile(dir + "/guest.json")
	if err == nil {
		err = json.Unmarshal(b, &g)
	}
	return g, err
}

// work runs the jobs one after the other and ends the guest.
func work() error {
	g, err := read(guest.Shared)
	if err != nil {
		return err
	}
	for _, job := range g.Jobs {
		out, err := os.Create(filepath.Join(guest.Shared, job.Name+".out"))
		if err != nil {
			return err
		}
		cmd := exec.Command(job.Args[0], job.Args[1:]...)
		cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.Env = "/", out, out, append(append(os.Environ(), guest.Var+"=1"), job.Env...)
		status := "ok"
		if err := cmd.Run(); err != nil {
			status = err.Error()
		}
		if err := errors.Join(out.Close(), os.WriteFile(filepath.Join(guest.Shared, job.Name+".status"), []byte(status), 0o644)); err != nil {
			return err
		}
	}
	if g.Systemd {
		journal, err := exec.Command("journalctl", "--no-pager", "--output=short-monotonic").CombinedOutput()
		if err := errors.Join(err, os.WriteFile(filepath.Join(guest.Shared, "journal"), journal, 0o644)); err != nil {
			return err
		}
	}
	if g.ShutDown {
		return syscall.Exec("/bin/systemctl", []string{"systemctl", "start", "--no-block", "--job-mode=replace-irreversibly", "poweroff.target"}, environment)
	}
	return errors.New("the jobs are done")
}

func powerOff() {
	unix.Sync()
	_ = unix.Reboot(unix.LINUX_REBOOT_CMD_POWER_OFF)
}
