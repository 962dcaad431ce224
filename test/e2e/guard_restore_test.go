package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"warden/test/ptytest"
	"warden/test/testcluster"
)

// notesStarts returns the arguments that create a service in zone pci. Each task writes the
// service's name, $RELEASE and its secrets into a volume. It then fails if $RELEASE is "bad", and
// otherwise runs the shell command.
func notesStarts(name, flags, then string) []string {
	args := strings.Fields("service create --detach --zone pci --network host --stop-grace-period 1s --restart-delay 100ms " +
		"--mount source=data,target=/mnt --name " + name + " " + flags)
	return append(args, "host", "sh", "-c", `echo $0 $RELEASE $(cat /run/secrets/* 2>/dev/null) >>/mnt/starts; [ "$RELEASE" != bad ] && `+then, name)
}

const (
	keepRunning = "exec sleep 1000"
	rollsBack   = "--env RELEASE=good --update-failure-action rollback --update-monitor 2s"
)

// starts returns the lines that the tasks of notesStarts have written on the host.
func starts(h *testcluster.Host) []string {
	text, _ := os.ReadFile(filepath.Join(h.State, "tasks/.volumes/data/data/starts"))
	return strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
}

// awaitStarts waits until the lines have been written after the first skip lines.
func awaitStarts(t *testing.T, h *testcluster.Host, skip int, lines ...string) {
	t.Helper()
	testcluster.Await(t, limit, func() error {
		if got := starts(h)[skip:]; slices.ContainsFunc(lines, func(line string) bool { return !slices.Contains(got, line) }) {
			return fmt.Errorf("the starts on %s are %q, want %q among them", h.Name, got, lines)
		}
		return nil
	})
}

// failRelease deploys a release of api that fails, and waits for the automatic rollback.
func failRelease(t *testing.T, s signerDesk) {
	t.Helper()
	testcluster.AwaitOutput(t, s, `"completed"`, "service", "inspect", "api")
	// The monitor period must outlast a late report of the failure.
	s.does("service update --detach --update-monitor 1m --env-add RELEASE=bad api")
	testcluster.AwaitOutput(t, s, "rollback_completed", "service", "inspect", "api")
}

// backUp writes a backup and its key. The result replaces the manager's state by that backup, and
// returns what `warden restore` has printed. It leaves the daemon stopped.
func (z *signersZone) backUp() (restore func(flags ...string) string) {
	t, m := z.t, z.m
	key, backup := filepath.Join(z.dir, "backup.key"), filepath.Join(z.dir, "backup")
	if err := os.WriteFile(key, []byte(m.Ctl("backup", "key", "-q")), 0o600); err != nil {
		t.Fatal(err)
	}
	m.Ctl("backup", "create", backup)
	return func(flags ...string) string {
		m.Stop()
		if err := errors.Join(os.RemoveAll(filepath.Join(m.State, "raft")), os.RemoveAll(filepath.Join(m.State, "identity"))); err != nil {
			t.Fatal(err)
		}
		args := append([]string{"restore", "-i", key, "--state-dir", m.State, "--listen", m.Address, backup}, flags...)
		out, err := exec.CommandContext(t.Context(), filepath.Join(testcluster.Bin(t), "warden"), args...).CombinedOutput()
		if t.Logf("warden restore:\n%s", out); err != nil {
			t.Fatal(err)
		}
		return string(out)
	}
}

