package e2e

import (
	"crypto/x509"
	"slices"
	"testing"
	"time"

	"warden/test/testcluster"
)

// TestCompanyCA lets nginx serve company.pem to a client that trusts only the company's root. No
// call may fail through a renewal, a restart of the daemon, a new CA and both kinds of eviction.
//
// The client calls the task on w1. The evicted worker runs another service, because the tasks of an
// evicted node are meant to end.
func TestCompanyCA(t *testing.T) {
	t.Parallel()
	s := newCompanySite(t)
	m := s.m1

	t.Log("the first CA")
	first := s.sign("--dns", companyDomain)
	s.installP7B(first)
	// A third of this lifetime is short enough to wait for, and the rest outlasts a busy machine.
	m.Ctl("swarm", "update", "--identity-ttl", "45s")
	s.createNginx("web", "--identity-files", "on-change=signal:HUP")
	leaf := s.awaitLeaf("web", first, nil)
	task := m.Ctl("service", "ps", "-q", "web")
	endCalls := s.keepCalling("web")

	t.Log("a renewal")
	s.awaitLeaf("web", first, leaf)
	// From here on, only the events renew a leaf.
	m.Ctl("swarm", "update", "--identity-ttl", "72h")
	leaf = s.awaitServed("web", first, func(c *x509.Certificate) bool { return time.Until(c.NotAfter) > time.Hour })
	s.createNginx("restarts", "--identity-files", "on-change=restart", "--update-monitor", "1s")
	s.createNginx("reloads", "--reload-cmd", "nginx -e stderr -c /reloads.conf -s reload")
	m.Ctl("service", "create", "--detach", "--name", "robbed", "--network", "none", "--constraint", "node.hostname==w2",
		"--identity-dns", "robbed."+companyDomain, "--stop-grace-period", "0s", "host", "sleep", "1000")
	s.awaitLeaf("restarts", first, nil)
	s.awaitLeaf("reloads", first, nil)
	s.wantListsToCover()

	t.Log("a restart of the worker's daemon")
	s.w1.Stop()
	s.w1.Start()
	if got := s.taskFile("web", "company.pem"); !got[0].Equal(leaf) {
		t.Errorf("after the restart, company.pem has the serial %X, want still %X", got[0].SerialNumber, leaf.SerialNumber)
	}

	t.Log("a new CA")
	second := s.sign()
	s.install(second)
	s.awaitEveryServer(second)
	s.wantListsToCover()

	t.Log("the eviction of a worker")
	if got := s.taskFile("robbed", "company.pem"); !slices.Equal(got[0].DNSNames, []string{"robbed." + companyDomain}) {
		t.Errorf("the names in the company.pem of robbed = %v, want only its own", got[0].DNSNames)
	}
	wantWords(t, "the worker's eviction", s.evict("w2", second), "company certificates of tasks: valid")
	m.Ctl("service", "rm", "robbed")
	s.awaitExposed()

	t.Log("the eviction of a manager")
	neverInstalled := s.sign()
	wantWords(t, "the manager's eviction", s.evict("m2", second), "replace the company CA", serialOf(first), serialOf(second))
	s.awaitExposed(first, second)
	s.wantRefusal("no request", "identity", "company", "install", s.writePEM("late.pem", neverInstalled))
	s.wantRefusal("still signs", "identity", "company", "revoked", serialOf(second))

	t.Log("a new CA, and the revocation of the stolen ones")
	third := s.sign()
	s.install(third)
	s.awaitEveryServer(third)
	s.awaitExposed(first, second)
	m.Ctl("identity", "company", "revoked", serialOf(first))
	s.awaitExposed(second)
	m.Ctl("identity", "company", "revoked", serialOf(second))
	s.awaitExposed()
	s.wantListsToCover(first, second)

	endCalls()
	if got := m.Ctl("service", "ps", "-q", "web"); got != task {
		t.Errorf("the tasks of web =\n%swant still\n%s", got, task)
	}
	testcluster.NoFailedTask(t, m.Ctl("service", "ps", "web", "restarts", "reloads"))
	s.wantRecords(map[string]int{"request company CA": 4, "install company CA": 3, "forget revoked company CA": 2})
}
