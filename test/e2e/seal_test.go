package e2e

import (
	"crypto/x509"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"warden/test/swtpm"
	"warden/test/testcluster"
)

// tpmHost is a host with a TPM of its own. It has no unlock program.
type tpmHost struct {
	selfUnlocking
	tpm *swtpm.TPM
}

func newTPMHost(t *testing.T, c *testcluster.Cluster, name string, tpm *swtpm.TPM, args ...string) tpmHost {
	h := c.Host(name, append(args, "--tpm2-device", tpm.Socket)...)
	return tpmHost{selfUnlocking{Host: h, t: t}, tpm}
}

// restartWith adds flags, which override the earlier ones.
func (h tpmHost) restartWith(flags ...string) {
	h.Args = append(h.Args, flags...)
	h.restart()
}

// copyTo copies folders of the state directory to that of a host that has not started yet.
func (h tpmHost) copyTo(c *testcluster.Cluster, name string, folders ...string) {
	h.t.Helper()
	state := filepath.Join(c.Dir, name, "state")
	if err := os.MkdirAll(state, 0o700); err != nil {
		h.t.Fatal(err)
	}
	for _, folder := range folders {
		if out, err := exec.Command("cp", "-a", filepath.Join(h.State, folder), state).CombinedOutput(); err != nil {
			h.t.Fatalf("copying %s of %s: %v: %s", folder, h.Name, err, out)
		}
	}
}

func (h tpmHost) has(path string) bool {
	_, err := os.Stat(filepath.Join(h.State, path))
	return err == nil
}

// awaitSealed waits until the worker has a session, and a sealed key that was never in clear. It
// asks the worker, because managers delay frequent changes of a node's description.
func (h tpmHost) awaitSealed() {
	h.t.Helper()
	h.shows(`(?s)Role: +worker.*Session: +with`)
	testcluster.Until(h.t, h.Name+" has only sealed keys", func() bool { return h.keyFile().Locked && !h.has("identity/zone.key") })
	testcluster.AwaitCount(h.t, h, "have its key in clear", 0, "status")
}

func (h tpmHost) publicKey() string {
	h.t.Helper()
	leaf, err := x509.ParseCertificate(h.keyFile().Chain[0])
	if err != nil {
		h.t.Fatal(err)
	}
	return string(leaf.RawSubjectPublicKeyInfo)
}

// wantShutOut checks that the host has no session, and that no task has got a secret there.
func (h tpmHost) wantShutOut() {
	h.t.Helper()
	out, _, code := h.Try("status")
	hasSession := regexp.MustCompile(`Session: +with`).MatchString(out)
	if code == 0 || hasSession || h.has("tasks/.volumes/data") {
		h.t.Fatalf("%s got in: status = exit %d\n%s", h.Name, code, out)
	}
}

// sealSite is a cluster with one manager and the guarded zone pci.
type sealSite struct{ *signersZone }

func (s sealSite) write(name, content string) string {
	s.t.Helper()
	path := filepath.Join(s.dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		s.t.Fatal(err)
	}
	return path
}

func (s sealSite) zoneKeys() string {
	s.t.Helper()
	keys, err := os.ReadFile(s.key)
	if err != nil {
		s.t.Fatal(err)
	}
	return string(keys)
}

// box writes a file that has the content in one box for each TPM.
func (s sealSite) box(name, content string, tpms ...*swtpm.TPM) string {
	s.t.Helper()
	args := []string{"seal"}
	for i, tpm := range tpms {
		key, err := exec.Command(filepath.Join(testcluster.Bin(s.t), "warden"), "tpm-key", "--tpm2-device", tpm.Socket).CombinedOutput()
		if err != nil {
			s.t.Fatalf("warden tpm-key = %v: %s", err, key)
		}
		args = append(args, "--tpm", s.write(fmt.Sprintf("%d.pem", i), string(key)))
	}
	return s.write(name, s.alice.CtlIn(content, args...))
}

// readsSecret returns the arguments that create a service whose tasks each append a secret to the
// volume data. If the secret has one byte, awaitRuns counts the tasks that got it.
func readsSecret(secret, flags string) []string {
	args := strings.Fields("service create --detach --network host --stop-grace-period 0s --restart-delay 100ms " +
		"--mount source=data,target=/mnt --secret " + secret + " " + flags)
	return append(args, "host", "sh", "-c", "cat /run/secrets/"+secret+" >>/mnt/runs; while :; do sleep 1000; done")
}

