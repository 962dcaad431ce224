package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

// TestDeployerOnServers follows the hint of the refusal, and then works as a maintainer, who has
// all rights of a deployer, on one server and on three.
func TestDeployerOnServers(t *testing.T) {
	t.Parallel()
	b, dir := bed.New(t), t.TempDir()
	client, hosts := b.Client("client"), b.Hosts([]string{"m1", "m2", "m3"})
	b.Echo(append(hosts[:3:3], client)...)
	m := hosts[0]
	m.Ctl("swarm", "init", "--availability", "active")
	m.Ctl("zone", "create", "--hardened", "prod")
	m.Ctl("node", "update", "--zone", "prod", "m1")
	invite := strings.Fields("operator invite -q ci --role maintainer --zone prod")
	_, refusal, _ := m.Try(invite...)
	m.Ctl(firstCommand(t, refusal, "If the managers must run the tasks")...)

	const refused = `\[(denied|wrong-zone|in-use)\]`
	// ci runs a command, whose output must match want. The command must succeed unless want is
	// refused.
	ci := func(command, want string) {
		t.Helper()
		argv := []string{"env", "-C", dir, "WARDEN_CONFIG=" + filepath.Join(dir, "config"), "WARDEN_HOST=", "WARDEN_CONTEXT=",
			filepath.Join(m.Programs, "wardenctl")}
		out, err := client.Run(append(argv, strings.Fields(command)...)...)
		if (err != nil) != (want == refused) || !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("%s = %v, %q, want %q", command, err, out, want)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "stack.yml"), []byte(`
services:
  db:
    image: host
    command: [sh, -c, "cp /run/secrets/pw /data/pw; echo started; exec sleep 1000"]
    secrets: [pw]
    volumes: ["data:/data"]
    stop_grace_period: 1s
    x-warden: {host_program: true}
volumes: {data: {}}
secrets: {pw: {x-warden: {generate: true}}}
`), 0o600); err != nil {
		t.Fatal(err)
	}
	ci("login --invitation "+m.Ctl(invite...)+" "+m.Address(), "")
	ci("stack deploy --detach=false -c stack.yml shop", "")
	ci("service create --detach --name web --mode global -p 80:80 host "+bed.EchoPath+" serve web 80", "")
	callers(t, client, "tcp", m.IP+":80", 1, client.IP)
	testcluster.AwaitOutput(t, m, "started", "service", "logs", "shop_db")
	ci("service logs shop_db", "started")
	ci("service exec shop_db cmp /run/secrets/pw /data/pw", "")
	ci("service exec shop_db test ! -e "+m.Socket(), "")

	for _, h := range hosts[1:] {
		h.Ctl("swarm", "join", "--availability", "active", "--token", m.Token("--zone", "prod", "manager"), m.Address())
	}
	b.AwaitReady(m, 3)
	callers(t, client, "tcp", hosts[2].IP+":80", 3, client.IP)
	ci("volume move --to m2 shop_data", "")

	for _, command := range []string{
		"node update --availability drain m2", "node rm --force m2", "swarm join-token manager",
		"network create --subnet 192.168.77.0/24 lan", "service create --name x -p 2377:80 host sleep 1", "image prune --node m1",
		"service create --name x --network host host sleep 1",
		"service create --name x --network none --mount type=bind,src=" + m.Socket() + ",dst=/socket host sleep 1",
	} {
		ci(command, refused)
	}
	if _, said, _ := m.Try("zone", "update", "--bind-mount-add", dir, "prod"); !strings.Contains(said, "need no escape") {
		t.Errorf("allowing a bind mount says %q, want a warning", said)
	}
	if said, _, _ := m.Try("status", "--production"); !strings.Contains(said, "manager-access/prod (step 4)") {
		t.Errorf("status --production = %q, want a difference for the bind mount", said)
	}
}
