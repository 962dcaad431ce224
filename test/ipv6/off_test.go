package ipv6

import (
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestANodeWithoutIPv6 allows IPv6 in a zone with a worker on which root has turned IPv6 off. The
// worker keeps serving IPv4, and gets no IPv6 clients. Once it can, its running task gets such
// clients too.
func TestANodeWithoutIPv6(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	client := b.Client("client")
	client.Patience(20 * time.Second)
	m, off := b.Host("m1", bed.WithIPv6()), b.Host("four")
	hosts := []*bed.Host{m, off}
	b.Echo(m, off, client)
	const setting = "/proc/sys/net/ipv6/conf/all/disable_ipv6"
	onOff := func(script string) {
		t.Helper()
		if _, err := off.Run("sh", "-ec", script); err != nil {
			t.Fatal(err)
		}
	}
	onOff("echo 1 >" + setting)
	for _, h := range hosts {
		h.Start()
	}
	b.Form(hosts[:1], hosts[1:])
	m.Ctl("node", "update", "--availability", "active", m.Name)
	m.Ctl("service", "create", "--detach=false", "--update-monitor", "1s", "--name", "web", "--mode", "global", "-p", "80:80",
		"host", bed.EchoPath, "serve", "web", "80")
	before := m.Ctl("service", "ps", "--quiet", "web")
	awaitTasks := func(at *bed.Host, f bed.Family, n int) {
		t.Helper()
		bed.AwaitTasks(t, time.Minute, n, at.At(f, 80), func() (bed.Answer, error) { return client.Call("tcp", at.At(f, 80)) })
	}

	m.Ctl("zone", "update", "--ipv6", "allow", "default")
	awaitTasks(m, bed.IPv6, 1)
	testcluster.AwaitOutput(t, m, `tasks on four have none, because .*off`, "status")
	for _, h := range hosts {
		awaitTasks(h, bed.IPv4, len(hosts))
	}
	// A client that is passed to the worker would hang.
	if l := client.Load(m.At(bed.IPv6, 80))(); l.Failures > 0 || len(l.Answers) != 1 {
		t.Errorf("%d IPv6 calls failed, and the tasks %v answered, want only the manager's\n%s", l.Failures, l.Answers, strings.Join(l.Failed, "\n"))
	}
	onOff("grep 1 " + setting)

	onOff("echo 0 >" + setting)
	awaitTasks(m, bed.IPv6, len(hosts))
	if now := m.Ctl("service", "ps", "--quiet", "web"); now != before {
		t.Errorf("the tasks =\n%swant\n%s", now, before)
	}
}
