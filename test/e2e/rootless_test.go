package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"warden/test/bed"
	"warden/test/testcluster"
)

const managerUID = 47110

// rootlessCluster has three managers without root, and a worker. m3 starts as root.
type rootlessCluster struct {
	*testing.T
	b             *bed.Bed
	m1, m2, m3, w *bed.Host
	unlockKey     string
}

func TestManagersWithoutRoot(t *testing.T) {
	t.Parallel()
	b := bed.New(t)
	user := bed.WithUser(managerUID)
	c := &rootlessCluster{T: t, b: b, m1: b.Host("m1", user), m2: b.Host("m2", user), m3: b.Host("m3"), w: b.Host("w")}
	for _, h := range b.Others() {
		h.Start()
	}
	b.Echo(c.m1, c.m3, c.w)
	c.form()
	c.work()
	c.failAndRotate()
	c.evictAndRestore()
}

// says runs a command, and checks whether it succeeds and what it prints on either stream.
func (c *rootlessCluster) says(h *bed.Host, succeeds bool, want, command string) {
	c.Helper()
	if out, stderr, code := h.Try(strings.Fields(command)...); (code == 0) != succeeds || !strings.Contains(out+stderr, want) {
		c.Fatalf("%s: %s = exit %d, want %q:\n%s%s", h.Name, command, code, want, out, stderr)
	}
}