// TestThePrintedStepsRestoreAGuardedZone: much happens after the backup. The operators then do
// only what the restore prints, in that order. No task starts with an old secret, and nothing
// starts that had been stopped, had finished, or was rolled back.
func TestThePrintedStepsRestoreAGuardedZone(t *testing.T) {
	t.Parallel()
	z := newSignersZone(t)
	m, alice, w := z.m, z.alice, z.join(z.Host("w1"), z.m)
	alice.CtlIn("old", "secret", "create", "--zone", "pci", "password", "-")
	alice.CtlIn("first", "secret", "create", "--zone", "pci", "token", "-")
	m.CtlIn("old", "secret", "create", "ordinary", "-")
	alice.Ctl(notesStarts("db", "--secret password", keepRunning)...)
	alice.Ctl(notesStarts("pay", "--secret token", keepRunning)...)
	alice.Ctl(notesStarts("api", rollsBack, keepRunning)...)
	alice.Ctl(notesStarts("migrate", "--mode replicated-job --env RELEASE=1", "true")...)
	awaitStarts(t, w, 0, "db old", "pay first", "api good", "migrate 1")
	testcluster.AwaitRunning(t, alice, "db", 1)
	testcluster.AwaitRunning(t, alice, "pay", 1)
	restore := z.backUp()

	m.CtlIn("new", "secret", "rotate", "ordinary", "-")
	alice.CtlIn("new", "secret", "rotate", "password", "-")
	alice.does("service rm pay")
	alice.does("secret rm token")
	alice.CtlIn("second", "secret", "create", "--zone", "pci", "token", "-")
	alice.Ctl(notesStarts("pay", "--secret token", keepRunning)...)
	alice.does("service update --detach --env-add RELEASE=2 migrate")
	alice.Ctl(notesStarts("batch", "", keepRunning)...)
	alice.Ctl(notesStarts("late", "", keepRunning)...)
	awaitStarts(t, w, 0, "db new", "pay second", "migrate 2", "batch", "late")
	alice.does("service scale --detach batch=0")
	failRelease(t, alice)
	testcluster.Await(t, limit, func() error {
		const runs = `^api@\w+ \(not the newest\), db@\w+ \[password@2\], late@\w+, pay@\w+ \[token@1\]\n$`
		if out, _, _ := alice.Try("zone", "verify", "--format", "{{.Running}}", "pci"); !regexp.MustCompile(runs).MatchString(out) {
			return fmt.Errorf("w1 runs %q, want %q", out, runs)
		}
		return nil
	})
	export := filepath.Join(z.dir, "audit.jsonl")
	if err := os.WriteFile(export, []byte(m.Ctl("audit", "export")), 0o600); err != nil {
		t.Fatal(err)
	}

	m.Ctl("zone", "update", "--lost-volume", "wait", "pci") // No charter records this setting.
	clusterFile := m.Ctl("swarm", "export")

	report, steps, _ := strings.Cut(restore("--audit", export), "Next:\n")
	before := len(starts(w))
	if want := "password was rotated to version 2, and is back at version 1; `wardenctl zone push pci` brings"; !strings.Contains(report, want) {
		t.Errorf("the report lacks %q", want)
	}
	for step := range strings.Lines(steps) {
		_, command, _ := strings.Cut(strings.TrimSpace(step), ": wardenctl ")
		switch args := strings.Fields(command); {
		case strings.Contains(step, "start the daemon"):
			m.Start()
		case strings.Contains(step, "wait until"): // The next step waits.
		case command == "swarm apply --prune cluster.yml":
			testcluster.AwaitSuccess(t, m, "zone", "ls")
			m.CtlIn(clusterFile, "swarm", "apply", "--prune", "-")
			if got := m.Ctl("swarm", "export"); got != clusterFile {
				t.Errorf("the export after %s =\n%s\nwant\n%s", command, got, clusterFile)
			}
		case command == "node ls":
			testcluster.AwaitOutput(t, m, "w1 .*Waiting", args...)
		case command == "operator invite NAME":
			alice.Ctl(strings.Fields(m.Ctl("operator", "invite", "alice"))[1:]...)
		case command == "node approve --all":
			if out, err := typed(t, m, "n", args...); err != nil || strings.Contains(out, "no export") {
				t.Fatalf("%s after a restore with an export = %v, %s; want no question", command, err, out)
			}
		case command == "zone push pci":
			alice.says(1, "node w1 has 16 entries, and the managers have 7.*zone push pci", "swarm resume --force")
			alice.says(0, "zone pci needs a push.*until a signer runs `wardenctl zone push pci`: password", "swarm resume --dry-run")
			alice.says(0, "remove the earlier secret token.*create service batch[^\n]*starts no task.*late[^\n]*starts 1 task", "zone push --dry-run pci")
			alice.says(1, "needs a push", "swarm resume")
			alice.says(0, "api stays at the older order.*batch gets 0 replicas.*migrate gets 0 replicas", command)
			alice.says(1, "held after a restore.*hint: approve[^\n]*swarm resume`\n", "zone verify pci")
		case command == "zone verify pci":
			awaitStarts(t, w, before, "db new", "pay second", "api good", "late")
			// The rollback counts as outdated until a signer agrees, as the push has said.
			alice.says(0, "needs no change.*api stays at the older order", "zone push pci")
			plan := alice.does("zone charter pci")
			alice.does("service rollback --detach api --order", regexp.MustCompile(`order (\w+) of service api: older`).FindStringSubmatch(plan)[1])
			testcluster.AwaitSuccess(t, alice, args...)
		case strings.HasPrefix(command, "swarm resume"):
			alice.does(command)
		default:
			t.Fatalf("the test does not know the step %q", step)
		}
	}
	if got, want := slices.Sorted(slices.Values(starts(w)[before:])), []string{"api good", "db new", "late", "pay second"}; !slices.Equal(got, want) {
		t.Errorf("the starts since the restore = %q, want %q", got, want)
	}
	// The status is well, so the node has refused nothing. The lost rotation outlasts the hold.
	awaitStatus(t, m, true, "until you run `wardenctl secret rotate`: ordinary\n")
	m.CtlIn("newer", "secret", "rotate", "ordinary", "-")
	if out, _, _ := m.Try("status"); strings.Contains(out, "after the backup") {
		t.Errorf("status still warns of a lost rotation:\n%s", out)
	}
	alice.says(0, "job migrate has 0 replicas", "service update --detach --env-add RELEASE=3 migrate")
}

