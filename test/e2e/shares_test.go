package e2e

import (
	"crypto/sha256"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"warden"
	"warden/test/testcluster"
)

var shareText = regexp.MustCompile(`WDNSHR-1-[0-9a-z-]+`)

// forgedShare returns a share with the value 0 and a right checksum.
func forgedShare(share string) string {
	text := share[:len(share)-58] + strings.Repeat("0", 50) + "-"
	sum := sha256.Sum256([]byte("warden share checksum 1\x00" + text))
	return text + warden.Base36(sum[:4], 7)
}

// Five people hold the unlock key of two managers, and three of them bring the cluster back.
func TestUnlockWithShares(t *testing.T) {
	t.Parallel()
	testcluster.Root(t)
	c := testcluster.New(t)
	dockerSocket := filepath.Join(c.Dir, "docker.sock")
	m1, m2 := c.Host("m1", "--docker-socket", dockerSocket), c.Host("m2")
	says := func(h *testcluster.Host, stdin, args string, code int, pattern string) (stdout string) {
		t.Helper()
		out, stderr, got := h.TryIn(stdin, strings.Fields(args)...)
		if got != code || !regexp.MustCompile("(?s)"+pattern).MatchString(out+stderr) {
			t.Fatalf("%s: %s = %d\n%s%s\nwant %d and %s", h.Name, args, got, out, stderr, code, pattern)
		}
		return out
	}
	const verify, rotate = "swarm unlock-key --verify", "swarm unlock-key --rotate --shares 5 --threshold 3"
	old := shareText.FindAllString(says(m1, "", "swarm init --autolock --shares 2 --threshold 2", 0, "Swarm initialized"), -1)
	m2.Join(m1.Token("manager"), m1)
	(&six{}).awaitSealed(t, m1, 2)

	// Neither a bad recipient nor a failed write changes the key.
	id := m1.Line("swarm", "unlock-key", "-q")
	says(m1, "", rotate+strings.Repeat(" --share-to nobody", 5), 2, "--share-to of share 1")
	full := exec.Command("sh", "-c", `"$0" -H "$1" `+rotate+" >/dev/full", filepath.Join(testcluster.Bin(t), "wardenctl"), "unix://"+m1.Sock)
	if out, err := full.CombinedOutput(); err == nil || m1.Line("swarm", "unlock-key", "-q") != id {
		t.Fatalf("a rotation to a full disk = %v: %s, want an error and the old key", err, out)
	}
	says(m1, old[1], verify, 0, "Share 2 is valid")

	says(m1, "", "swarm update --unlock-shares required", 0, "Swarm updated")
	says(m1, "", "swarm unlock-key --rotate", 1, "requires shares")
	says(m1, "", "swarm update --unlock-shares optional", 0, "Swarm updated")

	s := strings.Fields(says(m1, "", rotate+" -q", 0, `^(WDNSHR\S+\n){5}`))
	(&six{}).awaitSealed(t, m1, 2)
	testcluster.AwaitOutput(t, m1, "Reachable", "node", "ls")
	if out := m1.Invite("alice", "--role", "auditor").CtlIn(s[0], strings.Fields(verify)...); !strings.Contains(out, "Share 1 is valid") {
		t.Errorf("%s in a context = %s, want a valid share", verify, out)
	}
	m1.Kill()
	m2.Kill()
	if out, code := recoverer(t, m1, s[0]+"\n"+forgedShare(s[1])+"\n"+s[2]+"\n"+s[4], "--dry-run"); code != 0 || !strings.Contains(out, "number 2 is forged") {
		t.Errorf("recover with three true shares = %d: %s", code, out)
	}
	if out, code := recoverer(t, m1, "", "--dry-run"); code != 1 || !strings.Contains(out, "is empty [invalid]") {
		t.Errorf("recover without input = %d: %s, want 1 and invalid", code, out)
	}
	if out, code := recoverer(t, m1, "", s[0]); code != 2 || strings.Contains(out, s[0]) {
		t.Errorf("recover with a share as its argument = %d: %s, want 2 and no share", code, out)
	}

	m1.Start()
	both := "--host unix://" + m2.Sock + ",unix://" + m1.Sock + " swarm unlock"
	says(m1, s[4], verify, 0, "Share 5 is valid")
	says(m1, forgedShare(s[4]), verify, 3, "is forged")
	says(m1, s[1], "swarm unlock", 0, "still locked: 1 of 3")
	says(m1, "", "swarm unlock --reset", 0, "forgotten")
	says(m1, s[0], both, 1, m1.Sock+": Manager .* 1 of 3.*"+m2.Sock+".*no daemon is listening")
	says(m1, s[0], "swarm unlock", 1, "share 1 was given already")
	says(m1, s[1][:80], "swarm unlock", 1, "share 2: the share is mistyped")
	says(m1, old[1], "swarm unlock", 3, "share 2 belongs to unlock key "+id)
	says(m1, forgedShare(s[1]), "swarm unlock", 3, "share 2 .* is forged")
	docker := exec.Command("docker", "-H", "unix://"+dockerSocket, "swarm", "unlock")
	docker.Stdin = strings.NewReader(s[3] + "\n")
	if out, err := docker.CombinedOutput(); err == nil || !strings.Contains(string(out), "still locked: it has 2 of 3") {
		t.Fatalf("docker swarm unlock = %v: %s, want a failure with the count", err, out)
	}
	says(m1, "", "status", 1, `2 of 3 shares \(numbers 1, 4\)`)
	says(m1, "> "+s[4][:70]+"\r\n> "+s[4][70:], "swarm unlock", 0, "unlocked")
	says(m1, s[2], verify, 0, "Share 3 is valid") // There is no leader yet.

	// A damaged digest refuses no true share, and a forged share only delays the unlock.
	path := filepath.Join(m2.State, "identity", "unlock-shares")
	record, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	record[len(record)-1] ^= 1
	if err := os.WriteFile(path, record, 0o600); err != nil {
		t.Fatal(err)
	}
	m2.Start()
	says(m2, s[4], verify, 0, "not proven")
	says(m2, forgedShare(s[0])+s[1]+s[2], "swarm unlock", 0, "at least one is forged")
	says(m2, s[4], both, 0, "unlocked.*is not locked")
	testcluster.AwaitOutput(t, m1, `unlock manager .*node/m1 .*shares=1,4,5`, "audit", "ls")
	testcluster.AwaitOutput(t, m1, `unlock manager .*node/m2 .*shares=2,3,5 forged_shares=1`, "audit", "ls")
	for _, share := range s {
		if n := strings.Count(c.Said(), share[31:70]); n > 1 {
			t.Errorf("a share appears %d times in the outputs and logs, want only where it was made", n)
		}
	}

	key := says(m1, "", "swarm unlock-key --rotate -q", 0, "the new key is whole")
	(&six{}).awaitSealed(t, m1, 2)
	says(m1, key, verify, 0, "is valid")
	m1.Ctl("swarm", "update", "--autolock=false")
	s = shareText.FindAllString(says(m1, "", "swarm update --autolock --shares 3 --threshold 2", 0, "Swarm updated"), -1)
	(&six{}).awaitSealed(t, m1, 2)
	says(m2, s[0], verify, 0, "2 of the key's 3 shares")
	says(m2, key, verify, 3, "but the key that opens this manager is")
}
