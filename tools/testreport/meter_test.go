package main

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// TestMeter wants the time of a detached daemon in the account of the program that started it.
func TestMeter(t *testing.T) {
	m := newMeter()
	if m == nil {
		t.Skip("needs root and a hierarchy of cgroups of version 2")
	}
	// The daemon works until fields 14 and 15 of its stat file add up to one second. `ulimit -t`
	// would count sampled ticks, which are inexact on a busy machine.
	const work = `while read -r stat </proc/$$/stat; set -- $stat; [ $((${14} + ${15})) -lt 100 ]; do :; done`
	runIn(t, m.account("a/busy (units)"), "setsid --fork sh -c '"+work+"'")
	runIn(t, m.account("a/idle (units)"), "true")

	costs := m.costs()
	if len(costs) != 2 {
		t.Fatalf("costs() = %v, want two accounts", costs)
	}
	if busy := costs[0]; busy.name != "a/busy (units)" || busy.used < 900*time.Millisecond {
		t.Errorf("costs()[0] = %v, want a second for a/busy", busy)
	}
	if idle := costs[1]; idle.name != "a/idle (units)" || idle.used > 500*time.Millisecond {
		t.Errorf("costs()[1] = %v, want almost no time for a/idle", idle)
	}
	var out strings.Builder
	m.print(&out, nil)
	wantIn(t, out.String(), "cpu   a/busy (units)  1s\n", "cpu   all test programs and commands  1s\n")

	// The daemon closes its output a moment before it leaves its cgroup.
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); <-time.After(10 * time.Millisecond) {
		m.close()
		if _, err := os.Stat(m.dir); os.IsNotExist(err) {
			return
		}
	}
	t.Errorf("close() has left %s", m.dir)
}

// runIn runs a script in an account, and waits until every process of the script has closed its
// output.
func runIn(t *testing.T, account, script string) {
	t.Helper()
	cmd := exec.Command("sh", "-c", "read start; "+script)
	cmd.Stdout = new(strings.Builder)
	start, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	enter(account, cmd.Process.Pid)
	start.Close()
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
}
