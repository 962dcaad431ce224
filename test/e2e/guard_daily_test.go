package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"warden/guard/signer"
	"warden/test/testcluster"
)

// workday is a cluster with the guarded zone pci, one worker in that zone, and the only signer.
type workday struct {
	*testcluster.Operator
	t       *testing.T
	cluster *testcluster.Cluster
	dir     string
	manager *testcluster.Host
}

func newWorkday(t *testing.T) *workday {
	t.Parallel()
	testcluster.Root(t)
	w := &workday{t: t, cluster: testcluster.New(t), dir: t.TempDir()}
	m, key, zoneKey := w.cluster.Host("m1"), filepath.Join(w.dir, "signer"), filepath.Join(w.dir, "zone.key")
	w.manager = m
	m.Ctl("swarm", "init")
	if err := exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key).Run(); err != nil {
		t.Fatal(err)
	}
	w.Operator = w.cluster.Machine("dana", "WARDEN_GUARD_DIR="+filepath.Join(w.dir, "charters"), "WARDEN_SIGN_KEY="+key)
	pin := m.Line("zone", "guard", "pci", "--key-out", zoneKey, "--guard-dir", filepath.Join(w.dir, "charters"), "--sign-key", key)
	w.Ctl(strings.Fields(m.Ctl("operator", "invite", "dana", "--role", "deployer", "--zone", "pci"))[1:]...)
	w.cluster.Host("w1").Ctl("swarm", "join", "--guard", pin, "--guard-key", zoneKey, "--token", m.Token("--zone", "pci", "worker"), m.Address)
	return w
}

func (w *workday) file(name, content string) string {
	name = filepath.Join(w.dir, name)
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		w.t.Fatal(err)
	}
	return name
}

func (w *workday) entries() uint64 {
	z, err := signer.OpenZone(filepath.Join(w.dir, "charters"), "pci")
	if err != nil {
		w.t.Fatal(err)
	}
	return z.Charter().Length()
}

// signs runs a command that must succeed, sign n entries, and print want.
func (w *workday) signs(n uint64, want, command string, args ...string) {
	w.t.Helper()
	before := w.entries()
	out, stderr, code := w.Try(append(strings.Fields(command), args...)...)
	if got := w.entries() - before; code != 0 || got != n || !strings.Contains(stderr+out, want) {
		w.t.Fatalf("wardenctl %s = exit %d and %d entries\n%s%s\nwant %d entries and %q", command, code, got, stderr, out, n, want)
	}
}

// prints waits until the last line that a task of the service has printed is want.
func (w *workday) prints(service, want string) {
	w.t.Helper()
	testcluster.AwaitOutput(w.t, w, want+`\n$`, "service", "logs", "--raw", "--tail", "1", service)
}

const createInPCI = "service create --detach=false --zone pci --stop-grace-period 0s --update-monitor 1s --rollback-monitor 1s "

// In a guarded zone, each create, update, rollback and removal signs one entry, while scaling signs
// none. A failing update rolls back by itself, and the next update starts from the older order.
func TestGuardedUpdates(t *testing.T) {
	w := newWorkday(t)
	const update = "service update --detach=false web "
	w.signs(1, "", createInPCI+"--name web --update-failure-action rollback --env V=1 host sh -c", "while [ $V != bad ]; do echo v$V$W; sleep 0.2; done; exit 1")
	w.signs(1, "", update+"--env-add V=2")
	w.prints("web", "v2")
	w.signs(1, "", "service rollback --detach=false web")
	w.prints("web", "v1")
	w.signs(0, "", "service scale --detach=false web=2")
	w.signs(1, "", update+"--env-add W=x")
	w.prints("web", "v1x")
	testcluster.AwaitRunning(t, w, "web", 2)

	if _, stderr, _ := w.Try(strings.Fields(update + "--update-monitor 1m --env-add V=bad")...); !strings.Contains(stderr, "rolled back") {
		t.Fatalf("a bad update says\n%s\nwant a rollback", stderr)
	}
	testcluster.AwaitRunning(t, w, "web", 2)
	w.signs(0, "", update+"--replicas 1")
	w.signs(1, "runs the older order", update+"--update-monitor 1s --env-add V=3")
	w.prints("web", "v3x")

	w.signs(1, "managers issue the identities", createInPCI+"--name each --mode global --identity host sleep 1000")
	w.signs(1, "", createInPCI+"--name job --mode replicated-job host echo done")
	w.prints("job", "done")
	w.signs(1, "web\neach\njob\n", "service rm web each job")
}

