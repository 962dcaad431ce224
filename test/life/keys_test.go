package life

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
)

// rotation is the replacement of a key that takes one command (docs/secure/keys.md).
type rotation struct {
	key     string
	command string
	// shows is a command. Its output matches the pattern finished once no rotation is under way,
	// and the first group of the match names the key.
	shows    []string
	finished string
}

var (
	unlockKey = rotation{"the unlock key", "swarm unlock-key --rotate", []string{"swarm", "unlock-key", "-q"}, `^(\w+)`}
	dataKeys  = rotation{"the DEKs", "swarm rotate-dek", clusterFacts("{{.DEKGeneration}} {{.LeavesOldDEK}}"), `^(\d+) 0`}
	rootCA    = rotation{"the root CA", "swarm ca --rotate --detach", []string{"swarm", "ca"},
		`^-+BEGIN CERTIFICATE-+([^-]+)-+END CERTIFICATE-+\n$`}
	issuingCA = rotation{"the issuing CA", "swarm ca --rotate-issuing",
		clusterFacts("{{.IssuingGeneration}} {{.LeavesOldIssuer}}"), `^(\d+) 0`}
	workloadCA = rotation{"the workload CA", "identity rotate --overlap 0 --detach", []string{"identity", "status"},
		`(?s)sha256:(\w+).*none under way`}
	tunnelKeys = rotation{"the tunnel keys", "network rotate-keys",
		[]string{"node", "inspect", "self", "--format", "{{range .Network.Keys}}{{.Epoch}} {{end}}"}, `^(\d+) \n`}
)

func clusterFacts(template string) []string {
	return []string{"status", "--format", "{{with .Facts.Cluster}}" + template + "{{end}}"}
}

// begin starts the rotation. It adds no excuse, so no task may end and no call may fail. The
// cluster has not settled before the rotation has finished with another key.
func (k rotation) begin(s *story, _ *rand.Rand) (end func()) {
	s.note("event: %s is rotated", k.key)
	var old string
	s.do(func() error {
		old, _ = k.present(s)
		printed, err := s.as(admin, strings.Fields(k.command)...)
		s.keepUnlockKey(printed)
		return err
	})
	s.awaited = append(s.awaited, func() error {
		now, err := k.present(s)
		if err == nil && now == old {
			err = fmt.Errorf("%s is still %s", k.key, old)
		}
		return err
	})
	return nil
}

// present names the key that the cluster uses. It returns an error during a rotation.
func (k rotation) present(s *story) (string, error) {
	out, _ := s.as(admin, k.shows...)
	if found := regexp.MustCompile(k.finished).FindStringSubmatch(out); found != nil {
		return found[1], nil
	}
	return "", fmt.Errorf("the rotation of %s has not finished: %s", k.key, out)
}

// keepUnlockKey notes the unlock key that a command has printed, if any. The operator keeps the old
// keys too, because a manager that was down needs one of them.
func (s *story) keepUnlockKey(printed string) {
	if found := regexp.MustCompile(`(?s)\((\w+)\):.*?(WDNKEY-1-[0-9a-z-]+)`).FindStringSubmatch(printed); found != nil {
		s.unlockKeys[found[1]] = found[2]
	}
}

func rotateBackupKey(s *story, _ *rand.Rand) (end func()) {
	s.note("event: the backup key is rotated")
	s.do(s.newBackupKey("--rotate"))
	return nil
}

func (s *story) newBackupKey(flags ...string) chore {
	return func() error {
		_, err := s.save(backupKeyFile, append([]string{"backup", "key", "--quiet"}, flags...)...)
		return err
	}
}

// rotateZoneKey follows the steps that `zone rotate-key` prints.
func rotateZoneKey(s *story, _ *rand.Rand) (end func()) {
	s.note("event: the key of %s is rotated", vault)
	s.excuses.updated[pay] = true
	s.excuses.visits = true
	file := s.path(zoneKeyFile)
	verify := func() error {
		hosts := strings.Trim(strings.ReplaceAll(fmt.Sprint(s.members(vault)), " ", ","), "[]")
		return s.command("zone", "verify", "--hosts", hosts, vault)()
	}
	s.do(s.command("zone", "rotate-key", file), func() error {
		for _, m := range s.members(vault) {
			if _, err := result(m.Try("swarm", "guard", "--key", file)); err != nil {
				return err
			}
		}
		return nil
	}, s.command("zone", "update", "--key", file, vault), verify, s.rotate(vault, "card"), verify, s.command("zone", "tidy", vault))
	return nil
}