// TestSealedWorkers follows one worker from clear keys through the loss of its TPM and a copy of
// its disk. Two further workers then serve a guarded zone.
func TestSealedWorkers(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	testcluster.Need(t, "swtpm", "ssh-keygen")
	// The TPMs are made first, so that they end after the daemons.
	own, next, other := swtpm.New(t), swtpm.New(t), swtpm.New(t)
	s := sealSite{newSignersZone(t)}
	w := newTPMHost(t, s.Cluster, "w1", own)
	s.sealAClearWorker(w)
	s.changeRootAndRole(w)
	w = s.loseTheTPM(w, next)
	s.unsealAndSealAgain(w)
	s.copyTheDisk(w, other)
	s.guardWithBoxes(own, next, other)
}

func (s sealSite) sealAClearWorker(w tpmHost) {
	t, m := s.t, s.m
	t.Log("A worker is sealed while its task runs, and gets a new key.")
	mark := fmt.Sprintf("sealed-db-%d", os.Getpid())
	w.Join(m.Token("worker"), m)
	m.CtlIn("x", "secret", "create", "pw", "-")
	m.Ctl(append(readsSecret("pw", "--name db"), mark)...)
	awaitRuns(t, w.Host, 1)
	pids := awaitPids(t, mark, 1)
	keptItsTask := func() {
		t.Helper()
		if now := awaitPids(t, mark, 1); !slices.Equal(now, pids) {
			t.Fatalf("the task's process = %v, want %v", now, pids)
		}
	}
	testcluster.AwaitOutput(t, m, "these workers are not sealed.*: w1", "status", "--production")
	w.copyTo(s.Cluster, "snapshot", "identity")
	w.restartWith("--seal", "tpm")
	testcluster.AwaitOutput(t, m, `(?s)"Sealed": true,\s+"KeyWasClear": false.*"NextKeyHash": ""`, "node", "inspect", "w1")
	w.awaitSealed()
	testcluster.AwaitOutput(t, m, `Key: +sealed \(tpm\)`, "node", "inspect", "--pretty", "w1")
	testcluster.AwaitOutput(t, m, "have sealed their keys to a TPM: w1", "status", "--production")
	keptItsTask()

	t.Log("The old snapshot is shut out, even while the worker is away, and raises an alarm.")
	w.Stop()
	old := tpmHost{selfUnlocking: selfUnlocking{Host: s.Host("snapshot", "--hostname", "w1"), t: t}}
	old.shows("refuses this node's key.*old disk image")
	awaitStatus(t, m, false, "w1 .*ALARM.*a key that is not the recorded one")
	old.wantShutOut()
	old.Ctl("swarm", "leave", "--force")

	t.Log("Without its TPM, the worker keeps its task and says why it is locked. It returns with the TPM.")
	w.tpm.Kill()
	w.Start()
	w.shows(`(?s)State: +locked.*keeps trying.*the device does not exist`)
	keptItsTask()
	w.tpm.Start()
	w.awaitSealed()
	testcluster.AwaitRunning(t, m, "db", 1)
	keptItsTask()
}

func (s sealSite) changeRootAndRole(w tpmHost) {
	t, m := s.t, s.m
	t.Log("The worker is still sealed after a root rotation, and again after a time as a manager.")
	awaitUnder(t, m, m.Ctl("swarm", "ca", "--rotate", "-d"), m, w.Host)
	w.restart()
	w.awaitSealed()
	testcluster.AwaitSuccess(t, m, "node", "promote", "w1")
	w.shows(`Role: +manager`)
	testcluster.AwaitOutput(t, m, "Reachable", "node", "ls")
	clearKey := w.publicKey() // Without autolock, a manager stores its key in clear.
	testcluster.AwaitSuccess(t, m, "node", "demote", "w1")
	w.awaitSealed()
	if w.publicKey() == clearKey {
		t.Error("the demoted worker has the key that it stored in clear as a manager")
	}
	awaitRuns(t, w.Host, 1)
}

