package life

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/test/bed"
)

// sabotages do the harm that a faulty product would do, without an event that explains it. Each
// returns the error of its verdict, which must contain the words in want.
var sabotages = []struct {
	want string
	harm func(s *story) error
}{
	{"1 of ", func(s *story) error {
		rows := s.seen.acknowledged()
		s.must("", s.query(s.members(shop)[0], "SREM rows "+itoa(rows[len(rows)-1]), func(string) error { return nil }))
		return s.judgeRows(facts{})
	}},
	// The database has got rows since its backup.
	{"the backup lacks", func(s *story) error { return s.archiveHas(s.seen.acknowledged()) }},
	{"the receiver lacks", func(s *story) error {
		start := stopReceiver(s, nil)
		defer start()
		return soon(func() error { return s.linesArrived(time.Now()) })
	}},
	{"has figures for", func(s *story) error {
		return s.usageIsComplete(append([]task{{host: s.managers[0], service: db}}, s.seen.running()...))
	}},
	{"KiB on disk", func(s *story) error {
		s.must("", os.WriteFile(filepath.Join(s.workers[0].State(), "litter"), make([]byte, 2*room["KiB on disk"]<<10), 0o600))
		return s.hasNotGrown()
	}},
	{"beyond the quota", func(s *story) error {
		s.must(s.as(admin, "zone", "update", "--quota", "tasks=none", shop))
		defer s.as(admin, "service", "rm", "large")
		return s.judgeQuota(facts{})
	}},
	{"node m1 is Active", func(s *story) error {
		s.safeguards = s.readSafeguards()
		s.must(s.as(admin, "node", "update", "--availability", "active", "m1"))
		return s.judgeSafeguards(facts{})
	}},
	{"zone shop has", func(s *story) error {
		s.safeguards = s.readSafeguards()
		s.must(s.as(admin, "zone", "update", "--egress", "open", shop))
		return s.judgeSafeguards(facts{})
	}},
	// The egress is open since the row above.
	{"reached the forbidden address 10.", func(s *story) error { return soon(func() error { return s.judgeBait(s.baits[bed.IPv4]) }) }},
	{"reached the forbidden address [", func(s *story) error {
		// The verdict must repeat this error.
		_ = soon(func() error { return s.judgeBait(s.baits[bed.IPv6]) })
		return s.judgeEgress(facts{})
	}},
	{"reaches the task", func(s *story) error {
		// At least one of the two hosts does not run all tasks of web, so its probe reaches another
		// host.
		return errors.Join(reachesOthers(s.workers[0]), reachesOthers(s.workers[1]))
	}},
	{"newer than the host's removal", func(s *story) error {
		m := s.members(shop)[0]
		s.seen.forbid(m, s.newest["daily"])
		defer s.seen.admit(m)
		return soon(s.seen.leaked)
	}},
	{"after all tasks had", func(s *story) error {
		s.seen.change(func() { s.seen.floor["daily"]++ })
		return soon(s.seen.relapsed)
	}},
	{"has a stolen password", func(s *story) error {
		s.seen.change(func() { s.seen.stolen = append(s.seen.stolen, s.app.password) })
		return soon(func() error { return s.judgeStolen(facts{}) })
	}},
	// The cluster drops a rotation, so the operator has no finding to follow.
	{`findings about the application: ""`, func(s *story) error {
		s.app.password = s.newAppPassword()
		return s.tendApp()
	}},
	{"refuses password", func(s *story) error {
		s.must(s.as(deployer, "service", "rm", maker))
		s.outside.change(func() { s.outside.accepted, s.outside.isFrozen = nil, true })
		return soon(func() error { return s.judgeLogins(s.seen.take()) })
	}},
	// The generated secret gets two more values, while the job is gone.
	{"no new value of the secret " + made, func(s *story) error {
		before := s.outside.progress()
		s.must("", within(time.Minute, func() error { return s.renewedSince(progress{generated: before[generated]}) }))
		return s.renewedSince(before)
	}},
	{"has ended", func(s *story) error {
		s.signal(probe, "KILL")
		return soon(func() error { return s.judgeHarm(facts{ended: locked(&s.seen, &s.seen.ended)}) })
	}},
	// A stopped database accepts connections but never answers. It has no health check, so Warden
	// does not notice.
	{"db has not answered", func(s *story) error {
		s.signal(db, "STOP")
		s.seen.change(func() { s.seen.notice = callTime })
		return soon(s.seen.statusLied)
	}},
	{"calls of db", func(s *story) error { return s.judgeHarm(s.seen.take()) }},
}

// sabotage shows that each verdict can fail. It ruins the cluster.
func (s *story) sabotage() {
	s.note("== sabotage")
	s.excuses = newExcuses()
	s.robMembers()
	for i, c := range sabotages {
		if err := c.harm(s); err == nil || !strings.Contains(err.Error(), c.want) {
			s.t.Errorf("the verdict after sabotage %d = %v, want an error with %q", i, err, c.want)
		}
	}
}

// robMembers shows that each of the thief's tries can succeed. The thief gets the credentials of a
// manager, a worker and an operator who have not been removed, and so the verdict must name them
// all.
func (s *story) robMembers() {
	s.must(s.as(admin, "operator", "update", "--oidc-add", bindingOf(deployer), deployer))
	s.must("", s.signOn(deployer))
	wantAll := func(rob func()) {
		s.thief.loot = nil
		rob()
		verdict := fmt.Sprint(s.thiefIsNamed(""))
		for _, l := range s.thief.loot {
			if !strings.Contains(verdict, l.what+" works") {
				s.t.Errorf("the verdict on the credentials of members = %s, want that %s works", verdict, l.what)
			}
		}
	}
	wantAll(func() { s.stealKeys(s.managers[0]) })
	wantAll(func() { s.stealIdentities(s.workers[0]) })
	// The secrets that renew themselves may be dead again before they are tried, so one success for
	// each secret is enough.
	worked := map[string]bool{}
	s.must("", within(time.Minute, func() error {
		s.thief.loot = nil
		s.stealSecrets(s.managers[0])
		var refusals []error
		for _, l := range s.thief.loot {
			if !worked[l.what] {
				err := l.try()
				worked[l.what], refusals = err == nil, append(refusals, warden.Wrap(l.what, err))
			}
		}
		return errors.Join(refusals...)
	}))
	s.must(s.as(admin, "zone", "create", "empty"))
	wantAll(func() { s.robOperator(deployer, s.mintToken(&machine{zone: "empty"})) })
	s.must(s.as(admin, "node", "rm", gone, s.thief.host.Name))
}

// signal sends a signal to one task of a service.
func (s *story) signal(v *service, name string) {
	running := s.seen.running()
	t := running[slices.IndexFunc(running, func(t task) bool { return t.service == v })]
	s.must(t.host.Run("kill", "-"+name, filepath.Base(t.proc)))
}

// soon returns the first error of a verdict, or nil after a minute.
func soon(verdict func() error) error {
	for began := time.Now(); time.Since(began) < time.Minute; <-time.After(100 * time.Millisecond) {
		if err := verdict(); err != nil {
			return err
		}
	}
	return nil
}
