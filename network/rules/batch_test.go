package rules

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
	"warden/test/wire"
)

// loadable returns a filter in a new namespace that has a stand-in for the VXLAN device.
func loadable(t *testing.T) *filter {
	t.Helper()
	ns := namespace(t)
	cable(t, ns, passing, ns, "peer")
	f := newFilter(ns, false)
	t.Cleanup(f.close)
	return &f
}

// TestKernelRefusesTableFlags checks that load falls back to a table without flags. It requests a
// flag that no kernel knows, just as Linux 6.1 does not know tablePersist. The kernel's error
// replies then overflow the socket.
func TestKernelRefusesTableFlags(t *testing.T) {
	f := loadable(t)
	f.flags |= 1 << 30
	if err := f.load(gateway, newElements()); err != nil || f.flags != 0 || f.isZoneless {
		t.Errorf("load() = %v with flags %#x, isZoneless %v; want nil with no flags and with zones", err, f.flags, f.isZoneless)
	}
}

// TestLongMessageIsRefused checks that pass handles an error reply that is longer than its buffer.
// The kernel echoes the rejected message, which is long if it has many elements.
func TestLongMessageIsRefused(t *testing.T) {
	f := loadable(t)
	b := newBatch()
	b.elements(unix.NFT_MSG_NEWSETELEM, &sets[setPortTasks], make([]element, 100*perMessage))
	if err := f.send(b); !errors.Is(err, unix.ENOENT) {
		t.Errorf("send(elements without a table) = %v, want ENOENT", err)
	}
	if err := f.remove(); err != nil {
		t.Errorf("the next batch = %v, want nil", err)
	}
}

// TestBatchExceedsSendBuffer checks that the error names the sysctl to raise, and that the next
// attempt uses a new socket with a new buffer.
func TestBatchExceedsSendBuffer(t *testing.T) {
	f := loadable(t)
	must(t, f.remove())
	must(t, unix.SetsockoptInt(f.socket, unix.SOL_SOCKET, unix.SO_SNDBUF, 4096))
	if err := f.load(gateway, newElements()); err == nil || !strings.Contains(err.Error(), "sysctl -w net.core.wmem_max=") {
		t.Errorf("load() = %v, want an error that names net.core.wmem_max", err)
	}
	must(t, f.load(gateway, newElements()))
}

// TestUserNamespace loads the filter as the root of a user namespace, as in an unprivileged
// container, with the send buffer that a kernel allows by default.
func TestUserNamespace(t *testing.T) {
	wire.NeedRoot(t)
	const inner = "WARDEN_TEST_USER_NAMESPACE"
	if os.Getenv(inner) != "" {
		f := loadable(t)
		must(t, f.remove())
		must(t, unix.SetsockoptInt(f.socket, unix.SOL_SOCKET, unix.SO_SNDBUF, 212992))
		must(t, f.load(gateway, newElements()))
		return
	}
	root := []syscall.SysProcIDMap{{Size: 1}}
	cmd := exec.Command("/proc/self/exe", "-test.run=^TestUserNamespace$")
	cmd.Env = append(os.Environ(), inner+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER, UidMappings: root, GidMappings: root}
	out, err := cmd.CombinedOutput()
	if _, ran := errors.AsType[*exec.ExitError](err); ran {
		t.Errorf("in a user namespace: %v\n%s", err, out)
	} else if err != nil {
		t.Skipf("needs user namespaces: %v", err)
	}
}
