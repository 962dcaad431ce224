package adversary

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/test/bed"
	"warden/test/testcluster"
)

const (
	zoneName = "pci"
	// planted is the database's secret. It has the form of a registry login.
	planted = "postgres:planted-41d7c09be2"
	// registry is the attacker's registry, as the node w1 reaches it.
	registry = "127.0.0.1:5999"
	patience = 2 * time.Minute
)

// siege is a cluster whose only manager turns hostile. The zone has the workers w1 and w2. The
// attacker also owns the worker x1 of another zone, and a host outside the cluster.
type siege struct {
	guarded             bool
	m, w1, w2, x1, evil *bed.Host
	dir                 string            // the signer's files
	tool                *testcluster.Tool // the signer's wardenctl
	removed             *api.Task         // a task of a service that the signer has removed
	chain               []*api.SignedEntry
	*hostile
}

// TestHostileManager makes each attack twice. In a guarded zone the attack must fail. In an
// ordinary zone the same attack must work, which proves that only the guard stops the attack.
func TestHostileManager(t *testing.T) {
	for name, guarded := range map[string]bool{"Guarded": true, "Ordinary": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSiege(t, guarded)
			s.try(t, "SaysNotGuarded", s.saysNotGuarded)
			s.try(t, "SlipsInAChange", s.slipsInAChange)
			loot := s.plunder(t)
			s.try(t, "SearchesDiskAndMemory", func(t *testing.T) bool { return s.searches(t, loot) })

			if guarded {
				s.chain = s.readChain(t)
			}
			s.hostile = takeOver(t, s.m, loot, s.w1, s.w2, s.x1)
			if !s.starts(t, s.copyOf(t, "web"), "") {
				t.Fatal("the node refuses an unchanged task, so its other refusals prove nothing")
			}
			s.attackTasks(t)
			s.attackNetwork(t)
			s.try(t, "DeletesAVolume", s.deletesAVolume)
			s.try(t, "RunsACommand", s.runsACommand)
			s.try(t, "CopiesASecret", s.copiesASecret)
			s.try(t, "ListsProcesses", s.listsProcesses)
			s.try(t, "SendsASignal", s.sendsASignal)
			s.try(t, "MovesANode", func(t *testing.T) bool { return s.installs(t, s.w2, api.Role_ROLE_WORKER, "default") })
			s.try(t, "PromotesANode", func(t *testing.T) bool { return s.installs(t, s.w1, api.Role_ROLE_MANAGER, zoneName) })
			if guarded {
				t.Run("ForgesEntries", s.forgesEntries)
				t.Run("ShowsDifferentChains", s.showsDifferentChains)
			}
		})
	}
}

// try makes an attack, which reports whether it has worked.
func (s *siege) try(t *testing.T, name string, attack func(*testing.T) bool) {
	t.Run(name, func(t *testing.T) {
		if worked := attack(t); worked == s.guarded {
			t.Errorf("the attack worked = %v, want %v", worked, !s.guarded)
		}
	})
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newSiege(t *testing.T, guarded bool) *siege {
	b := bed.New(t)
	s := &siege{guarded: guarded, evil: b.Host("evil"), dir: t.TempDir()}
	hosts := b.Hosts([]string{"m1", "w1", "w2", "x1"})
	s.m, s.w1, s.w2, s.x1 = hosts[0], hosts[1], hosts[2], hosts[3]
	b.Echo(s.w1, s.w2, s.x1, s.evil)
	s.m.Ctl("swarm", "init")
	join := s.makeZone(t)
	for _, w := range []*bed.Host{s.w1, s.w2} {
		w.Ctl(append(join, "--token", s.m.Token("--zone", zoneName, "worker"), s.m.Address())...)
	}
	s.x1.Join(s.m.Token("worker"), s.m)
	b.AwaitReady(s.m, 4)

	s.sign(t, "secret create --zone pci db-password", s.file(t, "db-password", planted))
	s.sign(t, "secret create --zone pci web-token", s.file(t, "web-token", "harmless"))
	s.sign(t, "network create --zone pci back")
	const create = "service create --detach --zone pci --stop-grace-period 1s --env GOMAXPROCS=1 --constraint node.hostname=="
	s.sign(t, create+"w1 --name db --network back --secret db-password host", bed.EchoPath, "serve", "db", "80")
	s.sign(t, create+"w2 --name app --network back --publish 8080:80 host", bed.EchoPath, "serve", "app", "80", "81")
	s.sign(t, create+"w1 --name web --secret web-token host sleep 3600")
	s.sign(t, create+"w1 --name old --mount type=volume,source=archive,target=/mnt host sleep 3600")
	s.sign(t, create+"w1 --name idle --replicas 0 --network none", registry+"/idle@sha256:"+strings.Repeat("a", 64))
	s.m.Ctl("network", "create", "lair")
	s.m.Ctl("service", "create", "--detach", "--name", "impostor", "--network", "lair", "host", bed.EchoPath, "serve", "impostor", "80")
	for _, name := range []string{"db", "app", "web", "old", "impostor"} {
		testcluster.AwaitRunning(t, s.m, name, 1)
	}
	s.removed = s.plunder(t).task(t, "old")
	s.sign(t, "service rm old")
	testcluster.Await(t, patience, func() error {
		if tasks := s.m.Ctl("node", "ps", "w1"); strings.Contains(tasks, "old.1") {
			return fmt.Errorf("the removed service still has a task:\n%s", tasks)
		}
		_, err := server(t, s.w2, "app").Call("tcp", "db:80")
		return err
	})
	return s
}

// makeZone creates the zone, and returns the command with which its nodes join.
func (s *siege) makeZone(t *testing.T) []string {
	if !s.guarded {
		s.tool = testcluster.NewTool(t)
		s.sign(t, "zone create", zoneName)
		return []string{"swarm", "join"}
	}
	key, zoneKey := filepath.Join(s.dir, "signer"), filepath.Join(s.dir, "zone.key")
	check(t, exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key).Run())
	s.tool = testcluster.NewTool(t, "WARDEN_GUARD_DIR="+filepath.Join(s.dir, "charters"), "WARDEN_SIGN_KEY="+key)
	pin := s.sign(t, "zone guard --key-out", zoneKey, zoneName)
	return []string{"swarm", "join", "--guard", strings.TrimSpace(pin), "--guard-key", zoneKey}
}

// signAt runs the signer's wardenctl against a socket. The words of command come before args.
func (s *siege) signAt(t *testing.T, socket, command string, args ...string) (stdout, stderr string, code int) {
	return s.tool.Run(t.Context(), "", "", append(strings.Fields("--host unix://"+socket+" "+command), args...)...)
}

// sign runs a command of the signer against the real manager. The command must succeed.
func (s *siege) sign(t *testing.T, command string, args ...string) string {
	t.Helper()
	out, stderr, code := s.signAt(t, s.m.Socket(), command, args...)
	if code != 0 {
		t.Fatalf("wardenctl %s %q: exit code %d\n%s%s", command, args, code, out, stderr)
	}
	return out
}

// file writes a file of the signer, and returns its path.
func (s *siege) file(t *testing.T, name, content string) string {
	path := filepath.Join(s.dir, name)
	check(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// server waits for the task of a service of echo on a host.
func server(t *testing.T, h *bed.Host, name string) (found *bed.Server) {
	t.Helper()
	testcluster.Await(t, patience, func() error {
		all := h.Servers(name)
		if len(all) == 0 {
			return fmt.Errorf("%s does not run on %s", name, h.Name)
		}
		found = all[0]
		return nil
	})
	return found
}
