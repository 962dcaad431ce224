package e2e

import (
	"strings"
	"testing"

	"warden/test/testcluster"
)

// A deployer ends the exposure of a guarded zone's services, and needs no signature for that.
func TestTasksThatMayTrustAStolenCAStayListed(t *testing.T) {
	w := newWorkday(t)
	m := w.manager
	for name, files := range map[string]string{"cache": "mode=0400", "proxy": "on-change=self"} {
		w.Ctl(strings.Fields(createInPCI + "--name " + name +
			" --identity-files " + files + " host sleep 1000")...)
	}
	tasks := func(service string) string {
		return m.Ctl("service", "ps", "-q", "--filter", "desired-state=running", service)
	}
	cache, proxy := tasks("cache"), tasks("proxy")

	_, stderr, _ := m.Try("identity", "rotate", "--overlap", "1h")
	wantWords(t, "a rotation with a short overlap", stderr, "may refuse the new CA: cache;")
	wantWords(t, "the end of the rotation", m.Ctl("identity", "rotate", "--compromised"),
		"may still trust it: cache, proxy.", "`wardenctl identity restart`")
	wantWords(t, "identity status", w.Ctl("identity", "status"), "Exposed:        cache, proxy;")
	wantWords(t, "status", w.Ctl("status"), "against cache.1", "against proxy.1")

	w.signs(0, "proxy", "identity vouch proxy")
	w.signs(0, "cache", "identity restart")
	if tasks("cache") == cache || tasks("proxy") != proxy {
		t.Errorf("want a new task only for cache:\n%s", m.Ctl("service", "ps", "cache", "proxy"))
	}
	if status := m.Ctl("status"); strings.Contains(status, "a thief") {
		t.Errorf("status after both answers:\n%s", status)
	}
	wantWords(t, "the audit log", m.Ctl("audit", "ls", "--operator", "dana"), "vouch for service", "restart exposed tasks")

	// After the next theft, `identity restart` waits for the rotation. It also restarts proxy,
	// because vouching does not cover a later theft.
	// The wording differs if the rotation has already ended when the command asks for its state.
	wantWords(t, "a detached rotation", m.Ctl("identity", "rotate", "--compromised", "--detach"), "A thief can", "use the old CA")
	w.signs(0, "cache\nproxy", "identity restart")
	testcluster.NoFailedTask(t, m.Ctl("service", "ps", "cache", "proxy"))
}
