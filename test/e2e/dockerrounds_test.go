package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"warden/test/testcluster"
)

// The docker command waits for the tasks of a job, but a job with rounds has none most of the time.
func TestDockerCommandMeetsRounds(t *testing.T) {
	testcluster.Root(t)
	testcluster.Need(t, "docker")
	t.Parallel()
	m := newDockerHost(t, testcluster.New(t), "m1")
	m.Ctl("swarm", "init", "--availability", "active")
	file := filepath.Join(t.TempDir(), "stack.yml")
	if err := os.WriteFile(file, []byte(`
x-program: &program {image: host, networks: [host], deploy: {restart_policy: {delay: 1h}}}
services:
  maker:
    <<: *program
    command: [sh, -c, "echo round $$WARDEN_ROUND; cp /run/secrets/seed /run/next/key; exit $${CODE:-0}"]
    x-warden: {host_program: true, makes: [key], seed: seed, every: 30d}
  nightly:
    <<: *program
    command: ["true"]
    x-warden: {host_program: true, schedule: 0 0 29 2 *, time_zone: Europe/Berlin}
  suspended:
    <<: *program
    command: ["true"]
    scale: 0
    x-warden: {host_program: true, makes: [empty]}
networks: {host: {external: true}}
secrets: {key: , seed: , empty: }
`), 0o600); err != nil {
		t.Fatal(err)
	}
	m.Ctl("stack", "deploy", "--detach=false", "-c", file, "app")
	rounds := func() string {
		return m.Ctl("service", "inspect", "--format", "{{json .Spec.Schedule}}", "app_maker", "app_nightly") +
			m.Ctl("service", "inspect", "--format", "{{json .Spec.TaskTemplate.Makes}}", "app_maker")
	}
	version := func(want string) {
		t.Helper()
		if got := m.Line("secret", "ls", "--filter", "name=app_key", "--format", "{{.Version}}"); got != want {
			t.Fatalf("the secret has version %s, want %s", got, want)
		}
	}
	before := rounds()
	testcluster.AwaitOutput(t, m, `app_maker .*next round`, "stack", "services", "app")
	testcluster.AwaitOutput(t, m, `app_maker\.1 .*Complete`, "stack", "ps", "app")
	testcluster.AwaitOutput(t, m, `every: 30d`, "stack", "config", "-c", file)

	m.docker("service ls", `app_nightly +replicated job`)
	m.docker("service ps app_maker app_nightly", `Complete`)
	m.docker("service inspect --pretty app_nightly", `app_nightly`)
	m.docker("service logs app_maker", `round schedule`)
	m.docker("service logs app_nightly", `^$`)
	m.docker("secret ls", `app_empty`)
	m.docker("secret inspect --pretty app_empty", `app_empty`)
	for _, job := range []string{"app_maker", "app_nightly"} {
		m.docker("service update --env-add A=b "+job, job)
		m.docker("service scale "+job+"=0", job)
		m.docker("service scale "+job+"=1", job)
	}
	version("1")
	m.docker("service update --force app_nightly", "app_nightly")
	m.docker("service ps app_nightly", `Complete`)
	m.docker("service update --force app_maker", "app_maker")
	version("2")
	m.refuses("", "service update --force --env-add CODE=3 app_maker", "the round has failed")
	m.docker("service update --label-add a=b app_maker", "app_maker")
	m.docker("service update --env-rm CODE app_maker", "app_maker")
	version("3")
	m.refuses("", "service scale app_maker=2", "only a job with a single task")
	if after := rounds(); after != before {
		t.Errorf("the updates have changed the settings of the rounds from\n%sto\n%s", before, after)
	}
	m.docker("stack rm app", "Removing secret app_empty")
}
