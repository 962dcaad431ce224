package upgrade

import (
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestUpgradeConfinesBothExecutors upgrades two nodes, of which one has an engine. Their tasks
// keep their connections to each other while both tunnels are replaced.
func TestUpgradeConfinesBothExecutors(t *testing.T) {
	t.Parallel()
	bed.NeedEngine(t)
	fromLastAnd(t, []string{fourthRelease}, upgradeBothExecutors)
}

func upgradeBothExecutors(t *testing.T, release string) {
	const image = "127.0.0.1:5999/warden-bed-echo:1"
	b, old := bed.New(t), bed.WithPrograms(released(t, release))
	m, w := b.Hosts([]string{"m1"}, old)[0], b.Hosts([]string{"w1"}, old, bed.WithEngine())[0]
	w.Import(image, b.Echo(m, w))
	b.Form([]*bed.Host{m}, []*bed.Host{w})
	m.Ctl("node", "update", "--availability", "active", m.Name)
	m.Ctl("network", "create", "--internal", "back")
	for h, program := range map[*bed.Host][2]string{m: {"host", bed.EchoPath}, w: {image, "/echo"}} {
		m.Ctl("service", "create", "--detach", "--name", "on-"+h.Name, "--constraint", "node.hostname=="+h.Name, "--network", "back",
			"--env", "ECHO_TIMEOUT="+patience.String(), program[0], program[1], "serve", "web", "80")
	}
	var ends []func() error
	connect := func() {
		for from, to := range map[*bed.Host]*bed.Host{m: w, w: m} {
			testcluster.Until(t, "the task serves", func() bool { return len(from.Servers("web")) == 1 })
			testcluster.Await(t, time.Minute, func() error {
				_, end, err := from.Servers("web")[0].Open("on-" + to.Name + ":80")
				if err == nil {
					ends = append(ends, end)
				}
				return err
			})
		}
	}
	connect()

	for _, h := range []*bed.Host{m, w} {
		h.Stop()
		h.Programs = testcluster.Bin(t)
		h.Start()
		testcluster.Await(t, time.Minute, func() error { return checkTunnels(h) })
	}
	table, err := bed.ProcessTable("../..")
	if err != nil {
		t.Fatal(err)
	}
	// The other node keeps its old supervisor for as long as the task runs.
	testcluster.Await(t, time.Minute, func() error {
		_, err := w.MatchProcesses(table)
		return err
	})
	connect()
	for _, end := range ends {
		if err := end(); err != nil {
			t.Errorf("a connection broke: %v", err)
		}
	}
	if release != fourthRelease { // Later releases confine their supervisors.
		return
	}
	testcluster.AwaitOutput(t, m, `on m1, .* unconfined supervisors: "they belong to on-m1"`, "status")
	m.Ctl("service", "update", "--detach", "--force", "on-m1")
	testcluster.Until(t, "the note has ended", func() bool { return !strings.Contains(awaitStatus(t, m), "unconfined supervisors") })
}
