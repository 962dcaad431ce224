package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// pageCommands returns the arguments of the wardenctl commands in the first code block after a
// heading of docs/run/networks.md.
func pageCommands(t *testing.T, heading string) (commands [][]string) {
	t.Helper()
	page, err := os.ReadFile("../../docs/run/networks.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), heading)
	parts := strings.Split(section, "```")
	if len(parts) < 3 {
		t.Fatalf("docs/run/networks.md has no code block after %q", heading)
	}
	out, err := exec.Command("sh", "-ec", `wardenctl() { printf '%s\t' "$@"; echo; }`+parts[1]).Output()
	if err != nil {
		t.Fatalf("reading the commands after %q: %v", heading, err)
	}
	for line := range strings.Lines(string(out)) {
		commands = append(commands, strings.Split(strings.TrimSpace(line), "\t"))
	}
	return commands
}

// TestEtcdFindsItsPeers runs the manual's three members of etcd on two nodes. None of them is
// healthy before it has reached another by name. A client with capitals in all its names then looks
// the members up. While the client stops, its secret, its config and one of its networks are
// removed.
func TestEtcdFindsItsPeers(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	managers, workers := b.Cluster(1, 1)
	m := managers[0]
	m.Ctl("node", "update", "--availability", "active", m.Name)
	for _, args := range pageCommands(t, "### Programs that form a cluster") {
		m.CtlFor(5*limit, args...)
	}
	testcluster.AwaitRunning(t, m, "etcd", 3)

	value := filepath.Join(t.TempDir(), "value")
	if err := os.WriteFile(value, []byte("farewell"), 0o600); err != nil {
		t.Fatal(err)
	}
	m.Ctl("secret", "create", "Last_Word", value)
	m.Ctl("config", "create", "Notes", value)
	m.Ctl("network", "create", "Extra")
	const prelude = `export ETCDCTL_ENDPOINTS=etcd:2379; retry() { until "$@"; do sleep 0.5; done; }; `
	m.Ctl("service", "create", "--name", "Client", "--network", "kv", "--network", "name=Extra,alias=Me", "--secret", "Last_Word", "--config", "source=Notes,target=/etc/notes",
		"--constraint", "node.hostname=="+workers[0].Name, "--stop-grace-period", "5m", "host", "sh", "-c", prelude+`
		stop() {
			retry sh -c 'etcdctl get removed | grep -q yes'
			retry getent hosts $(hostname).extra
			retry etcdctl put last "$(cat /run/secrets/Last_Word) $(cat /etc/notes)"
			exit
		}
		trap stop TERM
		member=$(getent hosts $(getent hosts etcd-2 | cut -d' ' -f1) | awk '{print $2}')
		retry env ETCDCTL_ENDPOINTS=${member%.kv}:2379 etcdctl put greeting hello
		retry getent hosts me.extra >/dev/null
		echo "$member is one of $(getent hosts tasks.all.etcd | wc -l)"
		while :; do sleep 60 & wait; done`)
	testcluster.AwaitOutput(t, m, `etcd\.2\.[0-9a-z]{25}\.kv is one of 3\n`, "service", "logs", "--raw", "Client")

	m.Ctl("service", "rm", "Client")
	m.Ctl("secret", "rm", "Last_Word")
	m.Ctl("config", "rm", "Notes")
	m.Ctl("network", "rm", "Extra")
	m.Ctl("service", "create", "--detach", "--name", "reader", "--network", "kv", "--mode", "replicated-job", "host", "sh", "-c",
		prelude+`retry etcdctl put removed yes; retry sh -c 'etcdctl get last | grep farewell'`)
	testcluster.AwaitOutput(t, m, "farewell farewell\n", "service", "logs", "--raw", "reader")
	if out := m.Ctl("node", "rm", "--force", "--compromised", workers[0].Name); !strings.Contains(out, "Last_Word") {
		t.Errorf("node rm --compromised = %q, want the removed secret among those that the node had", out)
	}
}
