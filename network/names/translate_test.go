package names

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"
)

// TestNamespaceOfAnotherUser checks that a task gets answers in a network namespace that belongs to
// its own user namespace, as with NET_RAW or on an engine that remaps users.
func TestNamespaceOfAnotherUser(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root makes network namespaces")
	}
	holder := exec.Command("sleep", "1000")
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER | unix.CLONE_NEWNET}
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	file, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", holder.Process.Pid))
	_ = holder.Process.Kill()
	_ = holder.Wait() // reports the signal
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	ns := namespace{file}
	if err := newCluster(t, "").confined.Serve(taskIn("asker", "10.192.3.2", "front"), ns.path()); err != nil {
		t.Fatal(err)
	}
	for _, protocol := range []string{"udp", "tcp"} {
		ns.do(t, func() {
			answer, _, err := (&dns.Client{Net: protocol, Timeout: time.Minute}).Exchange(new(dns.Msg).SetQuestion("blog.", dns.TypeA), "127.0.0.11:53")
			if err != nil || summary(answer) != "10.200.0.2" {
				t.Errorf("asking for blog over %s = %v, %v, want 10.200.0.2", protocol, answer, err)
			}
		})
	}
}