func (s sealSite) loseTheTPM(w tpmHost, next *swtpm.TPM) tpmHost {
	t, m := s.t, s.m
	t.Log("After the loss of the TPM, the printed steps keep the service on its data, though it could start empty on m1.")
	m.Ctl("node", "update", "--availability", "active", "m1")
	w.tpm = next
	w.restartWith("--tpm2-device", next.Socket)
	w.shows("sealed to another TPM")
	wantRefusal(t, w, "run `wardenctl swarm leave --force` here", "status")
	wantRefusal(t, w, "Join again, and confirm the volumes before you remove the former node", "status")
	w.Ctl("swarm", "leave", "--force")
	w.Join(m.Token("worker"), m)
	w.awaitSealed()
	removal := awaitStatus(t, m, false, "joined with the same name.*`wardenctl (node rm [^`]*)`")
	m.Ctl(awaitStatus(t, m, false, confirmHint)...)
	m.Ctl(removal...)
	if nodes := testcluster.AwaitRunning(t, m, "db", 1); nodes[0] != "w1" {
		t.Fatalf("db runs on %s, want w1", nodes[0])
	}
	awaitRuns(t, w.Host, 2)
	m.Ctl("node", "update", "--availability", "drain", "m1")
	return w
}

func (s sealSite) unsealAndSealAgain(w tpmHost) {
	s.t.Log("After --seal off, the worker starts without its TPM.")
	w.restartWith("--seal", "off")
	testcluster.Until(s.t, "the key file is clear", func() bool { return !w.keyFile().Locked })
	w.tpm.Kill()
	w.restart()
	w.shows(`Session: +with`)
	w.tpm.Start()
	w.restartWith("--seal", "tpm")
	w.awaitSealed()
}

func (s sealSite) copyTheDisk(w tpmHost, other *swtpm.TPM) {
	t := s.t
	t.Log("A copy of the sealed files is shut out with another TPM, and with none.")
	w.Stop()
	w.copyTo(s.Cluster, "copy", "identity")
	thief := newTPMHost(t, s.Cluster, "copy", other, "--hostname", "w1")
	thief.shows(`(?s)State: +locked.*sealed to another TPM`)
	thief.wantShutOut()
	thief.restartWith("--tpm2-device", filepath.Join(s.dir, "no-tpm"), "--seal", "off")
	thief.shows(`(?s)State: +locked.*the device does not exist`)
	thief.wantShutOut()

	t.Log("With the worker's TPM, the same copy gets a session and the secret.")
	thief.restartWith("--tpm2-device", w.tpm.Socket)
	thief.shows(`Session: +with`)
	awaitRuns(t, thief.Host, 1)
	thief.Ctl("swarm", "leave")
	s.m.Ctl("service", "rm", "db")
	s.m.Ctl("node", "rm", "--force", "w1")
}

func (s sealSite) guardWithBoxes(tpm1, tpm2, stranger *swtpm.TPM) {
	t, m, alice := s.t, s.m, s.alice
	t.Log("A host without a box leaves the token's only use to a host with one.")
	token := m.Token("--uses", "1", "--zone", "pci", "worker")
	flags := []string{"--seal", "tpm", "--discovery", m.Address, "--join-token-file", s.box("token", token, tpm2, tpm1),
		"--guard", s.pin(), "--guard-key", s.box("key", s.zoneKeys(), tpm2, tpm1)}
	outsider := newTPMHost(t, s.Cluster, "outsider", stranger, flags...)
	outsider.shows("/token: .*sealed to another TPM")
	outsider.restartWith("--join-token-file", s.box("outsider.token", token, stranger))
	outsider.shows("/key: .*sealed to another TPM")
	g1 := newTPMHost(t, s.Cluster, "g1", tpm1, flags...)
	g1.awaitSealed()

	t.Log("That host opens the zone's secrets, also after a restart without the files.")
	alice.CtlIn("x", "secret", "create", "--zone", "pci", "card", "-")
	alice.Ctl(readsSecret("card", "--name pay --zone pci --mode global")...)
	awaitRuns(t, g1.Host, 1)
	g1.Args = []string{"--tpm2-device", tpm1.Socket}
	g1.restart()
	alice.Ctl("service", "update", "--detach", "--force", "pay")
	awaitRuns(t, g1.Host, 2)
	g1.awaitSealed()

	t.Log("A worker that had the zone key in clear asks for a new one, and for the deletion of its file.")
	clearFile := s.write("clear.key", s.zoneKeys())
	g2 := newTPMHost(t, s.Cluster, "g2", tpm2)
	g2.Ctl("swarm", "join", "--guard", s.pin(), "--guard-key", clearFile, "--token", m.Token("--zone", "pci", "worker"), m.Address)
	awaitRuns(t, g2.Host, 1)
	g2.restartWith("--seal", "tpm")
	g2.awaitSealed()
	testcluster.AwaitOutput(t, m, `(?s)clear.key" still has zone keys in clear.*stored in clear on g2,.*zone rotate-key`, "status")
	alice.does("zone rotate-key", s.key)
	rotated := s.box("rotated", s.zoneKeys(), tpm1, tpm2)
	g1.Ctl("swarm", "guard", "--key", rotated)
	g2.Ctl("swarm", "guard", "--key", rotated)
	alice.does("zone update pci --key", s.key)
	testcluster.AwaitCount(t, g2, "rotate-key", 0, "status")
	g2.shows("clear.key has zone keys in clear")
	if err := os.Remove(clearFile); err != nil {
		t.Fatal(err)
	}
	testcluster.AwaitCount(t, m, "in clear", 0, "status")
	testcluster.AwaitCount(t, g2, "in clear", 0, "status")

	t.Log("After a restart, that worker opens a secret with the new key.")
	g2.restart()
	alice.CtlIn("y", "secret", "rotate", "card", "-")
	awaitRuns(t, g2.Host, 2)
	g2.awaitSealed()
	// Without a manager, each leave at the test's end would wait for seconds.
	g1.Ctl("swarm", "leave")
	g2.Ctl("swarm", "leave")
}