// TestARestoreWithoutAnExportAsksFirst: the restore cannot know which nodes were removed, and which
// entries were signed. A command that uploads the missing entries does not replace the push.
func TestARestoreWithoutAnExportAsksFirst(t *testing.T) {
	t.Parallel()
	z := newSignersZone(t)
	m, alice := z.m, z.alice
	z.join(z.Host("w1"), m)
	alice.does("secret create --zone pci token -")
	restore := z.backUp()
	alice.CtlIn("new", "secret", "rotate", "token", "-")
	testcluster.AwaitSuccess(t, alice, "zone", "verify", "pci")

	if out := restore(); !regexp.MustCompile("(?s)operator invite.*node rm --force.*node approve --all.*zone push pci.*swarm resume").MatchString(out) {
		t.Errorf("the restore prints other steps than expected")
	}
	m.Start()
	testcluster.AwaitOutput(t, m, "w1 .*Waiting", "node", "ls")
	if out, err := typed(t, m, "n", "node", "approve", "--all"); err == nil || !strings.Contains(out, "removed after the backup") {
		t.Fatalf("node approve --all with the answer no = %v, %s; want a warning and a refusal", err, out)
	}
	// A context with another name gets the guard folder, too.
	alice.Ctl(append(strings.Fields(m.Ctl("operator", "invite", "alice"))[1:], "--name", "restored")...)
	alice.says(0, "before you approve these nodes: w1", "swarm resume --dry-run")
	alice.says(0, "cannot ask a node that is not approved.*first: w1", "zone push --dry-run pci")
	alice.says(0, "no export.*These nodes wait: w1", "node approve --all")
	alice.does("network create --zone pci back")
	alice.says(1, "the managers lack version 2 of secret token", "swarm resume")
	alice.says(0, "needs a push.*is resumed", "swarm resume --without-push pci")
}