// A signed rotation reaches tasks by restart or in place, and a rollback pins an older value until
// the next update. Removing a stolen node leaves the secret's rotation to the signers.
func TestGuardedRotations(t *testing.T) {
	w := newWorkday(t)
	w.signs(1, "", "secret create --zone pci db", w.file("db", "one"))
	w.signs(1, "", "secret create --zone pci --template-driver golang url", w.file("url", `{{.Service.Name}}:{{secret "db"}}`))
	w.signs(1, "", createInPCI+"--name restarts --label a=b --secret db --secret url host sh -c", "v=$(cat /run/secrets/url); while echo $v; do sleep 0.2; done")
	w.signs(1, "", createInPCI+"--name stays --secret source=db,on-change=none host sh -c", "while echo $(cat /run/secrets/db); do sleep 0.2; done")
	task := w.Line("service", "ps", "-q", "stays")
	for _, value := range []string{"two", "three", "four"} {
		w.signs(1, "running tasks get it in place: stays", "secret rotate db", w.file("db", value))
		w.prints("restarts", "restarts:"+value)
		w.prints("stays", value)
		w.signs(0, "", "service scale --detach=false restarts=1")
	}
	if got := w.Line("service", "ps", "-q", "stays"); got != task {
		t.Errorf("the tasks of stays are %q, want only %s", got, task)
	}
	w.signs(0, "nothing is signed", "service rollback --detach=false restarts")
	w.prints("restarts", "restarts:(one|two|three)")
	w.signs(1, "a rollback has pinned", "service update --force restarts")
	w.prints("restarts", "restarts:four")

	if _, stderr, _ := w.manager.Try("node", "rm", "--compromised", "--rotate", "--generate", "w1"); !strings.Contains(stderr, "secret db keeps its value") {
		t.Errorf("the removal of the node says\n%s\nwant the secret left to the signers", stderr)
	}
}

// TestGuardedStack deploys a stack to a guarded zone, and changes its files, once through a
// proposal. Each change takes one signature, and no output has the secret.
func TestGuardedStack(t *testing.T) {
	w := newWorkday(t)
	w.file("key", canary)
	w.file("site", "one")
	file := w.file("stack.yml", `
x-program: &program {image: host, x-warden: {host_program: true}, networks: [host], stop_grace_period: 1s}
services:
  web:
    <<: *program
    command: [sh, -c, "echo $$(cat /run/site) $$(wc -c </run/secrets/made); exec sleep 1000"]
    secrets: [key, made]
    configs: [{source: site, target: /run/site}]
    deploy: {update_config: {monitor: 1s}}
  setup: {<<: *program, command: ["true"], deploy: {mode: replicated-job}}
networks: {host: {external: true}}
secrets: {key: {file: key}, made: {x-warden: {generate: true}}}
configs: {site: {file: site}}
`)
	const deploy = "stack deploy --detach=false --zone pci app -c"
	w.signs(1, "created service app_web in zone pci", deploy, file)
	w.prints("app_web", "one 32")
	w.signs(0, "app: nothing changed", deploy, file)
	w.file("key", canary+"2")
	w.file("site", "two")
	proposal := filepath.Join(w.dir, "proposal")
	w.signs(0, "Nothing has changed yet", deploy, file, "--propose", proposal)
	w.signs(1, "", "zone sign --yes", proposal)
	w.prints("app_web", "two 32")
	w.signs(0, "app: nothing changed", deploy, file)
	w.file("key", canary+"3")
	w.file("site", "three")
	w.signs(1, "updated secret app_key", deploy, file)
	w.prints("app_web", "three 32")
	w.signs(1, "removed secret app_key", "stack rm --detach=false app")
	if strings.Contains(w.cluster.Said(), canary) {
		t.Error("an output or a log has the value of the secret")
	}
}