// TestSealedServers has three managers that run tasks, and unlock themselves with their TPMs.
func TestSealedServers(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	tpms, other := []*swtpm.TPM{swtpm.New(t), swtpm.New(t), swtpm.New(t)}, swtpm.New(t)
	c := testcluster.New(t)
	var servers []tpmHost
	for i, tpm := range tpms {
		servers = append(servers, newTPMHost(t, c, fmt.Sprintf("m%d", i+1), tpm, "--seal", "tpm"))
	}
	m1, m2, m3 := servers[0], servers[1], servers[2]
	key := m1.found()
	m2.Join(m1.Token("manager"), m1.Host)
	m3.Join(m1.Token("worker"), m1.Host)
	testcluster.AwaitSuccess(t, m1, "node", "promote", "m3")
	m1.shows("3 of 3 managers ready")
	for _, h := range servers {
		testcluster.AwaitSuccess(t, m1, "node", "update", "--availability", "active", h.Name)
	}
	testcluster.AwaitOutput(t, m1, "have sealed their keys to a TPM: m1, m2, m3", "status", "--production")
	m1.CtlIn("x", "secret", "create", "pw", "-")
	m1.Ctl(readsSecret("pw", "--name app --mode global")...)

	t.Log("The servers return from ten power cuts, and then open the secret for new tasks.")
	for _, h := range servers {
		awaitRuns(t, h.Host, 1)
	}
	for cut := range 10 {
		for _, h := range servers {
			h.Kill()
			h.tpm.Kill()
		}
		for _, h := range servers {
			h.tpm.Start()
			h.Start()
		}
		for _, h := range servers {
			h.shows(`(?s)State: +running.*Session: +with`)
		}
		testcluster.AwaitSuccess(t, m1, "node", "update", "--label-add", fmt.Sprint("cut=", cut), "m1")
	}
	m1.shows("3 of 3 managers ready")
	testcluster.AwaitRunning(t, m1, "app", 3)
	testcluster.AwaitSuccess(t, m1, "service", "update", "--detach", "--force", "--update-parallelism", "0", "app")
	for _, h := range servers {
		awaitRuns(t, h.Host, 2)
	}

	t.Log("A copy of a server's disk stays locked with another TPM.")
	m3.Stop()
	m3.copyTo(c, "copy", "identity", "raft")
	thief := newTPMHost(t, c, "copy", other, "--seal", "tpm")
	thief.shows(`(?s)State: +locked.*sealed to another TPM`)
	thief.wantShutOut()
	m3.Start()
	m3.shows(`State: +running`)

	t.Log("If the cluster forbids automatic unlock, a server needs the unlock key.")
	testcluster.AwaitSuccess(t, m1, "swarm", "update", "--auto-unlock", "forbid")
	testcluster.Until(t, "m3 has no host key", func() bool { return !m3.keyFile().HasHostKey() })
	m3.restart()
	m3.shows(`(?s)State: +locked.*has no host key`)
	unlock(t, m3.Host, key)
	m3.shows(`State: +running`)
}
