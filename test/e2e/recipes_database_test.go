package e2e

import (
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// rotations is the minimum number of changes of the password after its first value.
const rotations = 20

// The clients pause this many seconds between two logins. Each login starts several programs, and
// costs about 50 ms of processor time.
const (
	steadyLogins = "0.25" // A password lasts for a second or longer.
	rareLogins   = "3"
)

// jobLabel marks the nodes that may run the job.
const jobLabel = "job=yes"

// TestDatabaseRecipes deploys the databases of examples/, and changes their passwords under steady
// logins. It kills the job, its node and the leader at each step of a round, and evicts two nodes.
// It then changes the admin's password, restores the volume, deploys the stack anew, and gives the
// database options.
//
// During the rotations no login of a client may fail, and no log may show a password.
func TestDatabaseRecipes(t *testing.T) {
	t.Parallel()
	for _, recipe := range sqlRecipes {
		t.Run(recipe.folder, func(t *testing.T) {
			t.Parallel()
			testcluster.Need(t, recipe.program)
			d := deployDatabase(t, recipe)
			for _, step := range []roundStep{beforeChange, beforeExit, beforeCommit} {
				if step == beforeExit { // The node stays off, so another one must finish the round.
					d.interrupt(step, "the job's node", func() { d.jobs.PowerOff(); d.m.Ctl("node", "update", "--label-add", jobLabel, d.home.Name) })
					d.m.Ctl("node", "update", "--label-rm", "job", d.home.Name)
					d.boot()
				} else {
					d.interrupt(step, "the job's node", func() { d.jobs.PowerOff(); d.boot() })
				}
				d.interrupt(step, "the leader", d.killLeader)
				if step == beforeCommit { // The job has exited, and the daemon has its output.
					d.interrupt(step, "the job's daemon", func() { d.jobs.Kill(); d.jobs.Start() })
				} else {
					d.interrupt(step, "the job", func() { d.signalJob("KILL") })
				}
			}
			d.rotateOnSchedule(1 + rotations - 4) // Each eviction adds two rounds.
			d.evictClient()
			d.evictJob()
			d.checkLogins()
			d.checkPasswords()
			d.slowClients()
			d.recoverAdmin()
			d.redeploy()
			d.tryOptions(d)
		})
	}
}

// A roundStep is a moment at which a round is interrupted.
type roundStep string

const (
	beforeChange roundStep = "before the database has changed"
	beforeExit   roundStep = "after the change and before the exit"
	beforeCommit roundStep = "after the exit and before the commit"
)

// rotatingDatabase is a recipe that runs as the stack "shop".
type rotatingDatabase struct {
	sqlRecipe
	t        *testing.T
	managers []*bed.Host
	m        *bed.Host // takes the commands
	// home runs the database and the clients. jobs runs the job, and spare is there to be evicted.
	home, jobs, spare *bed.Host
	jobPID            string // on the host jobs
	deploy            func(loginPause string)
	snapshots         []passwordSnapshot
	// the lines of the clients and of the job, with their tasks and times
	logged map[string]bool
}

// passwordSnapshot has the hashes that the database stored at one moment, and the versions of the
// seed to which they must belong.
type passwordSnapshot struct {
	when      string
	verifiers []string
	want      []int
}

func deployDatabase(t *testing.T, recipe sqlRecipe) *rotatingDatabase {
	b := bed.New(t)
	image := "docker-archive:" + exampleArchive(t, recipe.image)
	managers, w := b.Cluster(3, 3)
	d := &rotatingDatabase{sqlRecipe: recipe, t: t, managers: managers, m: managers[0], home: w[0], jobs: w[1], spare: w[2],
		logged: map[string]bool{}}
	folder, err := filepath.Abs("../../examples/" + recipe.folder)
	if err != nil {
		t.Fatal(err)
	}

	// The stack file has no constraints, so the other workers are paused until the test has added
	// constraints to the services.
	d.m.Ctl("node", "update", "--availability", "pause", d.jobs.Name)
	d.m.Ctl("node", "update", "--availability", "pause", d.spare.Name)
	d.deploy = func(loginPause string) {
		variables := recipe.imageVariable + "=" + image + " LOGIN_PAUSE=" + loginPause
		shell(t, d.m, folder, variables+" wardenctl stack deploy --detach --timeout 3m -c stack.yml shop")
	}
	d.deploy(steadyLogins)
	d.m.Ctl("service", "update", "--detach", "--constraint-add", "node.hostname=="+d.home.Name, "shop_app")
	d.m.Ctl("service", "update", "--detach", "--constraint-add", "node.labels.job==yes", "shop_rotate")
	d.m.Ctl("service", "create", "--detach", "--name", "in-place", "--constraint", "node.hostname=="+d.home.Name, "--network", "shop_back",
		"--secret", "source=shop_"+d.made+",target="+d.made+",on-change=none", "--config", "source=shop_client.sh,target=/client.sh",
		"--env", "PAUSE="+steadyLogins, "--entrypoint", "bash", image, "/client.sh")
	d.m.Ctl("node", "update", "--availability", "active", "--label-add", jobLabel, d.jobs.Name)
	d.m.Ctl("node", "update", "--availability", "active", d.spare.Name)
	for _, client := range []string{"shop_app", "in-place"} {
		testcluster.AwaitOutput(t, d.m, "login succeeded", "service", "logs", "--raw", client)
	}
	d.sql(d.logAll)
	return d
}

// sql runs a statement as the admin, and returns the words of its result.
func (d *rotatingDatabase) sql(statement string) []string {
	d.t.Helper()
	command := []string{"service", "exec", "shop_db", "sh", "-c", d.admin + ` "$1"`, "sh", statement}
	return strings.Fields(testcluster.AwaitSuccess(d.t, d.m, command...))
}

// await repeats a check more often than testcluster.Await, because the test waits many times.
func (d *rotatingDatabase) await(what string, holds func() bool) {
	d.t.Helper()
	if testcluster.Poll(limit, 200*time.Millisecond, func() error {
		if !holds() {
			return errors.New(what)
		}
		return nil
	}) != nil {
		status, _, _ := d.m.Try("status")
		tasks, _, _ := d.m.Try("stack", "ps", "--no-trunc", "shop")
		log, stderr, _ := d.m.Try("service", "logs", "shop_rotate")
		d.t.Fatalf("waited in vain until %s:\n%s%s%s%s", what, status, tasks, log, stderr)
	}
}

// openSession runs a script in the background of a service's task. The script must make a session
// sleep. openSession returns the ID of that session.
func (d *rotatingDatabase) openSession(service, script string, args ...string) string {
	d.t.Helper()
	// Process 1 adopts the shell, and PostgreSQL restarts if one of its children fails.
	script = "(" + script + "; true) >/dev/null 2>&1 &"
	testcluster.AwaitSuccess(d.t, d.m, append([]string{"service", "exec", service, "setsid", "--wait", "sh", "-c", script, "sh"}, args...)...)
	var ids []string
	d.await("one session sleeps", func() bool { ids = d.sql(d.sleepers); return len(ids) == 1 })
	return ids[0]
}

// version returns the current version of a secret of the stack.
func (d *rotatingDatabase) version(secret string) int {
	d.t.Helper()
	out := testcluster.AwaitSuccess(d.t, d.m, "secret", "inspect", "--format", "{{.CurrentVersion}}", "shop_"+secret)
	n, err := strconv.Atoi(strings.TrimSpace(out))
	if err != nil {
		d.t.Fatal(err)
	}
	return n
}

// seeds returns the values of all versions of the seed, as a task reads them. The index is the
// version, so the first element is empty.
func (d *rotatingDatabase) seeds() []string {
	d.t.Helper()
	create := []string{"service", "create", "--detach", "--name", "reader", "--constraint", "node.hostname==" + d.home.Name}
	n := d.version("seed")
	for i := 1; i <= n; i++ {
		create = append(create, "--secret", fmt.Sprintf("source=shop_seed@%d,target=%03[1]d", i))
	}
	d.m.Ctl(append(create, "host", "sleep", "600")...)
	defer d.m.Ctl("service", "rm", "reader")
	out := testcluster.AwaitSuccess(d.t, d.m, "service", "exec", "reader", "sh", "-c", "for f in /run/secrets/*; do echo; cat $f; done")
	return strings.Split(out, "\n")
}

// snapshot notes that the database must accept exactly the passwords of the given round and of the
// round before. No round here gives its seed up, so round N sets version N of the seed.
func (d *rotatingDatabase) snapshot(when string, round int) {
	d.t.Helper()
	verifiers := verifierPattern.FindAllString(strings.Join(d.sql(d.verifiers), " "), -1)
	d.snapshots = append(d.snapshots, passwordSnapshot{when, verifiers, []int{max(1, round-1), round}})
}

// collectLogs reads the logs of services. A slot keeps only three ended tasks, so the test calls it
// after each round or two.
func (d *rotatingDatabase) collectLogs(services ...string) {
	for _, service := range services {
		out, stderr, _ := d.m.Try("service", "logs", "--timestamps", service)
		for line := range strings.Lines(out + stderr) {
			d.logged[line] = true
		}
	}
}

// boot starts the job's node after a loss of power.
func (d *rotatingDatabase) boot() {
	d.jobs.Boot()
	d.jobs.Start()
}

func (d *rotatingDatabase) signalJob(signal string) {
	d.t.Helper()
	shell(d.t, d.jobs, "/", "kill -"+signal+" "+d.jobPID)
}

// killLeader kills the leader, and starts it again once another manager leads.
func (d *rotatingDatabase) killLeader() {
	leader := func() (i int) {
		d.await("there is a leader", func() bool {
			out, _, _ := d.m.Try("node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}")
			i = slices.IndexFunc(d.managers, func(h *bed.Host) bool { return strings.Contains(out, h.Name+" Leader") })
			return i >= 0
		})
		return i
	}
	old := leader()
	d.managers[old].Kill()
	d.m = d.managers[(old+1)%len(d.managers)]
	d.await("another manager leads", func() bool { return leader() != old })
	d.managers[old].Start()
}

// interrupt starts a round, holds it at a step, and kills the victim. The round must then succeed
// without help.
func (d *rotatingDatabase) interrupt(step roundStep, victim string, kill func()) {
	t, began, round := d.t, time.Now(), d.version(d.made)+1
	when := fmt.Sprintf("after the death of %s %s", victim, step)

	// A lock holds the job before the change. A stopped shell then holds it before the exit, and a
	// stopped daemon before the commit.
	lock := d.openSession("shop_db", d.admin+` "$1"`, d.lock)
	unlock := func() { d.sql(fmt.Sprintf(d.kill, lock)) }
	testcluster.AwaitSuccess(t, d.m, "service", "update", "--detach", "--force", "shop_rotate")
	d.await("the job waits for the lock", func() bool { return len(d.sql(d.blocked)) > 0 })
	if got := d.version("seed"); got != round {
		t.Fatalf("the seed has version %d while round %d is about to change the database", got, round)
	}
	d.jobPID = strings.TrimSpace(shell(t, d.jobs, "/", "pgrep --oldest --full '^bash /rotate.sh'"))
	if step != beforeChange {
		d.signalJob("STOP")
		unlock()
		d.await("the job's client of the database has ended", func() bool {
			return strings.Trim(shell(t, d.jobs, "/", "ps -o state=,comm= --ppid "+d.jobPID+" | grep -E '^[^Z] +(psql|mariadb)' || :"), "\n") == ""
		})
	}
	if step == beforeCommit {
		d.jobs.Pause()
		d.signalJob("CONT")
		d.await("the job has exited", func() bool { return shell(t, d.jobs, "/", "ps -o state= -p "+d.jobPID+" | grep -v Z || :") == "" })
	}
	if got := d.version(d.made); got != round-1 {
		t.Fatalf("the secret has version %d while round %d is held %s", got, round, step)
	}

	kill()
	switch {
	case step == beforeChange:
		d.snapshot(when, round-1)
		unlock()
	case victim != "the leader":
		d.snapshot(when, round)
	case step == beforeExit:
		d.snapshot(when, round)
		d.signalJob("CONT")
	default:
		d.jobs.Resume()
		d.snapshot(when, round)
	}
	d.await("the round has succeeded "+when, func() bool { return d.version(d.made) == round })
	d.snapshot("at the end of the round "+when, round)
	d.collectLogs("shop_app", "shop_rotate")
	t.Logf("round %d took %.1f s %s", round, time.Since(began).Seconds(), when)
}

// rotateOnSchedule lets one round follow the other, until the secret has at least this version.
func (d *rotatingDatabase) rotateOnSchedule(version int) {
	d.m.Ctl("service", "update", "--detach", "--every", "1s", "shop_rotate")
	for v := d.version(d.made); v < version-2; v = d.version(d.made) {
		d.await("a scheduled round has succeeded", func() bool { return d.version(d.made) > v })
		d.collectLogs("shop_app")
	}
	d.m.Ctl("service", "update", "--detach", "--every", "30d", "shop_rotate")
	// A requested round follows one that is still open, so no round is open afterwards.
	for ok := false; !ok; ok = d.version(d.made) >= version {
		d.m.Ctl("secret", "rotate", "--job", "shop_"+d.made)
		d.collectLogs("shop_app")
	}
}

// evictClient evicts a node that had only the clients' password.
func (d *rotatingDatabase) evictClient() {
	d.m.Ctl("service", "create", "--detach", "--name", "stolen", "--constraint", "node.hostname=="+d.spare.Name,
		"--secret", "shop_"+d.made, "host", "sleep", "600")
	testcluster.AwaitRunning(d.t, d.m, "stolen", 1)
	if out, code := d.evict(d.spare); code != 0 || strings.Contains(out, "shop_admin") {
		d.t.Errorf("evicting a client's node = exit %d, want 0 and no word of the admin's password:\n%s", code, out)
	}
}

// evictJob evicts the node that has run the job.
func (d *rotatingDatabase) evictJob() {
	d.m.Ctl("node", "update", "--label-add", jobLabel, d.home.Name)
	out, code := d.evict(d.jobs)
	if want := "the node had secret shop_admin, which job shop_rotate uses"; code != 3 || !strings.Contains(out, want) {
		d.t.Errorf("evicting the job's node = exit %d, want 3 and %q:\n%s", code, want, out)
	}
	if got := d.version("admin"); got != 1 {
		d.t.Errorf("the admin's password has version %d after the eviction, want 1", got)
	}
}

// evict removes a node with one command, while a session with the present password is open. It
// checks that the session has ended, and that the database refuses the passwords from before.
func (d *rotatingDatabase) evict(h *bed.Host) (out string, code int) {
	t, had := d.t, d.seeds()
	last := len(had) - 1
	d.openSession("in-place", d.login, d.sleep, had[last])
	out, stderr, code := d.m.Try("node", "rm", "--force", "--compromised", "--rotate", h.Name)
	if out += stderr; d.version(d.made) != last+2 {
		t.Fatalf("the secret has version %d after the eviction of %s, want %d:\n%s", d.version(d.made), h.Name, last+2, out)
	}
	d.snapshot("after the eviction of "+h.Name, last+2)
	d.collectLogs("shop_app", "shop_rotate")
	if ids := d.sql(d.sleepers); len(ids) > 0 {
		t.Errorf("session %s with the stolen password has outlived the eviction of %s", ids, h.Name)
	}
	for version, password := range d.seeds()[last-1:] {
		version += last - 1
		d.wantLogin(fmt.Sprint("with version ", version), d.login, password, version > last)
	}
	return out, code
}

// checkLogins counts the logins in the clients' logs.
func (d *rotatingDatabase) checkLogins() {
	d.collectLogs("shop_app", "in-place")
	for _, client := range []string{"shop_app", "in-place"} {
		succeeded, failed, passwords, errs := 0, 0, map[string]bool{}, ""
		for _, line := range slices.Sorted(maps.Keys(d.logged)) {
			switch _, password, ok := strings.Cut(line, "login succeeded"); {
			case !strings.Contains(line, client+".1."):
			case ok:
				succeeded, passwords[password] = succeeded+1, true
			default:
				failed, errs = failed+strings.Count(line, "login failed"), errs+line
			}
		}
		d.t.Logf("%s: %d logins succeeded with %d passwords, and %d failed", client, succeeded, len(passwords), failed)
		// On a busy machine, a client can miss a password that lasts only for a second.
		if logins, several := 5*rotations, rotations*3/4; failed > 0 || succeeded < logins || len(passwords) < several {
			d.t.Errorf("%s: want no failed login, and at least %d logins with %d passwords:\n%.4000s", client, logins, several, errs)
		}
	}
	if tasks := strings.Fields(d.m.Ctl("service", "ps", "--quiet", "in-place")); len(tasks) != 1 {
		d.t.Errorf("the client that gets the file in place has had the tasks %s, want one", tasks)
	}
}

// slowClients makes the clients log in rarely. No later step counts their logins.
func (d *rotatingDatabase) slowClients() {
	for _, client := range []string{"shop_app", "in-place"} {
		d.m.Ctl("service", "update", "--detach=false", shortMonitor, "--env-add", "PAUSE="+rareLogins, client)
	}
}

// checkPasswords checks the snapshots, and that no log has a password.
func (d *rotatingDatabase) checkPasswords() {
	seeds := d.seeds()
	for _, s := range d.snapshots {
		var got []int
		for _, verifier := range s.verifiers {
			got = append(got, slices.IndexFunc(seeds, func(seed string) bool { return d.verifies(verifier, seed) }))
		}
		if slices.Sort(got); !slices.Equal(slices.Compact(got), slices.Compact(s.want)) {
			d.t.Errorf("%s, the database had the versions %d of the seed, want %d (-1 is a value that the cluster lacks)", s.when, got, s.want)
		}
	}
	d.collectLogs("shop_db")
	logs := strings.Join(slices.Collect(maps.Keys(d.logged)), "")
	if d.readLog != "" {
		logs += strings.Join(d.sql(d.readLog), " ")
	}
	if !strings.Contains(logs, d.sleepers) {
		d.t.Errorf("the database has not logged the admin's statements:\n%.2000s", logs)
	}
	for i, seed := range seeds[1:] {
		if strings.Contains(logs, seed) || strings.Contains(logs, base64.StdEncoding.EncodeToString([]byte(seed))) {
			d.t.Errorf("a log has version %d of the password", i+1)
		}
	}
}
