package upgrade

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestNodesWithoutIPv6 allows IPv6 in a zone with two workers that cannot have it: one runs the
// fifth release, and root has turned IPv6 off on the other. Both keep serving IPv4, and get no IPv6
// clients. Once they can, their running tasks get such clients too.
func TestNodesWithoutIPv6(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	client := b.Client("client")
	client.Patience(patience)
	m, off := b.Host("m1", bed.WithIPv6()), b.Host("four")
	old := b.Host("old", bed.WithIPv6(), bed.WithPrograms(released(t, fifthRelease)))
	hosts := []*bed.Host{m, off, old}
	b.Echo(m, off, old, client)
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
	// A client that is passed to one of the workers would hang.
	if l := client.Load(m.At(bed.IPv6, 80))(); l.Failures > 0 || len(l.Answers) != 1 {
		t.Errorf("%d IPv6 calls failed, and the tasks %v answered, want only the manager's\n%s", l.Failures, l.Answers, strings.Join(l.Failed, "\n"))
	}
	if a, err := client.Call("tcp", old.At(bed.IPv6, 80)); !strings.Contains(fmt.Sprint(err), "refused") {
		t.Errorf("an IPv6 call of the old node = %+v, %v, want a refusal", a, err)
	}
	onOff("grep 1 " + setting)

	old.Stop()
	old.Programs = testcluster.Bin(t)
	old.Start()
	awaitTasks(old, bed.IPv6, 2)
	onOff("echo 0 >" + setting)
	awaitTasks(m, bed.IPv6, len(hosts))
	if now := m.Ctl("service", "ps", "--quiet", "web"); now != before {
		t.Errorf("the tasks =\n%swant\n%s", now, before)
	}
}