func (c *rootlessCluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// fileOf returns the path of a file beside the host's socket.
func fileOf(h *bed.Host, name string) string { return filepath.Join(filepath.Dir(h.Socket()), name) }

// warden runs a command of warden on the host's state directory, and checks what it prints.
func (c *rootlessCluster) warden(h *bed.Host, uid int, want, command string, args ...string) string {
	c.Helper()
	id := fmt.Sprint(uid)
	out, _ := h.Run(append([]string{"setpriv", "--reuid", id, "--regid", id, "--clear-groups",
		h.Warden(), command, "--state-dir", fileOf(h, "state")}, args...)...)
	if !regexp.MustCompile(want).MatchString(out) {
		c.Fatalf("%s: warden %s as user %d = %s, want %q", h.Name, command, uid, out, want)
	}
	return out
}

var printedUnlockKey = regexp.MustCompile(`WDNKEY-\S+`)

func (c *rootlessCluster) form() {
	const why = "its daemon runs without root"
	m1, m2, m3 := c.m1, c.m2, c.m3
	if info, err := os.Stat(m1.Socket()); err != nil || info.Mode().Perm() != 0o600 {
		c.Errorf("the socket = %v, %v, want the mode 0600", info, err)
	}
	c.says(m1, false, why, "swarm init --availability active")
	c.says(m1, true, why, "swarm init")
	testcluster.AwaitOutput(c, m1, why, "node", "inspect", "--pretty", "self")
	c.says(m1, false, why, "node update --availability active m1")
	m1.Ctl("service", "create", "--detach", "--name", "early", "host", "true")
	testcluster.AwaitOutput(c, m1, "has no worker", "service", "ps", "--no-trunc", "early")
	if out := m1.Ctl("service", "ps", "--no-trunc", "early"); strings.Contains(out, "--availability") {
		c.Errorf("service ps advises a command that is refused:\n%s", out)
	}
	m1.Ctl("service", "rm", "early")
	join := "swarm join --token " + m1.Token("worker") + " " + m1.Address()
	c.says(m2, false, why, join+" --availability active")
	c.says(m2, true, "wardenctl node promote", join)
	c.says(c.w, true, "as a worker", join)
	testcluster.AwaitOutput(c, m1, "m2 .*this worker runs no tasks", "status")
	testcluster.AwaitSuccess(c, m1, "node", "promote", "m2")

	// The record of m3 stays active, and keeps its tunnel key.
	m3.Ctl("swarm", "join", "--availability", "active", "--token", m1.Token("manager"), m1.Address())
	testcluster.AwaitOutput(c, m1, "PublicKey", "node", "inspect", "m3")
	c.says(m1, false, "can cost the host: m3.", "status --production")
	c.says(m1, false, "answer no published port: m1, m2.", "status --production")
	m3.Stop()
	c.warden(m3, 0, "^$", "disconnect")
	c.must(m3.SetUser(managerUID))
	m3.Start()
	testcluster.AwaitOutput(c, m1, "m3 .*is active, but runs no tasks", "status")
}

func (c *rootlessCluster) work() {
	m := c.m1
	if _, stderr, code := m.TryIn("sesame", "secret", "create", "word", "-"); code != 0 {
		c.Fatal(stderr)
	}
	m.Ctl("service", "create", "--detach=false", "--name", "agent", "--mode", "global", "--secret", "word", "--identity",
		"host", "sh", "-c", "echo started; exec sleep 1000")
	m.Ctl("service", "create", "--detach=false", "--name", "job", "--mode", "global-job", "host", "true")
	serve(m, "web", 1, "-p", "80:80")
	if nodes := m.Ctl("service", "ps", "--format", "{{.Node}}", "agent", "job", "web"); nodes != "w\nw\nw\n" {
		c.Errorf("the tasks are on %q, want one of each service on w", nodes)
	}
	c.says(m, true, "REPOSITORY", "image ls")
	c.says(c.m2, true, "sesame", "service exec agent cat /run/secrets/word")
	testcluster.AwaitOutput(c, c.m3, "started", "service", "logs", "agent")
	bed.AwaitTasks(c, limit, 1, "the published port", func() (bed.Answer, error) { return m.Call("tcp", c.w.IP+":80") })
	task := servers(c.T, []*bed.Host{c.w}, "web", 1)[0]
	for _, h := range []*bed.Host{m, c.m3} {
		h.Serve("program", "81")
		callers(c.T, c.w, "tcp", h.IP+":81", 1, c.w.IP)
		if _, err := task.Call("tcp", h.IP+":81"); err == nil {
			c.Errorf("a task reaches a program on %s", h.Name)
		}
	}
	testcluster.AwaitSuccess(c, m, "network", "check")
	testcluster.AwaitOutput(c, m, "m3: it answers no published port", "network", "check")
	testcluster.AwaitOutput(c, m, "this daemon runs without root", "status")
}

func (c *rootlessCluster) unlock(h *bed.Host) {
	c.Helper()
	if _, stderr, code := h.TryIn(c.unlockKey, "swarm", "unlock"); code != 0 {
		c.Fatal(stderr)
	}
}

func (c *rootlessCluster) failAndRotate() {
	c.unlockKey = printedUnlockKey.FindString(c.m1.Ctl("swarm", "update", "--autolock=true"))
	testcluster.AwaitSuccess(c, c.m1, "status")
	c.m1.Kill()
	testcluster.AwaitOutput(c, c.m2, "m[23] Leader", "node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}")
	c.m1.Start()
	c.unlock(c.m1)
	testcluster.AwaitSuccess(c, c.m1, "status")
	c.m1.Ctl("swarm", "ca", "--rotate")
	c.m1.Ctl("network", "rotate-keys")
	testcluster.AwaitSuccess(c, c.m1, "network", "check")
	testcluster.AwaitSuccess(c, c.m1, "status")
}

func (c *rootlessCluster) evictAndRestore() {
	m, spare := c.m1, c.m3
	c.says(m, true, "it runs no tasks as a worker", "node demote m3")
	testcluster.AwaitSuccess(c, m, "node", "rm", "--force", "m3")
	testcluster.Until(c, "m3 has deleted its key", func() bool {
		_, err := os.Stat(filepath.Join(spare.State(), "identity"))
		return errors.Is(err, os.ErrNotExist)
	})
	key, backup := fileOf(spare, "backup.key"), fileOf(spare, "backup")
	c.must(os.WriteFile(key, []byte(m.Ctl("backup", "key", "-q")), 0o600))
	m.Ctl("backup", "create", backup)
	c.must(errors.Join(os.Chown(key, managerUID, -1), os.Chown(backup, managerUID, -1)))
	m.Kill()
	c.m2.Kill()
	spare.Stop()

	const asOwner = "belongs to the user 47110.*\n.*setpriv --reuid 47110"
	restore := []string{"-i", key, "--listen", spare.Address(), backup}
	c.warden(m, 0, asOwner, "recover")
	c.warden(m, 0, asOwner, "run", "--socket", m.Socket(), "--executor", "process")
	if _, err := os.Stat(filepath.Join(m.State(), "tasks")); err == nil {
		c.Error("root has written to the user's state directory")
	}
	c.warden(m, managerUID, "give --socket a path", "run", "--socket", filepath.Join(c.b.Dir, "sock"))
	c.warden(m, managerUID, "give --state-dir a path", "run", "--socket", m.Socket(), "--state-dir", filepath.Join(c.b.Dir, "state"))
	c.warden(spare, 0, asOwner, "restore", restore...)
	c.unlockKey = printedUnlockKey.FindString(c.warden(spare, managerUID, "restored and held", "restore", restore...))
	spare.Start()
	c.unlock(spare)
	testcluster.AwaitOutput(c, spare, "word", "secret", "ls")
}
