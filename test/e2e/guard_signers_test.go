package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"warden/test/guardtest"
	"warden/test/testcluster"
)

// signerDesk is the machine of one signer.
type signerDesk struct {
	*testcluster.Operator
	t *testing.T
}

// says runs a command, whose exit code and output must be as given.
func (s signerDesk) says(exit int, pattern, command string, args ...string) string {
	s.t.Helper()
	out, stderr, code := s.TryIn("a value", append(strings.Fields(command), args...)...)
	s.t.Logf("%s$ wardenctl %s %s\n%s%s", s.Name, command, strings.Join(args, " "), stderr, out)
	if code != exit || !regexp.MustCompile("(?s)"+pattern).MatchString(stderr+out) {
		s.t.Fatalf("exit code %d, want %d and the output %q", code, exit, pattern)
	}
	return strings.TrimSpace(out)
}

func (s signerDesk) does(command string, args ...string) string {
	s.t.Helper()
	return s.says(0, "", command, args...)
}

// verifies waits until w1 is well and runs something that matches the pattern.
func (s signerDesk) verifies(pattern string) {
	s.t.Helper()
	testcluster.AwaitOutput(s.t, s, "true .*"+pattern, "zone", "verify", "--hosts", "w1", "--format", "{{.OK}} {{.Running}}", "pci")
}

// signersZone is a cluster with the guarded zone pci, which Alice owns.
type signersZone struct {
	*testcluster.Cluster
	t                *testing.T
	m                *testcluster.Host
	alice            signerDesk
	dir, folder, key string
	aliceKey         string
}

func newSignersZone(t *testing.T, flags ...string) *signersZone {
	z := &signersZone{Cluster: testcluster.New(t), t: t, dir: t.TempDir()}
	z.folder, z.key = filepath.Join(z.dir, "charters"), filepath.Join(z.dir, "pci.key")
	z.m, z.aliceKey = z.manager("m1"), guardtest.KeyFile(t, "alice")
	z.alice = z.login(z.m, "alice", "--role admin")
	z.alice.says(0, "address_pools.*Next steps", "zone guard pci", append(flags, "--guard-dir", z.folder, "--sign-key", z.aliceKey, "--key-out", z.key)...)
	return z
}

func (z *signersZone) manager(name string) *testcluster.Host {
	m := z.Host(name)
	m.Ctl("swarm", "init")
	return m
}

func (z *signersZone) desk(name string, env ...string) signerDesk {
	return signerDesk{z.Machine(name, append([]string{"SSH_AUTH_SOCK=", "WARDEN_GUARD_DIR=", "WARDEN_SIGN_KEY="}, env...)...), z.t}
}

func (z *signersZone) login(m *testcluster.Host, name, flags string, env ...string) signerDesk {
	s := z.desk(name, env...)
	s.Ctl(strings.Fields(m.Ctl(strings.Fields("operator invite " + name + " " + flags)...))[1:]...)
	return s
}

func (z *signersZone) pin() string { return z.alice.Line("zone", "charter", "-q", "pci") }

func (z *signersZone) join(w, m *testcluster.Host) *testcluster.Host {
	w.Ctl("swarm", "join", "--guard", z.pin(), "--guard-key", z.key, "--token", m.Token("--zone", "pci", "worker"), m.Address)
	return w
}

const signedWeb = "--detach --zone pci --name web --network host --stop-grace-period 1s --secret token host sleep 3600"

