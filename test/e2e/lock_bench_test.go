package e2e

import (
	"fmt"
	"testing"

	"warden/test/testcluster"
)

// BenchmarkUnlockAfterKill measures `swarm unlock` and one `secret create` on a sole manager that
// was killed while it ran 500 tasks. The manager applies its log again while it adopts the tasks.
func BenchmarkUnlockAfterKill(b *testing.B) {
	const tasks = 500
	testcluster.Root(b)
	m := testcluster.New(b).Host("m")
	key := unlockKeyText.FindString(m.Ctl("swarm", "init", "--autolock", "--availability", "active"))
	m.Ctl("service", "create", "--detach", "--name", "many", "--replicas", fmt.Sprint(tasks), "host", "sleep", "3600")
	testcluster.AwaitRunning(b, m, "many", tasks)
	before := m.Ctl("service", "ps", "--quiet", "many")
	for i := 0; b.Loop(); i++ {
		b.StopTimer()
		m.Kill()
		m.Start()
		b.StartTimer()
		m.CtlIn(key, "swarm", "unlock")
		m.CtlIn("value", "secret", "create", fmt.Sprint("s", i), "-")
	}
	testcluster.AwaitRunning(b, m, "many", tasks)
	if after := m.Ctl("service", "ps", "--quiet", "many"); after != before {
		b.Errorf("the tasks after the restarts =\n%s\nwant the same as before:\n%s", after, before)
	}
}
