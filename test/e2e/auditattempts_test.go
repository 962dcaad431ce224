package e2e

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/test/testcluster"
)

// TestAuditOfAttempts lets a deployer of one zone try a service of another, with wardenctl and with
// the docker command at a manager's port.
func TestAuditOfAttempts(t *testing.T) {
	t.Parallel()
	testcluster.Need(t, "docker")
	c := testcluster.New(t)
	m1 := c.Host("m1", "--docker-listen", testcluster.Address(2376))
	m1.Ctl("swarm", "init", "--advertise-addr", m1.Address)
	m1.Ctl("zone", "create", "shop")
	m1.Ctl("service", "create", "--detach", "--name", "billing", "--replicas", "0", "host", "true")
	dana := m1.Invite("dana", "--role", "deployer", "--zone", "shop")
	docker := dockerAt(t, dana.Line("context", "export", "--docker", "dana", filepath.Join(c.Dir, "dana")))
	testcluster.Await(t, time.Minute, func() error { _, err := docker("info"); return err })

	dana.Try("service", "update", "--force", "billing")
	for _, line := range []string{"service ps billing", "service rm billing", "service rm typo", "run --name box --privileged host true"} {
		if out, err := docker(strings.Fields(line)...); err == nil {
			t.Errorf("docker %s = %q, want a failure", line, out)
		}
	}
	list := []string{"audit", "ls", "--denied", "--operator", "dana", "--format", "{{.Action}} {{.Name}}"}
	testcluster.AwaitOutput(t, m1, "create service box", list...)
	// `docker service ps` asks twice, and the two refusals may or may not share a record.
	got := slices.Compact(strings.Split(m1.Line(list...), "\n"))
	if want := []string{"update service billing", "inspect billing", "remove service billing", "create service box"}; !slices.Equal(got, want) {
		t.Errorf("audit ls --denied = %q, want %q", got, want)
	}
	testcluster.AwaitOutput(t, m1, "refused=--privileged", "audit", "ls", "--object", "service/box")
}