func TestTwoSignersAndCI(t *testing.T) {
	t.Parallel()
	bobKey, ciKey := guardtest.KeyFile(t, "bob"), guardtest.KeyFile(t, "ci")
	z := newSignersZone(t, "--deployer", bobKey+".pub", "--deployer-threshold", "2")
	alice, change := z.alice, filepath.Join(z.dir, "change")
	if info, err := os.Stat(z.key); err != nil || info.Mode() != 0o600 {
		t.Errorf("the key file = %v, %v, want mode 0600", info, err)
	}
	alice.says(0, `GUARDED +QUOTAS\n.*pci [^\n]*forbid +off +yes`, "zone ls")
	alice.says(1, "no node has answered", "zone verify pci")
	alice.says(1, "never overwrites", "zone guard other --key-out", z.key)
	alice.says(2, "no read-only API", "zone guard other --docker-api read-only --key-out", change)
	alice.says(1, "guarded zone cannot have audiences", "zone update --audience-add vault pci")
	alice.says(1, "guarded zone cannot have audiences", "service create --audience vault --propose "+change+" "+signedWeb)
	z.join(z.Host("w1"), z.m)

	// Bob has his key in an agent, and a folder of his own.
	bob, bobs := z.login(z.m, "bob", "--role deployer --zone pci", "SSH_AUTH_SOCK="+guardtest.Agent(t, bobKey)), t.TempDir()
	bob.says(1, "--pin PIN", "zone pull pci --guard-dir", bobs)
	bob.does("zone pull pci --guard-dir", bobs, "--pin", z.pin())
	both := func(pattern, command, args string) {
		t.Helper()
		alice.says(0, "1 more deployer must run", command+" --propose "+change+" "+args)
		bob.says(0, pattern, "zone sign --yes", change)
	}
	alice.says(3, "--propose", "secret create --zone pci token -")
	both("7 bytes.*stored version 1 of secret token", "secret create", "--zone pci token -")
	alice.does("service create --propose " + change + " " + signedWeb)
	alice.says(3, "already signed", "zone sign --yes", change)
	bob.says(2, `"sleep".*Signed by "alice".*--yes`, "zone sign", change)
	bob.says(0, "created service web", "zone sign --yes", change)
	bob.says(1, "already entry 3", "zone sign --yes", change)
	bob.verifies("web@")
	alice.says(1, "ahead", "zone verify pci")
	bob.says(1, "w2 +missing", "zone verify --hosts w1,w2 pci")

	// A proposal keeps the replicas, unless it changes their number.
	alice.does("service scale --detach web=2")
	both(`\+ task.env.0.: "A=1"`, "service update", "--env-add A=1 web")
	bob.verifies("2 x web@")
	bob.says(0, "lists 1 older order.*zone tidy pci", "zone verify pci")
	both("updated service web", "service update", "--replicas 3 --env-add B=1 web")
	both("stored version 2", "secret rotate", "token "+ciKey+".pub")
	bob.verifies("3 x web@.*token@2")
	testcluster.AwaitOutput(t, bob, "completed", "service", "inspect", "web")
	both("remove the older order.*remove version 1 of secret token", "zone tidy", "pci")
	bob.says(0, "nothing to remove", "zone tidy pci")
	bob.verifies("web@")
	bob.says(0, `"State":"current"`, "zone verify --format json pci")
	both("remove service web", "service rm", "web")
	both("removed secret token", "secret rm", "token")

	// CI has an exported context and a deployer's key, which cannot change the rules.
	alice.does("network create --zone pci late --propose", change)
	alice.does("zone update pci --deployer-threshold 1 --deployer-add", ciKey+".pub")
	bob.says(1, "outdated", "zone sign --yes", change)
	runner, exported := z.login(z.m, "ci", "--role deployer --zone pci --static"), filepath.Join(z.dir, "ci.json")
	runner.does("context export", runner.does("context update --guard-dir", z.folder, runner.Line("context", "show")), exported)
	ci := z.desk("ci", "WARDEN_CONTEXT="+exported, "WARDEN_SIGN_KEY="+ciKey)
	ci.does("network create --zone pci back")
	// A pipe can be read only once, for both the connection and the guard folder.
	piped := exec.Command("sh", "-c", `cat "$1" | "$0" --context /dev/stdin --sign-key "$2" network create --zone pci piped`, filepath.Join(testcluster.Bin(t), "wardenctl"), exported, ciKey)
	piped.Env = []string{"PATH=" + os.Getenv("PATH"), "WARDEN_CONFIG=" + ci.Config}
	if out, err := piped.CombinedOutput(); err != nil {
		t.Errorf("wardenctl with a piped context = %v\n%s", err, out)
	}
	ci.says(3, "owner must sign", "zone update --cap-add ALL pci")
	alice.does("zone update --deployer-rm ci --offline-limit 12h --host-port-add 53/udp pci")
	alice.says(0, "12h.* 53/udp", "zone ls --format", "{{.OfflineLimit}} {{.HostPorts}}")
	ci.says(3, "deployer must sign", "network rm back")
	z.m.Stop()
	alice.says(0, `signed by "ci"[^\n]*\n  add network back`, "zone charter --log pci")
}

