package life

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// loseAllManagers adds two episodes. The first takes a backup and then narrows the egress list and
// rotates all secrets, so that the backup is outdated. The second restores that backup.
func loseAllManagers(s *story, _ *rand.Rand) (end func()) {
	s.later = append(s.later, event{"back up, and rotate secrets", backUp}, event{"restore", restore})
	return nil
}

func backUp(s *story, r *rand.Rand) (end func()) {
	s.must("", os.RemoveAll(s.path("cluster.age")))
	narrow := widenEgress(s, r)
	create := func() { s.must(s.as(admin, "backup", "create", s.path("cluster.age"))) }
	if r.IntN(2) == 0 {
		s.inMidRound(create)
	} else {
		create()
	}
	s.must(s.save("root.pem", "swarm", "ca"))
	narrow()
	return rotateSecrets(s, r)
}

// restore destroys all managers with their disks in the middle of a round. It then follows
// docs/operate/backups.md and the steps that `warden restore` prints. The tasks of db and probe
// must live through it.
func restore(s *story, r *rand.Rand) (end func()) {
	s.excuses.restored = true
	s.inMidRound(func() {
		s.must(s.save("audit.jsonl", "audit", "export"))
		s.take(s.managers...)
		for _, m := range s.managers {
			m.PowerOff()
			m.isRemoved = true
		}
	})
	for _, m := range s.managers {
		m.Boot()
		files, _ := filepath.Glob(filepath.Join(m.State(), "*"))
		for _, path := range files {
			s.must("", os.RemoveAll(path))
		}
	}
	first := pick(r, s.managers)
	s.note("event: all managers are lost, and %s restores the backup", first)
	report := s.must(first.Shell(s.dir, "warden restore cluster.age --identity "+backupKeyFile+" --root root.pem --audit audit.jsonl 2>&1"))
	s.note("operator: restore says: %s", report)
	s.keepUnlockKey(report)
	first.Start()
	first.isRemoved = false
	s.must("", within(settleTime, func() error { return s.approveAll(first) }))
	for _, name := range []string{admin, deployer} {
		s.must(s.login(name, first.Ctl("operator", "invite", name)))
	}
	s.repeatLosses(report)
	s.must(s.as(admin, "zone", "push", vault))
	// The tasks of web and pay are newer than the backup, so the resume stops them all at once.
	s.excuses.updated[web], s.excuses.updated[pay] = true, true
	s.excuses.stopped[web], s.excuses.stopped[pay] = true, true
	s.must("", s.rotate(shop, "daily")())
	s.must("", s.rotate(shop, "session")())
	s.note("operator: resume says: %s", s.must(s.as(admin, "swarm", "resume")))

	for _, m := range filter(s.managers, func(m *machine) bool { return m != first }) {
		m.Start()
		s.must(s.join(m, s.mintToken(m)))
		m.isRemoved = false
	}
	s.awaitWeb()
	// A context learns of the new managers with its next command.
	s.awaited = append(s.awaited, func() error {
		_, err := s.as(deployer, "whoami")
		return errors.Join(err, s.command("whoami")())
	})
	return nil
}

var (
	lostEgress  = regexp.MustCompile(`zone (\w+) was changed: egress_added=(\S+), egress_removed=(\S+)`)
	lostBinding = regexp.MustCompile("`wardenctl operator update (\\w+) --oidc-add`: (\\S+)")
)

// repeatLosses brings back the egress lists and the bindings that the report of a restore names.
func (s *story) repeatLosses(report string) {
	for _, found := range lostEgress.FindAllStringSubmatch(report, -1) {
		s.must(s.as(admin, "zone", "update", "--egress-add", found[2], "--egress-rm", found[3], found[1]))
	}
	for _, found := range lostBinding.FindAllStringSubmatch(report, -1) {
		s.must(s.as(admin, "operator", "update", "--oidc-add", found[2], found[1]))
	}
}

// approveAll unlocks the restored manager and approves the nodes that wait. It returns an error
// until all workers are ready.
func (s *story) approveAll(at *machine) error {
	s.followAdvice(at, status(at))
	list, err := result(at.Try("node", "ls", "--format", "{{.Hostname}} {{.Status}}"))
	for line := range strings.Lines(list) {
		if name, state, _ := strings.Cut(line, " "); strings.HasPrefix(state, "Waiting") {
			at.Try("node", "approve", name)
		}
	}
	if err == nil && strings.Count(list, " Ready") != len(s.workers)+1 {
		err = errors.New("not all nodes are ready:\n" + list)
	}
	return err
}
