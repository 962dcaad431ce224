package netshare

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"

	"warden/internal/privilege"
	"warden/internal/seccomp"
)

// verb is the argument that makes a program a mounter.
const verb = "internal-shares"

// silenceMax is how long a server may be silent before the node gives up a mount, or the writes of
// a task that is ending.
const silenceMax = 10 * time.Second

// Main runs the mounter and exits, if args ask for one.
func Main(args []string) (handled bool) {
	if len(args) < 2 || args[1] != verb {
		return false
	}
	if runMounter(os.NewFile(3, "daemon")) != nil {
		os.Exit(1)
	}
	os.Exit(0)
	return true
}

// runMounter mounts the shares that the daemon asks for, and returns when the task has let go of
// them.
func runMounter(link *os.File) error {
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return err
	}
	var all []*mounted
	var calls []string
	var r request
	for {
		r = request{}
		if err := receiveJSON(link, &r); err != nil {
			return err
		} else if r.Share == nil {
			break
		}
		m, err := serve(link, r)
		if err != nil {
			return errors.Join(err, sendJSON(link, reply{Error: err.Error()}))
		}
		all, calls = append(all, m), append(calls, callOf(r.Share, r.Addr).String())
		if err := sendJSON(link, reply{}); err != nil {
			return err
		}
	}
	diag, _ := netlink.Dial(unix.NETLINK_SOCK_DIAG, nil) // nil if the kernel has no sock_diag
	if err := restrict(); err != nil {
		return errors.Join(err, send(link, []byte("dropping privileges: "+err.Error()), nil))
	}
	slices.SortFunc(all, func(a, b *mounted) int { return strings.Compare(a.target, b.target) })
	for _, m := range all {
		if err := errors.Join(send(link, []byte(m.target), m.tree), m.tree.Close()); err != nil {
			return err
		}
	}
	text, pidfd, err := receive(link, make([]byte, messageMax))
	if err != nil { // the start has failed before anything used the shares
		return err
	}
	_, lock, err := receive(link, make([]byte, messageMax))
	if err != nil {
		return err
	}
	defer lock.Close() // before the last unmount, which may wait for the server
	w := newWatch(r.Dir)
	for _, m := range all {
		w.add(m.server, m.ask)
	}
	for noted := false; !exits(pidfd, time.Second) && !isEnding(string(text)); {
		// On a full disk, the next turn tries again.
		noted = noted || noteCalls(r.Dir, calls) == nil
		w.note()
	}
	w.stop()
	gone := make(chan struct{})
	go func() { // ends when the task has ended, and the daemon no longer sets it up
		defer close(gone)
		for !exits(pidfd, time.Minute) {
		}
		_, _, _ = receive(link, make([]byte, 1))
	}()
	var releasing sync.WaitGroup
	for _, m := range all {
		releasing.Go(func() { m.release(gone, r.Dir, diag) })
	}
	releasing.Wait()
	return nil
}

// restrict takes from the mounter all that it needed only to mount. It can then start no program,
// make no socket and send no signal. It keeps the host's files, because abort needs a mount point.
func restrict() error {
	return privilege.Restrict(seccomp.Allow(
		unix.SYS_SENDMSG, unix.SYS_RECVMSG, unix.SYS_GETSOCKOPT, // the link
		// notes and /proc
		unix.SYS_OPENAT, unix.SYS_FSTAT, unix.SYS_NEWFSTATAT, unix.SYS_GETDENTS64, unix.SYS_RENAMEAT,
		unix.SYS_FSTATFS, unix.SYS_SYNCFS, unix.SYS_FSPICK, unix.SYS_FSCONFIG, // ask and sync
		unix.SYS_UNSHARE, unix.SYS_MOUNT, unix.SYS_MOVE_MOUNT, unix.SYS_UMOUNT2), // abort
		unix.CAP_SYS_ADMIN,    // abort
		unix.CAP_DAC_OVERRIDE, // sync opens a share that belongs to the task's user
		unix.CAP_NET_ADMIN,    // resetStalled
		unix.CAP_SYS_PTRACE)   // isEnding, if /proc has the option hidepid
}

// serve mounts the share of a request, with the password that follows the request.
func serve(link *os.File, r request) (*mounted, error) {
	var password []byte
	if r.Share.Secret != "" {
		buffer := make([]byte, passwordMax+1)
		defer clear(buffer)
		data, _, err := receive(link, buffer[:passwordMax])
		if err != nil {
			return nil, err
		}
		password = buffer[:len(data)+1] // with the zero that ends a C string
	}
	return mount(r, password)
}

// exits reports whether the process exits within the time.
func exits(pidfd *os.File, within time.Duration) bool {
	n, _ := unix.Poll([]unix.PollFd{{Fd: int32(pidfd.Fd()), Events: unix.POLLIN}}, int(within.Milliseconds()))
	return n > 0
}

// isEnding reports whether every thread of the process is exiting or has been killed. The kernel
// has no event for that state. See proc_pid_stat(5).
func isEnding(pid string) bool {
	const flagsField, pendingField, exiting, killed = 9, 31, 0x4, 1 << (unix.SIGKILL - 1)
	ends := func(path string) bool {
		stat, _ := os.ReadFile(path)
		// from field 3 on
		fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
		if len(fields) <= pendingField-3 {
			return true // the thread is gone
		}
		flags, _ := strconv.ParseUint(fields[flagsField-3], 10, 64)
		pending, _ := strconv.ParseUint(fields[pendingField-3], 10, 64)
		return flags&exiting != 0 || pending&killed != 0
	}
	if !ends(fmt.Sprintf("/proc/%s/task/%[1]s/stat", pid)) {
		return false
	}
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%s/task/*/stat", pid))
	for _, path := range threads {
		if !ends(path) {
			return false
		}
	}
	return true
}
