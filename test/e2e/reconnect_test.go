package e2e

import (
	"strings"
	"testing"
	"time"

	"warden/test/testcluster"
)

// A guarded worker is off while its only manager is replaced, the root CA is rotated, and its own
// certificate expires. The operator runs the commands that `status` prints.
func TestAWorkerMissesTheReplacementOfAllManagers(t *testing.T) {
	s := newGuardedSite(t)
	s.m.Ctl("swarm", "update", "--cert-expiry", "10s")
	oldID := s.m.ID()
	w, m := s.c.Host("w"), s.c.Host("m2")
	w.Ctl(s.join(s.pin)...)
	s.awaitNewestEntry(w)
	w.Stop()
	expired := time.Now().Add(10 * time.Second)
	awaitUnder(t, s.m, s.m.Ctl("swarm", "ca", "--rotate", "-d", "--deadline", "1s"), s.m)

	m.Join(s.m.Token("manager"), s.m)
	testcluster.AwaitCount(t, m, "Reachable", 1, "node", "ls")
	old := strings.Fields(s.m.Ctl("swarm", "reconnect-command"))
	testcluster.AwaitSuccess(t, m, "node", "rm", "--force", oldID)
	s.m.Stop()
	testcluster.Until(t, "the worker's certificate has expired", func() bool { return time.Now().After(expired) })

	w.Start()
	advice := func(h *testcluster.Host, marker string) (command []string) {
		t.Helper()
		testcluster.AwaitTrue(t, h.Name+" says: "+marker, func() bool {
			stdout, stderr, _ := h.Try("status")
			if strings.Contains(stdout+stderr, marker) {
				command = firstCommand(t, stdout+stderr, marker)
			}
			return command != nil
		})
		return command
	}
	m.Ctl(advice(m, "knows no present manager")...)
	s.refused(w, "swarm reconnect-command", "swarm", "reconnect", m.Address)
	s.refused(w, "[wrong-key]", append(old[1:len(old)-1], m.Address)...)
	printed := m.Ctl(advice(w, "were replaced")...)
	w.Ctl(strings.Fields(printed)[1:]...)
	testcluster.AwaitSuccess(t, m, advice(w, "waits for approval")...)
	testcluster.AwaitSuccess(t, w, "status")
	testcluster.AwaitSuccess(t, m, "status")
	s.awaitNewestEntry(w)
}
