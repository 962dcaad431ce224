package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"warden/api"
	"warden/test/bed"
	"warden/test/testcluster"
)

// pageCommands returns the arguments of the wardenctl commands in the first code block after a
// heading of docs/run/networks.md.
func pageCommands(t testing.TB, heading string) (commands [][]string) {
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

// ringStack is like a monitoring agent: it mounts the node's /sys, and looks its peers up first.
const ringStack = `
services:
  ring:
    image: host
    x-warden: {host_program: true}
    networks: [ring]
    ports: ["7946:7946"]
    volumes: ["/sys:/sys:ro,rslave"]
    deploy: {replicas: 2}
    command:
      - sh
      - -c
      - |
        getent hosts tasks.ring >/dev/null && echo found itself
        until [ $$(getent hosts tasks.ring | wc -l) = 2 ]; do sleep 0.2; done
        echo found both; exec sleep 1000
networks:
  ring:
`

// ringFile writes ringStack with further keys in its x-warden, and returns the file's path.
func ringFile(t *testing.T, keys string) string {
	file := filepath.Join(t.TempDir(), "stack.yml")
	if err := os.WriteFile(file, []byte(strings.Replace(ringStack, "x-warden: {", "x-warden: {"+keys, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

// awaitRing waits until both tasks of ringStack have found themselves and each other.
func awaitRing(t *testing.T, m *bed.Host) {
	t.Helper()
	for _, text := range []string{"found itself", "found both"} {
		testcluster.AwaitCount(t, m, text, 2, "service", "logs", "--raw", "app_ring")
	}
}

// monitorGuarded deploys ringStack in the guarded zone pci, which needs the owners' signature for
// both allowances. The manager refuses cp and top there. signed holds the signer's flags.
func monitorGuarded(t *testing.T, m *bed.Host, signed string) {
	t.Helper()
	deploy := "stack deploy" + signed + "--detach --zone pci -c " + ringFile(t, "early_peers: true, ") + " app"
	for _, flag := range []string{"--host-sys allow", "--mount-propagation allow"} {
		wantSaid(t, m, 3, "have not signed", "zone update "+flag+" pci")
		wantSaid(t, m, 3, flag, deploy)
		m.Ctl(strings.Fields("zone update" + signed + flag + " pci")...)
	}
	m.Ctl(strings.Fields(deploy)...)
	awaitRing(t, m)

	conn, err := grpc.NewClient("unix://"+m.Socket(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	control := api.NewControlClient(conn)
	start := &api.ExecStart{Reference: strings.Fields(m.Ctl("service", "ps", "-q", "app_ring"))[0],
		Copy: &api.FileCopy{Direction: api.FileCopy_OUT, Path: "/etc"}}
	_, copyErr := api.OpenExec(t.Context(), control.Copy, start, 0)
	_, topErr := api.OpenExec(t.Context(), control.Top, start, 0)
	for name, err := range map[string]error{"cp": copyErr, "top": topErr} {
		if want := "zone pci is guarded, so its nodes refuse " + name; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s = %v, want %q", name, err, want)
		}
	}
	m.Ctl(strings.Fields("stack rm" + signed + "--detach app")...)
}

// TestEtcdFindsItsPeers runs the manual's three members of etcd on two nodes. None of them is
// healthy before it has reached another by name. A client with capitals in all its names then looks
// the members up. While the client stops, its secret, its config and one of its networks are
// removed. The tasks of a stack, which never listen, find each other in tasks.SERVICE.
func TestEtcdFindsItsPeers(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	hosts := b.Hosts([]string{"m1", "w1"})
	m, workers := hosts[0], hosts[1:]
	initProdServer(t, m)
	workers[0].Join(m.Token("--zone", "prod", "worker"), m)
	b.AwaitReady(m, len(hosts))
	for _, args := range pageCommands(t, "### Programs that form a cluster") {
		m.CtlFor(5*limit, args...)
	}
	testcluster.AwaitRunning(t, m, "etcd", 3)

	m.Ctl("zone", "update", "--host-sys", "allow", "--mount-propagation", "allow", "prod")
	m.Ctl("stack", "deploy", "--detach", "--zone", "prod", "-c", ringFile(t, ""), "app")
	awaitRing(t, m)

	value := filepath.Join(t.TempDir(), "value")
	if err := os.WriteFile(value, []byte("farewell"), 0o600); err != nil {
		t.Fatal(err)
	}
	m.Ctl("secret", "create", "Last_Word", value)
	m.Ctl("config", "create", "Notes", value)
	m.Ctl("network", "create", "--zone", "prod", "Extra")
	const prelude = `cd /run/identity/current
		export ETCDCTL_ENDPOINTS=https://etcd:2379 ETCDCTL_CERT=svid.pem ETCDCTL_KEY=key.pem ETCDCTL_CACERT=bundle.pem
		retry() { until "$@"; do sleep 0.5; done; }; `
	m.Ctl("service", "create", "--zone", "prod", "--name", "Client", "--network", "kv", "--network", "name=Extra,alias=Me",
		"--identity", "--secret", "Last_Word", "--config", "source=Notes,target=/etc/notes",
		"--constraint", "node.hostname=="+workers[0].Name, "--stop-grace-period", "5m", "host", "sh", "-c", prelude+`
		stop() {
			retry sh -c 'etcdctl get removed | grep -q yes'
			retry getent hosts $(hostname).extra
			retry etcdctl put last "$(cat /run/secrets/Last_Word) $(cat /etc/notes)"
			exit
		}
		trap stop TERM
		slot=x--2.etcd.svc.warden.internal
		retry env ETCDCTL_ENDPOINTS=https://$slot:2379 etcdctl put greeting hello
		member=$(getent hosts $(getent hosts $slot | cut -d' ' -f1) | awk '{print $2}')
		retry getent hosts ${member%.kv} >/dev/null
		retry getent hosts me.extra >/dev/null
		echo "$member is one of $(getent hosts tasks.all.etcd | wc -l)"
		while :; do sleep 60 & wait; done`)
	testcluster.AwaitOutput(t, m, `etcd\.2\.[0-9a-z]{25}\.kv is one of 3\n`, "service", "logs", "--raw", "Client")

	m.Ctl("service", "rm", "Client")
	m.Ctl("secret", "rm", "Last_Word")
	m.Ctl("config", "rm", "Notes")
	m.Ctl("network", "rm", "Extra")
	m.Ctl("service", "create", "--detach", "--zone", "prod", "--name", "reader", "--network", "kv", "--mode", "replicated-job",
		"--identity", "host", "sh", "-c", prelude+`retry etcdctl put removed yes; retry sh -c 'etcdctl get last | grep farewell'`)
	testcluster.AwaitOutput(t, m, "farewell farewell\n", "service", "logs", "--raw", "reader")
	if out := m.Ctl("node", "rm", "--force", "--compromised", workers[0].Name); !strings.Contains(out, "Last_Word") {
		t.Errorf("node rm --compromised = %q, want the removed secret among those that the node had", out)
	}
}
