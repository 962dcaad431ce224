package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warden/test/testcluster"
)

// shopFile has a database, a migration and a web server. The migration runs the variable SCRIPT.
// Each release has new values for two secrets, of which the migration gets one.
const shopFile = `
x-program: &program {image: host, x-warden: {host_program: true}, networks: [host], stop_grace_period: 1s}
services:
  db:
    <<: *program
    command: [sh, -c, "sleep 0.5; touch /tmp/ready; exec sleep 1000"]
    healthcheck: {test: "test -e /tmp/ready", interval: 200ms, retries: 1000}
    deploy: {update_config: {monitor: 100ms}}
  migrate:
    <<: *program
    command: [sh, -c, "echo migrating; eval $$SCRIPT"]
    environment: {SCRIPT: "${SCRIPT}"}
    secrets: [shared]
    depends_on: {db: {condition: service_healthy}}
  web:
    <<: *program
    command: [sh, -c, "echo release $$RELEASE with $$(cat /run/secrets/key /run/secrets/shared); exec sleep 1000"]
    environment: {RELEASE: "${RELEASE}"}
    secrets: [key, shared]
    deploy: {update_config: {monitor: 100ms}}
    depends_on: {migrate: {condition: service_completed_successfully}}
networks: {host: {external: true}}
secrets: {key: {file: key}, shared: {file: key}}
`

// releases deploys versions of shopFile as the stack shop.
type releases struct {
	*testcluster.Operator
	t    *testing.T
	dir  string
	zone string
	file string
}

// args writes the files of a release, and returns the command that deploys them.
func (r *releases) args(release, script string, flags ...string) []string {
	files := map[string]string{"stack.yml": r.file, "key": "key" + release, "env": "RELEASE=" + release + "\nSCRIPT='" + script + "'\n"}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(r.dir, name), []byte(content), 0o600); err != nil {
			r.t.Fatal(err)
		}
	}
	return append([]string{"stack", "deploy", "--zone", r.zone, "--detach=false", "--timeout", "5m",
		"-c", filepath.Join(r.dir, "stack.yml"), "--env-file", filepath.Join(r.dir, "env"), "shop"}, flags...)
}

// says runs a command that must exit with the code, and print the texts in this order. The texts
// are matched against standard error, followed by standard output.
func (r *releases) says(code int, args []string, texts ...string) {
	r.t.Helper()
	stdout, stderr, got := r.Try(args...)
	rest, found := stderr+stdout, true
	for _, text := range texts {
		if found {
			_, rest, found = strings.Cut(rest, text)
		}
	}
	if got != code || !found {
		r.t.Fatalf("wardenctl %s = exit %d\n%s%s\nwant exit %d and %q", strings.Join(args, " "), got, stderr, stdout, code, texts)
	}
}

// task returns the ID of the service's newest task.
func (r *releases) task(service string) string {
	r.t.Helper()
	return strings.Fields(r.Ctl("service", "ps", "-q", service))[0]
}

func (r *releases) serves(release string) {
	r.t.Helper()
	testcluster.AwaitOutput(r.t, r, "release "+release+" with key"+release+"key"+release, "service", "logs", "--raw", r.task("shop_web"))
}

// shipAndFail deploys release 1, and then twice tries release 2, whose migration fails.
func (r *releases) shipAndFail() {
	r.t.Helper()
	r.says(0, r.args("1", "true"), "waiting until shop_db is healthy", "waiting until shop_migrate has completed",
		"created service shop_db", "created service shop_migrate", "created service shop_web")
	r.serves("1")
	web := r.task("shop_web")
	for range 2 {
		before := r.task("shop_migrate")
		r.says(1, r.args("2", `printf "no column \033[2J\n" >&2; exit 3`),
			"the last lines of task shop_migrate.1", `  | no column \x1b[2J`, "waiting until shop_migrate has completed", "exit code 3")
		if r.task("shop_migrate") == before {
			r.t.Fatal("the deploy has not run the migration")
		}
	}
	if got := r.Ctl("service", "ps", "--format", "{{.ID}} {{.DesiredState}}", "shop_web"); got != web+" Running\n" {
		r.t.Fatalf("after a failed migration, the tasks of web are %q, want only %s", got, web)
	}
}

