package dashboard

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"unsafe"

	"github.com/chromedp/chromedp"
	"golang.org/x/sys/unix"
)

// chromiumVar is the environment variable that makes the test binary call execChromium.
const chromiumVar = "WARDEN_TEST_EXEC_CHROMIUM"

// execChromium replaces this process with a Chromium that cannot open a NETLINK_ROUTE socket. It
// returns only if it fails.
//
// Chromium watches the machine's addresses through such a socket. At each change, Chromium aborts
// its pending requests with ERR_NETWORK_CHANGED, even requests to 127.0.0.1. Other tests change the
// addresses whenever they start a container or create a network.
func execChromium() error {
	path, err := exec.LookPath("chromium")
	if err != nil {
		return err
	}
	const (
		load  = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS
		equal = unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K
		// These are offsets in struct seccomp_data on a little-endian machine.
		number, domain, protocol = 0, 16, 32
	)
	// Each comparison that fails jumps to the last instruction.
	filter := []unix.SockFilter{
		{Code: load, K: number}, {Code: equal, K: unix.SYS_SOCKET, Jf: 5},
		{Code: load, K: domain}, {Code: equal, K: unix.AF_NETLINK, Jf: 3},
		{Code: load, K: protocol}, {Code: equal, K: unix.NETLINK_ROUTE, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPROTONOSUPPORT)},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}
	runtime.LockOSThread() // The filter applies to one thread, which must also call Exec.
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_SPEC_ALLOW, uintptr(unsafe.Pointer(&program))); errno != 0 {
		return errno
	}
	return unix.Exec(path, append([]string{path}, os.Args[1:]...), os.Environ())
}

// The exec happens in init, because init runs on the main thread. Only that thread has the
// parent-death signal, which ends Chromium if the test is killed.
func init() {
	if os.Getenv(chromiumVar) != "" {
		fmt.Fprintln(os.Stderr, "starting Chromium:", execChromium())
		os.Exit(1)
	}
}

func TestBrowserWatchesNoAddresses(t *testing.T) {
	needChromium(t)
	pid := chromedp.FromContext(newTab(t, "").ctx).Browser.Process().Pid
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	if len(files) == 0 {
		t.Fatalf("the browser's process %d has no open files", pid)
	}
	isOpen := map[string]bool{}
	for _, file := range files {
		target, _ := os.Readlink(file) // The browser may have closed the file.
		isOpen[target] = true
	}
	sockets, err := os.ReadFile("/proc/net/netlink")
	check(t, err)
	for line := range strings.Lines(string(sockets)) {
		columns := strings.Fields(line)
		protocol, inode := columns[1], columns[len(columns)-1]
		if protocol == strconv.Itoa(unix.NETLINK_ROUTE) && isOpen["socket:["+inode+"]"] {
			t.Errorf("the browser has a NETLINK_ROUTE socket, want none: %s", line)
		}
	}
}
