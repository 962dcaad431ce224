package bed

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"warden/test/testcluster"
)

// shutdownTime is how long Shutdown waits between SIGTERM and SIGKILL. It covers the default grace
// period of a task.
const shutdownTime = 12 * time.Second

// Shutdown sends SIGTERM to all processes of the host, as an init does, and then cuts the power.
func (h *Host) Shutdown() {
	h.b.t.Helper()
	h.b.note("shut %s down", h.Name)
	h.signalAll(syscall.SIGTERM)
	began := time.Now()
	testcluster.Await(h.b.t, time.Minute, func() error {
		if time.Since(began) > shutdownTime {
			return nil
		}
		return h.idle()
	})
	h.PowerOff()
}

// PowerOff takes the host off the network and kills all its processes, until Boot. The disk keeps
// everything that was written, synced or not: test/powerloss tests the loss of unsynced writes.
func (h *Host) PowerOff() {
	h.b.t.Helper()
	if h.engine != nil || h.isRelayed || h.lacksIPv4 {
		h.b.t.Fatalf("%s cannot boot again: it has an engine, a delay or no IPv4 address", h.Name)
	}
	h.b.note("power %s off", h.Name)
	if _, err := h.b.wire.run("", "ip", "link", "delete", h.port); err != nil {
		h.b.t.Fatal(err)
	}
	testcluster.Await(h.b.t, time.Minute, func() error {
		h.signalAll(syscall.SIGKILL)
		return h.idle()
	})
	if h.daemon.ended != nil {
		<-h.daemon.ended
	}
}

func (h *Host) signalAll(s syscall.Signal) {
	h.b.t.Helper()
	if err := h.ns.client.Call("Holder.KillAll", s, nil); err != nil {
		h.b.t.Fatalf("%s to all processes of %s: %v", s, h.Name, err)
	}
}

// idle returns an error unless process 1 is the host's only process.
func (h *Host) idle() error {
	if found, _ := filepath.Glob(filepath.Join(h.Root(), "proc/[0-9]*")); len(found) > 1 {
		return fmt.Errorf("%s still runs %d processes", h.Name, len(found)-1)
	}
	return nil
}

// Boot starts a host that is off, but not its daemon. The host keeps its disk, its address, its
// clock and the faults of its paths. It has a new boot ID, and none of its earlier devices, rules,
// mounts or cgroups, so Bed.Echo has to be repeated.
func (h *Host) Boot() {
	h.b.t.Helper()
	h.b.note("boot %s", h.Name)
	if err := h.boot(); err != nil {
		h.b.t.Fatalf("booting %s: %v", h.Name, err)
	}
}

func (h *Host) boot() error {
	fresh, err := newNamespace(hostNamespaces)
	if err != nil {
		return err
	}
	old, oldRoot, oldState := h.ns, h.Root(), h.State()
	h.bootMu.Lock()
	h.ns = fresh
	h.bootMu.Unlock()
	if h.diskSize > 0 {
		err = h.copyDisk(oldState)
	}
	if err == nil && h.system != nil {
		err = h.system.mount(oldRoot)
	}
	old.end()
	if err = errors.Join(err, removeCgroupsOf(h.dir), h.newBootID()); err != nil {
		return err
	}
	h.b.mu.Lock()
	defer h.b.mu.Unlock()
	h.b.apply([]*Host{h})
	if err := h.plugIn(); err != nil || len(h.b.clients) == 0 {
		return err
	}
	return h.useRouter()
}

// copyDisk gives the host a disk with the files of an earlier one. A tmpfs ends with its mount
// namespace.
func (h *Host) copyDisk(from string) error {
	if err := WithDisk(h.diskSize)(h); err != nil {
		return err
	}
	return copyTree(from, h.State())
}

// copyTree copies the content of a folder with owners, holes and sockets, but without its mounts.
func copyTree(from, to string) error {
	if out, err := exec.Command("cp", "--archive", "--one-file-system", from+"/.", to).CombinedOutput(); err != nil {
		return fmt.Errorf("copying the disk: %w: %s", err, out)
	}
	return nil
}

func (h *Host) newBootID() error {
	path := filepath.Join(h.dir, "boot_id")
	id := fmt.Sprintf("%08x-0000-4000-8000-%012x\n", rand.Uint32(), rand.Uint64()>>16)
	if err := os.WriteFile(path, []byte(id), 0o644); err != nil {
		return err
	}
	return h.ns.client.Call("Holder.SetBootID", path, nil)
}

// KillAll signals all other processes of the holder's process namespace.
func (h *Holder) KillAll(s syscall.Signal, _ *int) error {
	if os.Getpid() != 1 {
		return errors.New("the holder has no process namespace of its own")
	}
	if err := syscall.Kill(-1, s); !errors.Is(err, syscall.ESRCH) {
		return err
	}
	return nil
}

// SetBootID makes the host read its boot ID from a file.
func (h *Holder) SetBootID(path string, _ *int) error {
	// The kernel lets a user namespace mount /proc only if another /proc is mounted with none of
	// its files covered. The bind mount below covers a file, so a second /proc is mounted first.
	whole := filepath.Join(filepath.Dir(path), "proc")
	if err := errors.Join(os.MkdirAll(whole, 0o700), unix.Mount("proc", whole, "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "")); err != nil {
		return err
	}
	return os.NewSyscallError("mount", unix.Mount(path, "/proc/sys/kernel/random/boot_id", "", unix.MS_BIND, ""))
}