// A stack comes up in the order of depends_on. A failed migration keeps the new release and its new
// secret from the web server. A deploy that is interrupted goes on without a second migration.
func TestStackOrder(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := testcluster.New(t)
	m := c.Host("m1")
	m.Ctl("swarm", "init")
	m.Ctl("zone", "create", "prod")
	c.Host("w1").Join(m.Token("--zone", "prod", "worker"), m)
	r := &releases{m.Invite("dana", "--role", "deployer", "--zone", "prod"), t, t.TempDir(), "prod", shopFile}
	r.shipAndFail()

	const slow = "echo waiting; until [ -e /tmp/go ]; do sleep 0.2; done"
	r.says(0, r.args("3", slow, "--dry-run"),
		"would wait until shop_db is healthy", "would update secret shop_shared", "would update service shop_migrate",
		"would wait until shop_migrate has completed", "would update secret shop_key", "would update service shop_web")
	deploy := r.Start(r.args("3", slow)...)
	testcluster.AwaitOutput(t, r, "waiting", "service", "logs", "--raw", "shop_migrate")
	deploy.Interrupt()
	if code := deploy.Wait(); code != 1 || !strings.Contains(deploy.Output(), "run the command again") {
		t.Fatalf("the interrupted deploy = exit %d\n%s", code, deploy.Output())
	}
	migration := r.task("shop_migrate")
	testcluster.AwaitRunning(t, r, "shop_migrate", 1) // Its log can arrive before its state.
	// The task may end before the command does.
	r.Try("service", "exec", "shop_migrate", "touch", "/tmp/go")
	r.says(0, r.args("3", slow), "updated service shop_web")
	if r.serves("3"); r.task("shop_migrate") != migration {
		t.Error("the repeated deploy has run the migration again")
	}
	r.says(0, r.args("3", slow), "nothing changed")

	// The next migration never ends, and nothing waits for it.
	r.says(0, r.args("4", slow, "--detach"),
		"does not wait until shop_db is healthy, shop_migrate has completed", "updated service shop_migrate", "updated service shop_web")
	testcluster.AwaitOutput(t, r, "release 4 with key4", "service", "logs", "--raw", "shop_web")
}

// One signature covers a deploy in a guarded zone, which still keeps the order. A push and a
// proposal say that they do not.
func TestGuardedStackOrder(t *testing.T) {
	w := newWorkday(t)
	r := &releases{w.Operator, t, t.TempDir(), "pci", shopFile}
	r.shipAndFail()
	r.says(0, []string{"zone", "push", "--dry-run", "pci"}, "even if job shop_migrate has not completed")
	w.signs(1, "updated service shop_web", "", r.args("3", "true")...)
	r.serves("3")
	w.signs(0, "nothing changed", "", r.args("3", "true")...)
	w.signs(1, "updated service shop_migrate", "", r.args("4", "true")...)
	r.says(0, r.args("5", "true", "--propose", filepath.Join(r.dir, "change")), "the last signature makes all changes at once")
}

// A migration that an earlier deploy has made an ordinary service keeps that mode, and is awaited
// until it exits. A dependency that is not required does not stop the deploy.
func TestStackOrderKeepsModes(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	m := testcluster.New(t).Host("m1")
	m.Ctl("swarm", "init")
	m.Ctl("node", "update", "--availability", "active", m.ID())
	file := strings.Replace(shopFile, "    depends_on: {db:", "    restart: \"no\"\n    deploy: {update_config: {monitor: 100ms}}\n    depends_on: {db:", 1)
	r := &releases{m.Invite("dana", "--role", "admin"), t, t.TempDir(), "default", strings.Replace(file, "completed_successfully", "started", 1)}
	r.says(0, r.args("1", "true"), "waiting until shop_migrate has started")

	r.file = file
	web := r.task("shop_web")
	r.says(1, r.args("2", "sleep 1; exit 3"), "  | migrating", "waiting until shop_migrate has completed", "exit code 3")
	if r.task("shop_web") != web {
		t.Fatal("a failed migration has replaced the task of web")
	}
	r.says(0, r.args("2", "true"), "updated service shop_web")
	r.says(0, []string{"service", "ls", "--filter", "name=shop_migrate", "--format", "{{.Mode}}."}, "replicated.")

	// The failure pauses the update, and the slot's next task has the earlier spec.
	r.file = strings.Replace(file, "\"no\"\n    deploy: {update_config: {monitor: 100ms}}", "on-failure", 1)
	r.says(1, r.args("2", "exit 4"), "waiting for service shop_migrate: ", "exit code 4")

	r.file = strings.Replace(file, "successfully}", "successfully, required: false}", 1)
	r.says(1, r.args("3", "exit 3"), "goes on without service shop_migrate", "updated service shop_web")
	r.serves("3")
}

// A job gets its secret in place, so a new version alone does not run it again. Its ended task
// still counts, and a deploy that mends the secret repeats a job that has failed.
func TestStackOrderWithSecretsInPlace(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	m := testcluster.New(t).Host("m1")
	m.Ctl("swarm", "init")
	m.Ctl("node", "update", "--availability", "active", m.ID())
	const inPlace = "secrets: [{source: shared, x-warden: {on_change: none}}]"
	file := strings.Replace(shopFile, "secrets: [shared]", inPlace, 1)
	r := &releases{m.Invite("dana", "--role", "admin"), t, t.TempDir(), "default", file}
	const script = "grep -v key1 /run/secrets/shared"
	r.says(1, r.args("1", script), "exit code 1")
	r.says(0, r.args("2", script), "created service shop_web")

	r.file = strings.Replace(file, inPlace, inPlace+"\n    restart: \"no\"\n    deploy: {mode: replicated-job}", 1)
	r.says(0, r.args("2", script))
	r.says(0, r.args("3", script), "waiting until shop_migrate has completed", "updated service shop_web")
}
