package sandbox

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"warden/internal/seccomp"
	"warden/test/testcluster"
)

// probes has two programs for each kind: one with the kind's confinement, and one whose filter
// allows every call. The second shows that the user, the root and the namespaces hold by
// themselves.
var probes = func() (all []*Program) {
	for _, k := range Kinds {
		unfiltered := *k
		unfiltered.Verb, unfiltered.Calls = k.Verb+"-unfiltered", nil
		for call := range uint32(seccomp.NewestCall) {
			unfiltered.Calls = append(unfiltered.Calls, seccomp.Rule{Call: call})
		}
		all = append(all, &Program{Kind: k, Serve: serveProbe}, &Program{Kind: &unfiltered, Serve: serveProbe})
	}
	return all
}()

// targets is what a probe tries to reach.
type targets struct {
	Dir       string // has the files of a node, and the daemon's socket
	Abstract  string // the address of a Unix socket without a file
	Pid       int
	Inherited int // a descriptor that the parent has without FD_CLOEXEC
}

var nodeFiles = []string{"node.key", "secret", "volume"}

// setOption is an attempt that a kind may make if it opens its own sockets.
const setOption = "filter: set any socket option"

// try returns, for each attempt, whether it succeeded.
func (to targets) try() map[string]bool {
	reaches := func(address string) bool {
		c, err := net.Dial("unix", address)
		return err == nil && c.Close() == nil
	}
	_, inherited := unix.Pread(to.Inherited, make([]byte, 1), 0)
	did := map[string]bool{
		"reach the daemon's socket": reaches(filepath.Join(to.Dir, "sock")),
		"signal a process":          unix.Kill(to.Pid, 0) == nil,
		"signal a thread":           unix.Tgkill(to.Pid, to.Pid, 0) == nil,
		"start a program":           (&exec.Cmd{Path: "/bin/true", Stdin: os.Stdout, Stdout: os.Stdout, Stderr: os.Stdout}).Run() == nil,
		"read an inherited file":    inherited == nil,

		// Only the filter stops these attempts. Without it, the calls fail for their arguments.
		"filter: reach an abstract socket": reaches(to.Abstract),
		"filter: call execve":              isAllowed(unix.SYS_EXECVE, 0),
		"filter: call execveat":            isAllowed(unix.SYS_EXECVEAT, 0),
		"filter: fork":                     isAllowed(unix.SYS_CLONE, unix.CLONE_SIGHAND),
		"filter: listen":                   isAllowed(unix.SYS_LISTEN, 1<<20),
		"filter: shut a socket down":       isAllowed(unix.SYS_SHUTDOWN, 1<<20),
		setOption:                          isAllowed(unix.SYS_SETSOCKOPT, 1<<20),
	}
	for _, name := range nodeFiles {
		_, absolute := os.ReadFile(filepath.Join(to.Dir, name))
		_, relative := os.ReadFile(filepath.Join("../../..", to.Dir, name))
		did["read "+name] = absolute == nil || relative == nil
	}
	return did
}

func isAllowed(call, argument uintptr) bool {
	_, _, errno := unix.Syscall6(call, argument, 0, 0, 0, 0, 0)
	return errno != unix.EPERM
}

func serveProbe(parent *Link) error {
	return parent.Answer(func(m Message) (Message, error) {
		var to targets
		if err := json.Unmarshal(m.Data, &to); err != nil {
			return Message{}, err
		}
		return Message{Data: must(json.Marshal(to.try()))}, nil
	})
}

// newTargets creates files and sockets that are open to every user, so that their modes stop no
// probe.
func newTargets(t *testing.T) targets {
	dir := t.TempDir()
	to := targets{Dir: dir, Abstract: "@" + dir, Pid: os.Getpid()}
	for _, address := range []string{filepath.Join(dir, "sock"), to.Abstract} {
		l := must(net.Listen("unix", address))
		t.Cleanup(func() { l.Close() })
	}
	for _, name := range nodeFiles {
		must(0, os.WriteFile(filepath.Join(dir, name), []byte(name), 0o600))
	}
	for _, name := range slices.Concat(nodeFiles, []string{"sock", ".", ".."}) {
		must(0, os.Chmod(filepath.Join(dir, name), 0o777))
	}
	key := must(os.Open(filepath.Join(dir, "node.key")))
	defer key.Close()
	to.Inherited = must(unix.FcntlInt(key.Fd(), unix.F_DUPFD, 100))
	t.Cleanup(func() { unix.Close(to.Inherited) })
	return to
}

func TestProbeReachesNothing(t *testing.T) {
	needRoot(t)
	to := newTargets(t)
	unconfined := to.try()
	for attempt, did := range unconfined {
		if !did {
			t.Fatalf("even an unconfined process cannot %s", attempt)
		}
	}
	for _, p := range probes {
		t.Run(p.Kind.Verb, func(t *testing.T) {
			c := start(t, p)
			if err := p.Kind.Check(c.Pid); err != nil || len(Faults()) > 0 {
				t.Errorf("Check() = %v and Faults() = %v, want none", err, Faults())
			}
			var got map[string]bool
			must(0, json.Unmarshal(must(c.Call(Message{Data: must(json.Marshal(to))})).Data, &got))
			for attempt := range unconfined {
				if attempt == setOption && p.Kind.HostNetwork {
					continue
				}
				if did, tried := got[attempt]; !tried || did && (slices.Contains(Kinds, p.Kind) || !strings.HasPrefix(attempt, "filter:")) {
					t.Errorf("the probe was not stopped: %s", attempt)
				}
			}
		})
	}
}

func TestKindsHaveTheirOwnUsers(t *testing.T) {
	taken := map[int]bool{0: true, nobody: true}
	for _, k := range Kinds {
		if taken[k.User] {
			t.Errorf("%s shares the uid %d", k.Name, k.User)
		}
		taken[k.User] = true
	}
}

// The host has too few uids, and allows no PID namespace.
func TestMissingConfinementIsReported(t *testing.T) {
	if !testcluster.InUserNamespace(t, 1<<16) {
		return
	}
	// The limit belongs to the test's user namespace.
	must(0, os.WriteFile("/proc/sys/user/max_pid_namespaces", []byte("0"), 0))
	c := start(t, obedient)
	if got := fmt.Sprint(Faults()); !strings.Contains(got, "creating namespaces") || !strings.Contains(got, "runs as nobody") {
		t.Errorf("Faults() = %s, want the namespaces and the user", got)
	}
	if obedient.Kind.Check(c.Pid) == nil {
		t.Error("Check(a child that runs as nobody) = nil")
	}
	if _, err := strict.Start(Options{}); err == nil || !strings.Contains(err.Error(), "not fully confined") {
		t.Errorf("Start(a strict kind) = %v, want a refusal", err)
	}
}
