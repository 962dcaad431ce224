package e2e

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"warden/test/testcluster"
)

// TestNetworkFollowsARestoredManager: the only manager goes back to a backup. Its nodes know a
// later state, and give it up.
func TestNetworkFollowsARestoredManager(t *testing.T) {
	t.Parallel()
	_, hosts, client := networkBed(t)
	m, backup := hosts[0], filepath.Join(t.TempDir(), "raft")
	log := filepath.Join(m.State(), "raft")
	replace := func(to, from string) {
		m.Stop()
		if out, err := exec.Command("sh", "-c", `rm -rf "$0" && cp -a "$1" "$0"`, to, from).CombinedOutput(); err != nil {
			t.Fatalf("copying %s: %v: %s", from, err, out)
		}
		m.Start()
		testcluster.Await(t, limit, func() error {
			if _, stderr, code := m.Try("node", "ls"); code != 0 {
				return fmt.Errorf("node ls: %s", stderr)
			}
			return nil
		})
	}
	replace(backup, log)
	for i := range 50 { // more changes than follow the restore
		m.Ctl("zone", "create", fmt.Sprint("z", i))
	}
	serve(m, "lost", 1, "-p", "80:80")
	for _, h := range hosts {
		callers(t, client, "tcp", h.IP+":80", 1, client.IP)
	}

	replace(log, backup)
	serve(m, "web", 3, "-p", "81:80")
	for _, h := range hosts {
		callers(t, client, "tcp", h.IP+":81", 3, client.IP)
		if a, err := client.Call("tcp", h.IP+":80"); err == nil {
			t.Errorf("%s answers at the port of a service that the backup does not have: %+v", h.Name, a)
		}
	}
}