// Signers bring a guarded zone back to a verified state after a stolen zone key, a lost owner's
// key, a lost or outdated cluster, and a fork between two folders.
func TestSignersRecover(t *testing.T) {
	t.Parallel()
	z := newSignersZone(t)
	alice, w := z.alice, z.join(z.Host("w1"), z.m)
	alice.does("secret create --zone pci token -")
	alice.does("config create --zone pci site -")
	alice.does("network create --zone pci back")
	alice.does("service create " + signedWeb)
	alice.verifies("web@")

	// The zone key is stolen.
	stolen := filepath.Join(z.dir, "stolen.key")
	if err := os.Link(z.key, stolen); err != nil {
		t.Fatal(err)
	}
	alice.does("zone rotate-key", z.key)
	foreign := filepath.Join(z.dir, "other.key")
	alice.does("zone rotate-key --new other", foreign)
	alice.says(3, "key of zone other", "zone update pci --key", foreign)
	w.Ctl("swarm", "guard", "--key", z.key)
	alice.says(0, "newer key on w1", "zone verify pci")
	testcluster.AwaitOutput(t, w, "newer key on this host", "status")
	alice.does("zone update pci --key", z.key)
	testcluster.AwaitOutput(t, alice, "sealed to a replaced zone key.*token", "status")
	alice.says(3, "already replaced", "zone update pci --key", stolen)
	alice.says(0, "secret token[^\n]*NOT THE CURRENT KEY", "zone charter pci")
	alice.does("secret rotate token -")
	alice.verifies("token@2")
	alice.says(0, "remove version 1 of secret token", "zone tidy --force pci")

	// The owner's key is lost.
	newKey := guardtest.KeyFile(t, "alice-new")
	alice.does("context update --sign-key", newKey, alice.Line("context", "show"))
	alice.says(3, "must sign", "network create --zone pci front")
	pin := alice.says(0, "add service web.*swarm guard", "zone guard --replace pci --key", z.key)
	alice.says(1, "w1", "zone verify pci")
	w.Ctl("swarm", "leave")
	rejoin := []string{"swarm", "join", "--guard", pin, "--guard-key", z.key, "--token", z.m.Token("--zone", "pci", "worker"), z.m.Address}
	if _, stderr, code := w.Try(rejoin...); code == 0 || !strings.Contains(stderr, "never moves a host to another chain") {
		t.Fatalf("a join with the new chain's pin = exit %d, want a refusal:\n%s", code, stderr)
	}
	z.m.Try("node", "rm", "--force", "w1")
	w.Ctl("swarm", "guard", pin)
	w.Ctl(rejoin...)
	alice.verifies("token@2")

	// The folder fills a new cluster.
	m2 := z.manager("m2")
	moved := z.login(m2, "alice", "--role admin", "WARDEN_GUARD_DIR="+z.folder, "WARDEN_SIGN_KEY="+newKey)
	moved.says(1, "zone push pci", "network create --zone pci front")
	moved.says(0, "created network back.*version 2 of secret token.*config site.*created service web", "zone push pci")
	w.Ctl("swarm", "leave")
	z.join(w, m2)
	moved.verifies("token@2")

	// The new cluster misses some changes, as after a restore.
	moved.does("service scale --detach web=2")
	for _, command := range []string{"service update --detach --env-add A=1 web", "network rm back", "config rm site", "config create --zone pci site " + newKey + ".pub"} {
		alice.does(command)
	}
	moved.says(1, "behind.*not the newest", "zone verify pci")
	moved.says(0, "removed network back.*config site.*updated service web", "zone push pci")
	moved.verifies("2 x web@")
	if out := moved.does("zone push pci"); out != "" {
		t.Errorf("a repeated zone push = %q, want no change", out)
	}

	// Two folders get different entries with one number.
	second := t.TempDir()
	moved.does("zone pull pci --pin", z.pin(), "--guard-dir", second)
	moved.does("network create --zone pci theirs --guard-dir", second)
	alice.does("network create --zone pci ours")
	moved.says(1, "--discard", "zone push pci")
	moved.says(2, "network ours.*network theirs.*--yes", "zone pull --discard pci")
	moved.does("zone pull --discard --yes pci")
	moved.verifies("web@")
}
