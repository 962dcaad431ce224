package e2e

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
	"warden/test/testcluster"
)

// guardedSite is a cluster with the guarded zone pci. The test signs the zone's entries itself.
type guardedSite struct {
	*guardtest.Zone
	t            *testing.T
	c            *testcluster.Cluster
	m            *testcluster.Host
	control      api.ControlClient
	pin, keyFile string // those of the first entry
}

func newGuardedSite(t *testing.T) *guardedSite {
	t.Parallel()
	testcluster.Root(t)
	s := &guardedSite{Zone: guardtest.New(t, "pci"), t: t, c: testcluster.New(t)}
	s.pin, s.keyFile = s.Charter.Pin().String(), s.write("pci.key", s.Keys.Encode())
	s.newCluster("m")
	return s
}

func (s *guardedSite) check(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *guardedSite) write(name string, data []byte) string {
	path := filepath.Join(s.c.Dir, name)
	s.check(nil, os.WriteFile(path, data, 0o600))
	return path
}

func (s *guardedSite) newCluster(manager string) {
	s.m = s.c.Host(manager)
	s.m.Ctl("swarm", "init", "--default-addr-pool", "10.0.0.0/8")
	conn, err := grpc.NewClient("unix:"+s.m.Sock, grpc.WithTransportCredentials(insecure.NewCredentials()))
	s.check(conn, err)
	s.t.Cleanup(func() { conn.Close() })
	s.control = api.NewControlClient(conn)
	s.push(false)
}

func (s *guardedSite) push(replace bool) {
	s.t.Helper()
	s.check(s.control.PushCharter(s.t.Context(), &api.PushCharterRequest{Zone: "pci", Part: s.Part(0), Replace: replace}))
}

// join returns the command that joins the zone.
func (s *guardedSite) join(pin string) []string {
	return []string{"swarm", "join", "--guard", pin, "--guard-key", s.keyFile, "--token", s.m.Token("--zone", "pci", "worker"), s.m.Address}
}

func (s *guardedSite) refused(h *testcluster.Host, want string, args ...string) {
	s.t.Helper()
	if _, stderr, code := h.Try(args...); code == 0 || !strings.Contains(stderr, want) {
		s.t.Fatalf("%s: wardenctl %q = exit %d, want a refusal with %q:\n%s", h.Name, args[:2], code, want, stderr)
	}
}

func (s *guardedSite) awaitNewestEntry(h *testcluster.Host) {
	s.t.Helper()
	testcluster.AwaitOutput(s.t, h, fmt.Sprintf(`Entry: +%d \(%s\)`, s.Charter.Length(), s.Charter.Pin()), "swarm", "guard")
}

func TestAGuardedHostFromJoinToUnguard(t *testing.T) {
	s := newGuardedSite(t)
	w := s.c.Host("w")
	has := func(name string) bool { _, err := os.Stat(filepath.Join(w.State, name)); return err == nil }
	staysGuarded := func() {
		t.Helper()
		s.refused(w, "this host is guarded", "swarm", "join", "--token", s.m.Token("worker"), s.m.Address)
		s.refused(w, "this host is guarded", "swarm", "init")
		if has("identity/zone.key") {
			t.Error("a host outside a cluster has the zone key")
		}
	}
	s.refused(s.m, "a member cannot become guarded", s.join(s.pin)...)
	s.refused(w, "has the pin", s.join(strings.Repeat("ab", 32))...)
	staysGuarded()
	w.Ctl(s.join(s.pin)...)

	db := s.Spec("db", "sh", "-c", "echo >>/mnt/runs; echo run $(wc -l </mnt/runs); exec sleep 1000")
	db.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "data", Target: "/mnt"}, {Type: api.MountType_MOUNT_TYPE_VOLUME, Source: "spare", Target: "/srv"}}
	s.Order(db)
	runs := func(want string) {
		t.Helper()
		s.push(false)
		s.check(s.control.CreateService(t.Context(), &api.CreateServiceRequest{Spec: db}))
		testcluster.AwaitOutput(t, s.m, want, "service", "logs", "db")
	}
	runs("run 1")
	w.Kill()
	w.Start()
	testcluster.AwaitOutput(t, w, `(?s)Guarded: +for zone pci; entry: 2 .*Session: +with`, "status")
	s.refused(w, "is using the volume", "volume", "rm", "data")

	s.m.Ctl("node", "rm", "--force", "w")
	testcluster.AwaitOutput(t, w, "outside a cluster", "swarm", "guard")
	staysGuarded()
	w.Stop()
	w.Start()
	staysGuarded()

	// The volume serves the zone in another cluster, too.
	s.newCluster("m2")
	w.Ctl(s.join(s.pin)...)
	runs("run 2")
	s.m.Ctl("service", "scale", "--detach", "db=0")
	s.refused(w, "only its own volumes", "volume", "rm", "--node", "m2", "data")
	testcluster.AwaitSuccess(t, w, "volume", "rm", "data")
	s.refused(w, "no such volume", "volume", "rm", "data")
	w.Ctl("swarm", "leave")
	staysGuarded()
	if w.Ctl("volume", "rm", "spare"); has("tasks/.volumes/spare") {
		t.Error("the removed volume is still there")
	}

	w.Ctl("swarm", "leave", "--unguard")
	w.Join(s.m.Token("worker"), s.m)
	w.Ctl("swarm", "leave")
	s.refused(w, "managers may have had root here", s.join(s.pin)...)
	s.check(nil, os.Remove(filepath.Join(w.State, "joined")))
	w.Ctl(s.join(s.pin)...)
	w.Ctl("swarm", "leave", "--unguard")
	s.refused(w, "not guarded", "swarm", "guard")
}

