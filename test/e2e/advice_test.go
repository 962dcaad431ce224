package e2e

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"warden/api"
	"warden/test/ptytest"
	"warden/test/testcluster"
)

// firstCommand returns the arguments of the first command that the text quotes after the marker.
func firstCommand(t *testing.T, text, marker string) []string {
	t.Helper()
	m := regexp.MustCompile(regexp.QuoteMeta(marker) + "[^`]*`wardenctl ([^`]*)`").FindStringSubmatch(text)
	if m == nil {
		t.Fatalf("the output is %q, want a command after %q", text, marker)
	}
	return strings.Fields(m[1])
}

// awaitRollouts waits until all rollouts have ended. A person takes at least that long to read a
// hint. Only the records show the end: inspect says "updating" for as long as tasks lack a node.
func awaitRollouts(t *testing.T, m *testcluster.Host) {
	t.Helper()
	conn, err := grpc.NewClient("unix://"+m.Sock, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ongoing := func(o *api.Object) bool { return o.GetService().GetUpdateStatus().GetEndedNs() == 0 }
	testcluster.AwaitTrue(t, "the end of the rollouts", func() bool {
		reply, err := api.NewControlClient(conn).List(t.Context(), &api.ListRequest{Kind: api.Kind_KIND_SERVICE})
		return err == nil && !slices.ContainsFunc(reply.GetObjects(), ongoing)
	})
}

// TestForgottenZone omits --zone while the only worker is in prod, and pastes the first hints.
func TestForgottenZone(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := testcluster.New(t)
	m, w := c.Host("m1"), c.Host("w1")
	m.Ctl("swarm", "init")
	m.Ctl("zone", "create", "prod")
	w.Join(m.Token("--zone", "prod", "worker"), m)
	m.Ctl("zone", "create", "lab")
	for flags, notes := range map[string]bool{"worker": true, "--zone lab worker": true, "--zone prod worker": false, "manager": false} {
		_, stderr, code := m.Try(strings.Fields("swarm join-token " + flags)...)
		if code != 0 || strings.Contains(stderr, "has no nodes for tasks; all workers are in zone prod") != notes {
			t.Errorf("join-token %s = exit %d, %q, want 0 and a note: %t", flags, code, stderr, notes)
		}
	}
	file := filepath.Join(t.TempDir(), "stack.yml")
	if err := os.WriteFile(file, []byte(`
services:
  db: {image: host, command: [sleep, "1000"], secrets: [pw], volumes: ["data:/data"], networks: [host], x-warden: {host_program: true}}
networks: {host: {external: true}}
volumes: {data: {}}
secrets: {pw: {x-warden: {generate: true}}}
`), 0o600); err != nil {
		t.Fatal(err)
	}
	deploy := "stack deploy -c " + file + " shop"
	for _, command := range []string{deploy, "network create lost", "service create --name web host sleep 1000"} {
		if out, err := typed(t, m, "n", strings.Fields(command)...); err == nil || !strings.Contains(out, "with `--zone prod`") {
			t.Fatalf("%s with the answer no = %v, %q, want a refusal that names zone prod", command, err, out)
		}
	}
	if made := m.Ctl("service", "ls", "-q") + m.Ctl("secret", "ls", "-q"); made != "" {
		t.Fatalf("the answer no has created %q", made)
	}
	for _, tc := range []struct {
		command string
		warns   bool
	}{
		{deploy + " --dry-run", true}, {deploy + " --dry-run --zone default", false}, {deploy, true},
		{"network create lost", true}, {"network create --zone default meant", false},
		{"service create --name web host sleep 1000", true},
	} {
		_, stderr, code := m.Try(strings.Fields(tc.command)...)
		if code != 0 || strings.Contains(stderr, "all workers are in zone prod: add `--zone prod`") != tc.warns {
			t.Fatalf("%s = exit %d, %q, want 0 and a warning: %t", tc.command, code, stderr, tc.warns)
		}
	}
	testcluster.AwaitOutput(t, m, "zone default has no worker", "service", "ps", "--no-trunc", "shop_db")
	if out, stderr, _ := m.Invite("dana", "--role", "deployer", "--zone", "default").Try("status"); strings.Contains(out+stderr, "prod") {
		t.Errorf("status of a deployer of zone default = %s%s, want no word of zone prod", out, stderr)
	}

	awaitRollouts(t, m)
	_, stderr, _ := m.Try(strings.Fields(deploy + " --zone prod")...)
	m.Ctl(firstCommand(t, stderr, "hint:")...)
	m.Ctl(strings.Fields(deploy + " --zone prod")...)
	testcluster.AwaitRunning(t, m, "shop_db", 1)
	if _, stderr, code := m.Try(strings.Fields(deploy + " --zone default")...); code == 0 || strings.Contains(stderr, "stack rm") {
		t.Errorf("a deploy of a stack with data to another zone = exit %d, %q, want a refusal that removes nothing", code, stderr)
	}

	// A command that waits at a terminal gives up with the same advice as the status.
	screen := ptytest.Screen(t, 400, func(terminal io.Writer) {
		cmd := exec.CommandContext(t.Context(), filepath.Join(testcluster.Bin(t), "wardenctl"),
			"--host", "unix://"+m.Sock, "service", "scale", "web=1")
		cmd.Stdin, cmd.Stdout, cmd.Stderr = terminal.(*os.File), terminal, terminal
		_ = cmd.Run()
	})
	if got, want := strings.Join(firstCommand(t, screen, "hint:"), " "), "service update --zone prod web"; got != want {
		t.Errorf("the first hint of %s = %q, want %q", screen, got, want)
	}
	status, _, _ := m.Try("status")
	m.Ctl(firstCommand(t, status, "all workers are in zone prod")...)
	testcluster.AwaitRunning(t, m, "web", 1)
}

// TestDockerStackForgetsTheZone deploys a stack with a secret, and pastes the first hints.
func TestDockerStackForgetsTheZone(t *testing.T) {
	t.Parallel()
	testcluster.Need(t, "docker")
	c := testcluster.New(t)
	m := newDockerHost(t, c, "m1")
	m.Ctl("swarm", "init")
	m.Ctl("zone", "create", "prod")
	c.Host("w1").Join(m.Token("--zone", "prod", "worker"), m.Host)
	file := filepath.Join(t.TempDir(), "stack.yml")
	if err := os.WriteFile(file, []byte(`
services: {db: {image: "127.0.0.1:5999/x", secrets: [pw], networks: [host]}}
networks: {host: {external: true}}
secrets: {pw: {file: stack.yml}}
`), 0o600); err != nil {
		t.Fatal(err)
	}
	deploy := "stack deploy --resolve-image never -c " + file + " shop"
	m.docker(deploy, "Creating secret")
	m.await("stack ps --no-trunc shop", "zone default has no worker")
	awaitRollouts(t, m.Host)

	// The header comes too late to move the stack, and the deploy says so.
	if err := os.WriteFile(filepath.Join(m.dir, "config.json"), []byte(`{"HttpHeaders": {"Warden-Zone": "prod"}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	out := strings.ReplaceAll(m.docker(deploy, ""), "FILE", file)
	_, stderr, _ := m.Try(firstCommand(t, out, "all workers are in zone prod")...)
	m.Ctl(firstCommand(t, stderr, "hint:")...)
	m.docker(deploy, "Creating secret")
	m.docker("service ls --filter label=warden.zone=prod", "shop_db")
}

// TestLockedManagerAdvice restarts one of three managers, and then a second one.
func TestLockedManagerAdvice(t *testing.T) {
	t.Parallel()
	c := testcluster.New(t)
	m1, m2, m3 := c.Host("m1"), c.Host("m2"), c.Host("m3")
	key := regexp.MustCompile(`WDNKEY-\S+`).FindString(m1.Ctl("swarm", "init", "--autolock"))
	m2.Join(m1.Token("manager"), m1)
	m3.Join(m1.Token("manager"), m1)
	m1.Ctl("secret", "create", "--generate", "pw")
	testcluster.AwaitCount(t, m1, "Reachable", 2, "node", "ls")
	m3.Kill()
	m3.Start()
	var status string
	says := func(text string) func() bool {
		return func() bool {
			status, _, _ = m1.Try("status")
			return strings.Contains(status, text)
		}
	}
	testcluster.AwaitTrue(t, "the advice for a stolen host", says("node rm --compromised"))
	testcluster.AwaitTrue(t, "the unreachable manager", says("unreachable: m3"))
	if regexp.MustCompile(`Unreachable +unlocked`).MatchString(status) {
		t.Errorf("status = %s, want m3 not to be called unlocked", status)
	}
	_, notes, _ := m1.Try("node", "ls")
	advice := []string{status, notes}
	m2.Kill()
	m2.Start()
	testcluster.AwaitTrue(t, "the advice for a lost majority", says("warden recover"))
	for _, text := range append(advice, status) {
		if got := strings.Join(firstCommand(t, text, ""), " "); got != "swarm unlock" {
			t.Errorf("the first command of %s = %q, want swarm unlock", text, got)
		}
	}
	m3.CtlIn(key, "swarm", "unlock")
	testcluster.AwaitSuccess(t, m1, "secret", "ls")
}
