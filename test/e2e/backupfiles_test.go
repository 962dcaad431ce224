package e2e

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"warden/test/testcluster"
)

// TestBackupFiles: a follower, an operator with the role backup, a schedule and a manager without a
// leader all write files that two of three shares verify.
func TestBackupFiles(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c, dir := &six{Cluster: testcluster.New(t)}, t.TempDir()
	file, root, folder := filepath.Join(dir, "b.age"), filepath.Join(dir, "root.pem"), filepath.Join(dir, "scheduled")
	m1, m2, w1 := c.Host("m1"), c.Host("m2", "--backup-dir", folder), c.Host("w1")
	m1.Ctl("swarm", "init")
	m2.Join(m1.Token("manager"), m1)
	w1.Join(m1.Token("worker"), m1)
	c.awaitVoters(t, m1, 2)
	cron := m2.Invite("cron", "--role", "backup")
	if err := os.WriteFile(root, []byte(m1.Ctl("swarm", "ca")), 0o600); err != nil {
		t.Fatal(err)
	}
	refused := func(at testcluster.Commander, text string, args ...string) {
		t.Helper()
		if out, stderr, code := at.Try(args...); code == 0 || out != "" || !strings.Contains(stderr, text) {
			t.Errorf("%v = exit %d, %s%s, want %q", args, code, out, stderr, text)
		}
	}
	refused(cron, "no backup key", "backup", "create", file)
	if left, _ := filepath.Glob(filepath.Join(dir, "*b.age*")); len(left) > 0 {
		t.Errorf("a failed backup has left %v", left)
	}
	testcluster.Await(t, time.Minute, func() error {
		if out, _, code := m1.Try("status"); code != 1 || !strings.Contains(out, "scheduled backups fail") {
			return fmt.Errorf("status = exit %d, want the failure of m2:\n%s", code, out)
		}
		return nil
	})

	_, shares, _ := strings.Cut(m1.Ctl("backup", "key", "-q", "--shares", "3", "--threshold", "2"), "\n")
	verify := func(path, pattern string, flags ...string) {
		t.Helper()
		args := append([]string{"backup", "verify", "--root", root, path}, flags...)
		for _, program := range []string{"warden", "wardenctl"} {
			cmd := exec.Command(filepath.Join(testcluster.Bin(t), program), args...)
			cmd.Stdin = strings.NewReader(shares)
			if out, err := cmd.CombinedOutput(); !regexp.MustCompile(pattern).Match(out) {
				t.Errorf("%s backup verify = %v, want %q:\n%s", program, err, pattern, out)
			}
		}
	}
	scheduled := func(count int) (found []string) {
		t.Helper()
		testcluster.Await(t, time.Minute, func() error {
			if found, _ = filepath.Glob(filepath.Join(folder, "*.age")); len(found) < count {
				return fmt.Errorf("the schedule has written %v, want %d files", found, count)
			}
			return nil
		})
		return found
	}
	scheduled(1)
	testcluster.AwaitOutput(t, m1, `Last backup: .* ago`, "status")
	m1.Ctl("node", "rm", "--force", "w1")
	verify(scheduled(2)[1], `Workers: +0`)

	m1.CtlIn(canary, "secret", "create", "db", "-")
	for _, replaces := range []bool{false, true} {
		if _, stderr, code := m2.Try("backup", "create", file); code != 0 || strings.Contains(stderr, "replaced the earlier backup") != replaces {
			t.Errorf("backup create = exit %d, %q, want a note of a replacement: %t", code, stderr, replaces)
		}
	}
	verify(file, `(?s)by m2.*Secrets: +1`)
	cron.Ctl("backup", "create", file)
	verify(file, `Secrets: +1`)
	verify(file, `\[wrong-cluster\]`, "--cluster", "other")
	verify(file, "has a key or share", "--identity", shares)
	verify(file, `\[wrong-cluster\]`, "--root", "../../backup/testdata/format1-root.pem")
	data, err := os.ReadFile(file)
	if want := fmt.Sprintf(`"cron".*store backup.*%x`, sha256.Sum256(data)); err != nil || !regexp.MustCompile(want).MatchString(m1.Ctl("audit", "export")) {
		t.Errorf("the audit log lacks %s (%v)", want, err)
	}
	for _, line := range []string{"secret ls", "audit export", "backup key --add", "backup recipient rm safe", "backup create --local -"} {
		refused(cron, "[denied]", strings.Fields(line)...)
	}
	refused(m1, "--rotate", "backup", "key")
	refused(m1, "is not a backup of a cluster", "backup", "create", root)

	m1.Ctl("swarm", "ca", "--rotate-issuing")
	scheduled(3)

	// Each key of a file becomes a recipient, and --replace removes only the earlier ones.
	team := "# the team\r\n" + m1.Ctl("backup", "recipient", "ls", "--format", "{{.Key}} # the shares")
	second, err := age.GenerateHybridIdentity()
	if err != nil {
		t.Fatal(err)
	}
	m1.CtlIn(team+"\n"+second.Recipient().String(), "backup", "recipient", "add", "--replace", "-")
	if ids := strings.Fields(m2.Ctl("backup", "recipient", "ls", "-q")); len(ids) != 2 {
		t.Errorf("backup recipient ls = %v, want 2 keys", ids)
	}

	m1.Kill()
	m2.Ctl("backup", "create", "--local", file)
	verify(file, "made with --local")
}
