package e2e

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"warden/test/testcluster"
)

// dockerHost is a daemon that the docker command manages.
type dockerHost struct {
	*testcluster.Host
	t           *testing.T
	dir, socket string
}

func newDockerHost(t *testing.T, c *testcluster.Cluster, name string) *dockerHost {
	socket := filepath.Join(c.Dir, name+".docker")
	return &dockerHost{c.Host(name, "--docker-socket", socket), t, t.TempDir(), socket}
}

// try runs the docker command, and returns what it printed on both streams.
func (h *dockerHost) try(stdin, line string) (string, error) {
	ctx, cancel := context.WithTimeout(h.t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "docker", strings.Fields(line)...)
	cmd.Env, cmd.Stdin = []string{"DOCKER_HOST=unix://" + h.socket, "DOCKER_CONFIG=" + h.dir}, strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// docker runs a command that must succeed with an output that matches the pattern.
func (h *dockerHost) docker(line, pattern string) string {
	h.t.Helper()
	out, err := h.try("", line)
	if err != nil || !regexp.MustCompile(pattern).MatchString(out) {
		h.t.Fatalf("%s: docker %s = %v, want %q in:\n%s", h.Name, line, err, pattern, out)
	}
	return out
}

// refuses runs a command that must fail with the text.
func (h *dockerHost) refuses(stdin, line, text string) {
	h.t.Helper()
	if out, err := h.try(stdin, line); err == nil || !strings.Contains(out, text) {
		h.t.Fatalf("%s: docker %s = %v, want a failure with %q:\n%s", h.Name, line, err, text, out)
	}
}

// await repeats a command until its output contains the text.
func (h *dockerHost) await(line, text string) {
	h.t.Helper()
	testcluster.Await(h.t, time.Minute, func() error {
		if out, _ := h.try("", line); !strings.Contains(out, text) {
			return fmt.Errorf("%s: docker %s lacks %q:\n%s", h.Name, line, text, out)
		}
		return nil
	})
}

func TestDockerCommandManagesTheSwarm(t *testing.T) {
	testcluster.Need(t, "docker")
	t.Parallel()
	c := testcluster.New(t)
	a, b := newDockerHost(t, c, "m1"), newDockerHost(t, c, "m2")
	const state = "info --format {{.Swarm.LocalNodeState}},{{.Swarm.ControlAvailable}},{{.Swarm.Error}}"
	const nodes = "node ls --format {{.Hostname}},{{.Status}},{{.Availability}},{{.ManagerStatus}},{{.TLSStatus}}"
	a.await(state, "inactive,false")
	b.await(state, "inactive,false")
	a.refuses("", "node ls", "docker swarm init")

	// The command's defaults neither move the manager to 0.0.0.0:2377 nor give it tasks.
	out := a.docker("swarm init", `docker swarm join --token WDNTKN-\S+ `+regexp.QuoteMeta(a.Address))
	a.docker(nodes, "^m1,Ready,Drain,Leader,Ready$")
	a.refuses("", "swarm init", "already part of a swarm")
	join := regexp.MustCompile(`swarm join --token (\S+) \S+`).FindStringSubmatch(out)
	b.docker(join[0], "joined a swarm as a worker")
	b.docker(state, "^active,false,$")
	b.docker("info", regexp.QuoteMeta(a.Address))
	a.docker("node promote m2", "promoted")
	a.await(nodes, "m2,Ready,Active,Reachable,Ready")
	b.await(state, "active,true")
	b.docker("swarm join-token worker", "--token not-stored:.*--rotate ")

	root := a.docker("swarm ca", "BEGIN CERTIFICATE")
	if out := a.docker("swarm ca --rotate", "BEGIN CERTIFICATE"); strings.Contains(out, root) {
		t.Errorf("the rotation has kept the root:\n%s", out)
	}
	a.await("info", "Root Rotation In Progress: false")

	first := unlockKeyText.FindString(a.docker("swarm update --autolock=true", "WDNKEY-"))
	key := a.docker("swarm unlock-key --rotate -q", "^WDNKEY-")
	b.refuses("", "swarm unlock-key", "cannot be shown")
	(&six{}).awaitSealed(t, a.Host, 2)
	b.Stop()
	a.await(state, "active,true,The swarm does not have a leader")
	b.Start()
	b.await(state, "locked,false")
	b.refuses("", "swarm leave", "Unlock it first")
	b.refuses("nonsense\n", "swarm unlock", "invalid key string")
	b.refuses(first+"\n", "swarm unlock", "invalid key provided")
	if out, err := b.try("> '"+key[:30]+" "+key[30:]+"'\n", "swarm unlock"); err != nil {
		t.Fatalf("unlock = %v: %s", err, out)
	}
	a.await("node ls --format {{.Status}}", "Ready\nReady")

	b.refuses("", "swarm leave", "participating as a manager")
	a.await("node demote m2", "demoted")
	b.await(state, "active,false")
	b.docker("swarm leave", "Node left the swarm")
	b.refuses("", "swarm leave", "not part of a swarm")
	a.await(nodes, "m2,Down")
	a.docker("node rm m2", "^m2$")
	a.docker("events --since 0 --until 0s --filter node=m2 --filter event=create", `^\S+ node create \S+ \(name=m2\)$`)
	a.docker("swarm leave --force", "Node left the swarm")

	log, err := os.ReadFile(a.LogPath)
	if err != nil || !bytes.Contains(log, []byte("to do: rotate every secret")) {
		t.Errorf("the log does not say what to do after the removal of a former manager (%v)", err)
	}
	for _, secret := range []string{join[1], first, key} {
		if strings.Contains(c.Said(), secret) {
			t.Errorf("a daemon has logged a token or an unlock key")
		}
	}
}