// typed runs wardenctl at a terminal of the signer's machine, at which the signer types the answer.
func (s signerDesk) typed(answer string, args ...string) (string, error) {
	user, program := ptytest.Open(s.t)
	cmd := exec.CommandContext(s.t.Context(), filepath.Join(testcluster.Bin(s.t), "wardenctl"), args...)
	cmd.Stdin, cmd.Env = program, []string{"WARDEN_CONFIG=" + s.Config}
	if _, err := user.WriteString(answer + "\n"); err != nil {
		s.t.Fatal(err)
	}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// TestZonePushRepeatsNothingUnasked: a push leaves an automatic rollback alone. In a new cluster,
// it shows what will start, asks, and runs no job. It replaces what has been created again.
func TestZonePushRepeatsNothingUnasked(t *testing.T) {
	t.Parallel()
	z := newSignersZone(t)
	alice, w := z.alice, z.join(z.Host("w1"), z.m)
	alice.Ctl(notesStarts("api", rollsBack, keepRunning)...)
	alice.Ctl(notesStarts("migrate", "--mode replicated-job", "true")...)
	alice.does("network create --zone pci back")
	alice.CtlIn("one", "config", "create", "--zone", "pci", "site", "-")
	alice.CtlIn("two", "config", "rotate", "site", "-")
	const idle = "service create --detach --zone pci --constraint node.hostname==none "
	alice.does(idle + "--name inner --network back host true")
	alice.does(idle + "--name reader --network host --config site host true")
	alice.does(idle + "--name agent --network host host true")
	awaitStarts(t, w, 0, "api good", "migrate")
	failRelease(t, alice)
	if out := alice.says(0, "needs no change.*the newest order was rolled back", "zone push pci"); out != "" {
		t.Errorf("zone push after a rollback = %q, want no change", out)
	}

	m2 := z.manager("m2")
	moved := z.login(m2, "alice", "--role admin", "WARDEN_GUARD_DIR="+z.folder)
	moved.says(0, "create service api [^\n]*starts 1 task.*migrate [^\n]*starts no task.*Nothing was changed", "zone push --dry-run pci")
	moved.says(0, "migrate [^\n]*runs the job", "zone push --dry-run --scale migrate=1 pci")
	moved.says(2, "no replicated service", "zone push --scale unknown=1 pci")
	if out, err := moved.typed("n", "zone", "push", "--guard-dir", z.folder, "pci"); err == nil || !strings.Contains(out, "Make these changes?") {
		t.Fatalf("zone push with the answer no = %v, %s; want a question and a refusal", err, out)
	}
	if out := m2.Ctl("zone", "ls"); strings.Contains(out, "pci") {
		t.Fatalf("the zones after dry runs and a no:\n%s", out)
	}
	if out, err := moved.typed("y", "zone", "push", "--guard-dir", z.folder, "--scale", "api=0", "pci"); err != nil {
		t.Fatalf("zone push with the answer yes = %v, %s", err, out)
	}
	moved.says(0, "api 0/0.*migrate 0/0", "service ls --format", "{{.Name}} {{.Replicas}}")
	// The warning of the push says how to get the release that has worked.
	older := regexp.MustCompile(`order (\w+) of service api: older`).FindStringSubmatch(moved.does("zone charter pci"))[1]
	moved.does("service rollback --detach api --order", older, "--sign-key", z.aliceKey)
	moved.says(0, "RELEASE=good", "service inspect api")
	moved.says(0, "scaled service reader to 3", "zone push --scale reader=3 pci")

	// The new cluster misses these changes. The new config has the first value of the old one.
	alice.does("service rm inner reader agent")
	alice.does("network rm back")
	alice.does("config rm site")
	alice.does("network create --zone pci --internal back")
	alice.CtlIn("one", "config", "create", "--zone", "pci", "site", "-")
	alice.does(idle + "--name inner --network back host true")
	alice.does(idle + "--name reader --network host --config site host true")
	alice.does(idle + "--name agent --mode global --network host host true")
	moved.says(0, "created network back.*stored version 1 of config site.*"+
		"created service agent.*created service inner.*created service reader", "zone push pci")
	moved.says(0, "reader 0/3", "service ls --format", "{{.Name}} {{.Replicas}}")
	moved.says(0, "needs no change", "zone push pci")
}
