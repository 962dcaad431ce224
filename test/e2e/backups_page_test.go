package e2e

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/oidctest"
	"warden/test/testcluster"
)

// passwords returns the value of the secret db-password in each process of the service web.
func passwords(hosts ...*bed.Host) map[string]string {
	values := map[string]string{}
	for _, h := range hosts {
		for _, s := range h.Servers("web") {
			value, _ := os.ReadFile(filepath.Join(h.Root(), "proc", fmt.Sprint(s.PID), "root/run/secrets/db-password"))
			values[fmt.Sprint(h.Name, " ", s.Task, " ", s.PID)] = string(value)
		}
	}
	return values
}

// awaitPasswords waits until n processes of web have the value, and no others run.
func awaitPasswords(t *testing.T, n int, value string, hosts ...*bed.Host) (got map[string]string) {
	t.Helper()
	testcluster.Await(t, limit, func() error {
		if got = passwords(hosts...); !slices.Equal(slices.Collect(maps.Values(got)), slices.Repeat([]string{value}, n)) {
			return fmt.Errorf("the tasks have %v, want %d with %q", got, n, value)
		}
		return nil
	})
	return got
}

// shell runs a command line on the host, and ends the test if the command fails.
func shell(t testing.TB, h *bed.Host, dir, line string) string {
	t.Helper()
	out, err := h.Shell(dir, line)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// serveWeb starts a task of web with the password "old" on each worker.
func serveWeb(t *testing.T, b *bed.Bed, m *bed.Host, workers []*bed.Host) {
	b.Echo(workers...)
	shell(t, m, "/", "printf old | wardenctl secret create db-password -")
	serve(m, "web", len(workers), "-p", "80:80", "--secret", "source=db-password,on-change=none")
}

// TestBackupsPage: after a restore with an export, no task restarts or changes before the resume,
// the renewed node keeps its identity, and the removed node gets nothing.
func TestBackupsPage(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	client := b.Client("client")
	b.Echo(client)
	m, w := b.Cluster(3, 3)
	m4 := b.Hosts([]string{"m4"})[0]
	page := openPage(t, "operate/backups.md", append(slices.Concat(m, w), m4))
	serveWeb(t, b, m[0], w)
	known := awaitPasswords(t, 2, "old", w[:2]...)
	id := m[0].Ctl("node", "ls", "-q", "--filter", "name=w1")

	page.run("Back up")
	page.run("The cluster changes")
	before := awaitPasswords(t, 3, "n3w", w[:2]...)
	callers(t, client, "tcp", w[0].IP+":80", 3, client.IP)
	for _, h := range m {
		h.Kill()
		if err := os.RemoveAll(filepath.Join(h.State(), "raft")); err != nil {
			t.Fatal(err)
		}
	}
	page.run("Restore")
	page.run("Approve and check")
	m4.Kill()
	m4.Start()
	b.AwaitReady(m4, 3)
	if got := passwords(w...); !maps.Equal(got, before) {
		t.Errorf("the tasks during the hold = %v, want %v", got, before)
	}
	callers(t, client, "tcp", w[0].IP+":80", 3, client.IP)

	page.run("Resume")
	after := awaitPasswords(t, 3, "n3wer", w...)
	for task := range known {
		if after[task] == "" {
			t.Errorf("task %s of the backup was restarted: %v", task, after)
		}
	}
	callers(t, client, "tcp", w[1].IP+":80", 3, client.IP)
	if got := m4.Ctl("node", "ls", "-q", "--filter", "name=w1"); got != id || id == "" {
		t.Errorf("the ID of w1 = %q, want %q", got, id)
	}
	// A further manager gets the restored state and the whole audit log.
	m4.Ctl("node", "promote", "w2")
	testcluster.Await(t, limit, func() error {
		if out, err := m4.Shell("/", "wardenctl audit verify"); err != nil || strings.Count(out, " same") != 2 {
			return fmt.Errorf("audit verify = %s, %v; want two equal copies", out, err)
		}
		return nil
	})
}

// providerOn serves an identity provider on the host's loopback address, and returns its URL.
func providerOn(t *testing.T, h *bed.Host) string {
	l, err := h.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := oidctest.New("http://" + l.Addr().String())
	server := &http.Server{Handler: p}
	go server.Serve(l) // ends with Close
	t.Cleanup(func() { server.Close() })
	return p.URL
}

// TestRestoreWithoutAnExport: the only manager is restored on its own host, with a split unlock key
// and an offline root. A renewed node is approved by its key. A node that was removed after the
// backup is not approved, and stays out after the resume. The printed step applies the cluster's
// file during the hold.
func TestRestoreWithoutAnExport(t *testing.T) {
	t.Parallel()
	b, dir := bed.New(t), t.TempDir()
	hosts := b.Hosts([]string{"m1", "renewed", "removed"})
	m, renewed, removed := hosts[0], hosts[1], hosts[2]
	shell(t, m, dir, "echo passphrase | wardenctl swarm init --autolock --shares 3 --threshold 2 --root-out root.key")
	renewed.Join(m.Token("worker"), m)
	removed.Join(m.Token("worker"), m)
	b.AwaitReady(m, 3)
	serveWeb(t, b, m, hosts[1:])
	shell(t, m, dir, "wardenctl oidc add corp --issuer "+providerOn(t, m)+" && wardenctl operator create leaver --role auditor && "+
		"wardenctl operator create team --role admin --oidc corp:sub=1 --subject CN=team")
	shell(t, m, dir, "wardenctl backup key -q >key && wardenctl backup create cluster.age")
	shell(t, m, dir, "wardenctl oidc add forge --issuer "+providerOn(t, m)+" && wardenctl operator rm leaver && "+
		"wardenctl zone create shop && wardenctl zone update --exec forbid default && wardenctl swarm update --audit-retention 500d && "+
		"wardenctl operator create ci --role deployer --zone shop --oidc forge:sub=2 && wardenctl swarm export >cluster.yml")

	const newCA = "echo passphrase | wardenctl swarm ca --rotate --root-in root.key"
	removed.Stop()
	m.Ctl("node", "rm", "--force", "removed")
	shell(t, m, dir, newCA+" && printf lost | wardenctl secret rotate db-password -")
	awaitPasswords(t, 2, "lost", renewed)
	refused := func(line, want string) {
		t.Helper()
		if out, err := m.Shell(dir, line); err == nil || !strings.Contains(out, want) {
			t.Fatalf("%s = %v, %s; want a refusal with %q", line, err, out, want)
		}
	}
	const restore = "warden restore -i key cluster.age"
	refused(restore, "another daemon runs")
	refused(restore+" --state-dir other", "managers of this cluster are up")
	m.Kill()
	refused(restore, "this host is or was a node")
	shell(t, m, dir, restore+" --dry-run | grep 'would be refused.*is or was a node'")
	refused("head -c -1 cluster.age >cut.age; warden restore -i key --state-dir other cut.age", "cut short")
	refused(restore+" --state-dir other --as renewed", "is a worker")
	shell(t, m, dir, restore+" --state-dir other --dry-run && test ! -e other")
	shell(t, m, dir, `rm -r "$WARDEN_STATE_DIR"/raft "$WARDEN_STATE_DIR"/identity && `+restore+" >report && grep -q -e --root-in report")
	m.Start()
	shell(t, m, dir, "grep WDNSHR report | tail -n 2 | wardenctl swarm unlock")
	shell(t, m, dir, newCA+" --detach")

	apply := strings.TrimSpace(shell(t, m, dir, "grep -o 'wardenctl swarm apply.*' report"))
	refused(apply, "the plan widens access")
	plan := shell(t, m, dir, apply+" --yes && wardenctl swarm export | cmp - cluster.yml")
	for _, back := range []string{"issuer forge", "operator ci", "oidc: forge:sub=2", "oidc: corp:sub=1", "subject: CN=team"} {
		if !strings.Contains(plan, "+ "+back+"  (widens access)") {
			t.Errorf("%s printed\n%s\nwant %q marked as widening", apply, plan, back)
		}
	}

	nodes := []string{"node", "ls", "--format", "{{.Hostname}} {{.Status}}"}
	testcluster.AwaitOutput(t, m, `renewed Waiting \(new key\)`, nodes...)
	if out := m.Ctl("node", "approve", "--all"); out != "" {
		t.Fatalf("node approve --all approved %s", out)
	}
	removed.Start()
	testcluster.AwaitOutput(t, m, `removed Waiting\n`, nodes...)
	if _, stderr, code := removed.Try("swarm", "join", "--token", m.Token("worker"), m.Address()); code == 0 || !strings.Contains(stderr, "only an operator") {
		t.Fatalf("an approval by token = exit %d, %s; want a refusal", code, stderr)
	}
	refused("wardenctl node approve renewed --key "+strings.Repeat("0", 64), "waits with another key")
	key := strings.TrimSpace(shell(t, renewed, dir, "wardenctl status 2>/dev/null | sed -n 's/^Key://p'"))
	if out := shell(t, m, dir, "wardenctl node approve renewed"); len(key) != 64 || !strings.Contains(out, key) {
		t.Errorf("node approve printed %q, want the node's key %q", out, key)
	}
	b.AwaitReady(m, 2)
	refused("wardenctl swarm resume", "not ready, so their tasks would start again elsewhere: removed")
	refused("wardenctl node promote renewed", "takes no further manager")
	// The new value gets the version number of the lost one.
	shell(t, m, dir, "printf again | wardenctl secret rotate db-password - && wardenctl swarm resume --force")
	awaitPasswords(t, 2, "again", renewed)
	awaitPasswords(t, 1, "old", removed)
	testcluster.AwaitOutput(t, m, `removed Waiting\n`, nodes...)
}
