package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden/test/testcluster"
)

// The status names each service that is broken although no task is missing.
func TestAFailingServiceIsNamed(t *testing.T) {
	t.Parallel()
	m := testcluster.New(t).Host("m")
	m.Ctl("swarm", "init", "--availability", "active")
	create := func(words string, more ...string) {
		m.Ctl(append(strings.Fields("service create --detach --network host --stop-grace-period 1s "+words), more...)...)
	}

	create("--name loop host sh -c", "echo no database; sleep 1; exit 7")
	logs := awaitStatus(t, m, false, "service loop keeps failing: loop.1 has failed . times in a row: exit code 7.*`wardenctl (.*)`")
	wantWords(t, "the logs", m.Ctl(logs...), "no database")
	m.Ctl("service", "rm", "loop")

	create("--name gpu --mode global --constraint node.labels.gpu==yes host sleep 1000")
	explain := awaitStatus(t, m, false, "global service gpu fits no node: .*node.labels.gpu==yes.*`wardenctl (.*)`")
	wantWords(t, "the explanation", m.Ctl(explain...), "node.labels.gpu==yes")
	m.Ctl("node", "update", "--label-add", "gpu=yes", "m")
	testcluster.AwaitRunning(t, m, "gpu", 1)
	awaitStatus(t, m, true, "")

	m.Ctl("zone", "update", "--host-network", "forbid", "default")
	awaitStatus(t, m, true, "service gpu cannot start another task: zone default forbids the host network")
}

// web fails for a cause outside its own spec, and its restart delay would outlast the test.
func TestADeployTriesFailingTasksAtOnce(t *testing.T) {
	t.Parallel()
	m := testcluster.New(t).Host("m")
	m.Ctl("swarm", "init", "--availability", "active")
	dir := t.TempDir()
	file, data := filepath.Join(dir, "stack.yml"), filepath.Join(dir, "data")
	const stack = `
networks: {host: {external: true}}
services:
  web:
    image: host
    x-warden: {host_program: true}
    command: [sh, -c, "test -e /mnt/mended && exec sleep 1000"]
    networks: [host]
    volumes: ["DIR:/mnt:ro"]
    stop_grace_period: 1s
    deploy: {restart_policy: {delay: 1h}, update_config: {monitor: 100ms}}
`
	const dependant = `
  proxy: {image: host, x-warden: {host_program: true}, command: [sleep, "1000"], networks: [host], depends_on: [web],
    stop_grace_period: 1s, deploy: {update_config: {monitor: 100ms}}}
`
	content := strings.Replace(stack, "DIR", data, 1)
	if err := errors.Join(os.Mkdir(data, 0o755), os.WriteFile(file, []byte(content), 0o600)); err != nil {
		t.Fatal(err)
	}
	m.Ctl("zone", "update", "--bind-mount-add", data, "default")
	m.Ctl("stack", "deploy", "--detach", "-c", file, "shop")
	testcluster.AwaitOutput(t, m, "waiting 1h0m0s before restart 1", "service", "ps", "--no-trunc", "shop_web")

	m.Ctl("stack", "deploy", "--detach", "-c", file, "shop")
	testcluster.AwaitOutput(t, m, "waiting 1h0m0s before restart 2", "service", "ps", "--no-trunc", "shop_web")
	awaitStatus(t, m, false, "shop_web.1 has failed 2 times in a row")

	// The deploy tries web before it waits for that service.
	content += dependant
	if err := errors.Join(os.WriteFile(filepath.Join(data, "mended"), nil, 0o644), os.WriteFile(file, []byte(content), 0o600)); err != nil {
		t.Fatal(err)
	}
	m.Ctl("stack", "deploy", "--detach=false", "-c", file, "shop")
	awaitStatus(t, m, true, "")
	wantWords(t, "the audit log", m.Ctl("audit", "ls", "--object", "shop_web"), "retry tasks")
}

// A retry changes no spec, so it needs no signature. The charter's rules count as the zone's.
func TestAFailingServiceInAGuardedZone(t *testing.T) {
	w := newWorkday(t)
	const stack = `
services:
  web: {image: host, x-warden: {host_program: true}, command: ["false"], networks: [host], deploy: {restart_policy: {delay: 1h}}}
networks: {host: {external: true}}
`
	file := w.file("stack.yml", stack)
	const deploy = "stack deploy --detach --zone pci shop -c"
	w.signs(1, "created service shop_web", deploy, file)
	testcluster.AwaitOutput(t, w, "before restart 1", "service", "ps", "--no-trunc", "shop_web")
	w.signs(0, "nothing changed", deploy, file)
	testcluster.AwaitOutput(t, w, "before restart 2", "service", "ps", "--no-trunc", "shop_web")
	w.manager.Ctl("zone", "update", "--host-network", "forbid", "pci",
		"--guard-dir", filepath.Join(w.dir, "charters"), "--sign-key", filepath.Join(w.dir, "signer"))
	testcluster.AwaitCount(t, w, "service shop_web cannot start another task", 1, "status")
}