func TestAGuardedHostJoinsByItselfAndGetsANewKeyAndPin(t *testing.T) {
	s := newGuardedSite(t)
	token := s.m.Ctl("swarm", "join-token", "--zone", "pci", "worker")
	if !strings.Contains(token, "--guard PIN --guard-key FILE") || strings.Contains(token, s.pin) {
		t.Errorf("join-token without a signer's folder must print placeholders:\n%s", token)
	}
	w := s.c.Host("w", "--discovery", s.m.Address, "--join-token-file", s.write("token", []byte(token)), "--guard", s.pin, "--guard-key", filepath.Join(s.c.Dir, "late.key"))
	s.refused(w, "runs with --guard", "swarm", "init")
	s.write("late.key", s.Keys.Encode())
	s.awaitNewestEntry(w)

	keys, err := s.Keys.Rotated()
	s.check(keys, err)
	newKey := func(r *api.CharterRules) { r.Key = keys.Public() }
	s.Rules(newKey)
	s.push(false)
	s.awaitNewestEntry(w)
	s.refused(w, "swarm guard --key FILE", "status", "--json")
	w.CtlIn(string(keys.Encode()), "swarm", "guard", "--key", "-")
	testcluster.AwaitSuccess(t, w, "status")
	s.refused(w, "lacks zone key", "swarm", "guard", "--key", s.keyFile)
	s.refused(w, "is for zone dmz", "swarm", "guard", "--key", s.write("dmz.key", guardtest.New(t, "dmz").Keys.Encode()))

	// The owners have lost their keys, and start a new chain.
	s.Zone = guardtest.New(t, "pci")
	s.Rules(newKey)
	s.push(true)
	w.Ctl("swarm", "guard", s.Charter.Pin().String())
	s.awaitNewestEntry(w)

	w.Stop()
	w.Start()
	testcluster.AwaitOutput(t, w, fmt.Sprintf(`(?s)Pin: +%s.*Zone keys: +\w+, %s`, s.Charter.Pin(), guard.KeyID(keys.Public())), "swarm", "guard")
	spec := s.Spec("web", "sleep", "1000")
	s.Order(spec)
	s.push(false)
	s.check(s.control.CreateService(t.Context(), &api.CreateServiceRequest{Spec: spec}))
	testcluster.AwaitRunning(t, s.m, "web", 1)
}

func TestAGuardFolderChangesJoinTokenAndDockerServe(t *testing.T) {
	testcluster.Need(t, "ssh-keygen")
	s := newGuardedSite(t)
	key, socket := filepath.Join(s.c.Dir, "signer"), filepath.Join(s.c.Dir, "serve.sock")
	s.check(exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key).Output())
	alice, folder := s.m.Invite("alice", "--role", "admin"), "--guard-dir="+filepath.Join(s.c.Dir, "charters")
	pin := alice.Line(folder, "--sign-key", key, "zone", "guard", "--key-out", filepath.Join(s.c.Dir, "bank.key"), "bank")
	if out := alice.Ctl(folder, "swarm", "join-token", "--zone", "bank", "worker"); !strings.Contains(out, "--guard "+pin+" --guard-key FILE") {
		t.Errorf("join-token lacks the folder's pin %s:\n%s", pin, out)
	}
	if _, stderr, _ := alice.Try(folder, "context", "export", "--docker", "alice", filepath.Join(s.c.Dir, "exported")); !strings.Contains(stderr, "in clear") {
		t.Errorf("the export does not warn of secrets:\n%s", stderr)
	}

	s.m.CtlIn("value", "secret", "create", "old", "-")
	const update = "/secrets/old/update?version=1"
	alice.Start(folder, "docker", "serve", "--socket", socket)
	for _, c := range []struct{ path, body, want string }{
		{"/secrets/create", `{"Name":"new","Data":"eA=="}`, "wardenctl secret create"},
		{update, `{"Name":"old","Data":"eA=="}`, "wardenctl secret rotate"},
		{update, `{"Name":"old","Labels":{"a":"b"}}`, "200 OK"},
	} {
		var conn net.Conn
		testcluster.Await(t, time.Minute, func() (err error) { conn, err = net.Dial("unix", socket); return err })
		fmt.Fprintf(conn, "POST %s HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", c.path, len(c.body), c.body)
		if reply, _ := io.ReadAll(conn); !strings.Contains(string(reply), c.want) {
			t.Errorf("POST %s %s = %s, want %q", c.path, c.body, reply, c.want)
		}
		conn.Close()
	}
}
