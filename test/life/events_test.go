package life

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"warden/test/bed"
	"warden/test/testcluster"
)

// event is something that happens to the cluster. begin starts the event, and returns the function
// that ends it, or nil if the event is already over. Before an event does harm, it records that
// harm in s.excuses.
type event struct {
	name  string
	begin func(s *story, r *rand.Rand) (end func())
}

var events = []event{
	{"cut the managers off", func(s *story, _ *rand.Rand) func() { return s.part(s.managers, s.workers) }},
	{"cut a zone off", func(s *story, r *rand.Rand) func() {
		return s.part(s.members(pick(r, []string{shop, vault})), s.managers)
	}},
	{"cut a worker off", func(s *story, r *rand.Rand) func() { return s.part(one(pick(r, s.workers)), s.managers) }},
	{"cut a worker from its manager", func(s *story, r *rand.Rand) func() {
		w := pick(r, s.workers)
		return s.part(one(w), one(s.manager(r, w, "SessionManager")))
	}},
	{"split the managers", func(s *story, _ *rand.Rand) func() { return s.cut(s.managers, s.managers) }},
	{"cut two hosts apart", func(s *story, r *rand.Rand) func() {
		order := r.Perm(len(s.all))
		return s.part(one(s.all[order[0]]), one(s.all[order[1]]))
	}},
	{"cut one way", func(s *story, r *rand.Rand) func() {
		m := one(pick(r, s.all))
		if r.IntN(2) == 0 {
			return s.cut(m, s.all)
		}
		return s.cut(s.all, m)
	}},
	{"split the site", func(s *story, r *rand.Rand) func() {
		left := filter(s.all, func(*machine) bool { return r.IntN(2) == 0 })
		return s.part(left, filter(s.all, func(m *machine) bool { return !slices.Contains(left, m) }))
	}},
	{"unplug a worker", func(s *story, r *rand.Rand) func() { return s.part(one(pick(r, s.workers)), s.all) }},
	{"unplug the database", func(s *story, _ *rand.Rand) func() { return s.part(one(s.seen.dbHost()), s.all) }},
	{"unplug the leader", func(s *story, r *rand.Rand) func() {
		return s.part(one(s.manager(r, pick(r, s.managers), "LeaderID")), s.all)
	}},

	{"reboot a worker", func(s *story, r *rand.Rand) func() { return s.reboot(r, pick(r, s.workers)) }},
	{"reboot a manager", func(s *story, r *rand.Rand) func() { return s.reboot(r, pick(r, s.managers)) }},
	{"reboot the database", func(s *story, r *rand.Rand) func() { return s.reboot(r, s.seen.dbHost()) }},
	{"reboot all managers", func(s *story, r *rand.Rand) func() { return s.reboot(r, s.managers...) }},
	{"reboot everything", func(s *story, r *rand.Rand) func() { return s.reboot(r, s.all...) }},
	{"kill a daemon", killDaemon},
	{"full disk", func(s *story, r *rand.Rand) func() { return s.fill(pick(r, s.all)) }},
	{"full disk of the database", func(s *story, _ *rand.Rand) func() { return s.fill(s.seen.dbHost()) }},
	{"wrong clock", wrongClock},
	{"the managers' clocks jump", afterwards("jump ahead, and reset the time", resetTime)},
	{"stop the log receiver", stopReceiver},
	{"reload a firewall", reloadFirewall},
	{"widen the egress list", widenEgress},

	{"back up the database", backUpDatabase},
	{"move the database", moveDatabase},
	{"restore the database", afterwards("restore the last archive", restoreDatabase)},
	{"a bad release", afterwards("deploy, renew and roll back", rollBack)},

	{"the wrong file", slip("restore the wrong file", takeWrongFile)},
	{"Ctrl-C", slip("interrupt a restore and a move", pressCtrlC)},
	{"no zone", slip("omit the zone", omitZone)},
	{"a hasty drain", slip("drain the host of the database", drainDatabase)},
	{"a forgotten unlock", slip("leave a manager locked", forgetUnlock)},
	{"a lost database", afterwards("remove the host, and restore its volume", loseDatabase)},

	{"rotate secrets", rotateSecrets},
	{"rotate a password by hand", rotateByHand},
	{"change a password's file", changeFile},
	{"store a password's file by hand", storeFileByHand},
	{"request rounds", requestRounds},
	{"a hundred days", hundredDays},
	{"rotate the unlock key", unlockKey.begin},
	{"rotate the DEKs", dataKeys.begin},
	{"rotate the root CA", rootCA.begin},
	{"rotate the issuing CA", issuingCA.begin},
	{"rotate the workload CA", workloadCA.begin},
	{"rotate the tunnel keys", tunnelKeys.begin},
	{"rotate the zone key", rotateZoneKey},
	{"rotate the backup key", rotateBackupKey},

	{"remove a host", func(s *story, r *rand.Rand) func() { return s.remove(r, pick(r, s.members(shop)), gone) }},
	{"remove the host of the database", func(s *story, r *rand.Rand) func() { return s.remove(r, s.seen.dbHost(), gone) }},
	// The removal of a manager rotates the keyset, the audit key and the API CA.
	{"remove a manager", func(s *story, r *rand.Rand) func() { return s.remove(r, pick(r, s.managers), gone) }},
	{"evict a host", func(s *story, r *rand.Rand) func() { return s.remove(r, pick(r, s.members(shop)), stolen) }},
	{"evict the application's host", func(s *story, r *rand.Rand) func() { return s.remove(r, s.appHost(r), stolen) }},
	{"evict a guarded host", func(s *story, r *rand.Rand) func() { return s.remove(r, pick(r, s.members(vault)), stolen) }},
	{"evict a manager", func(s *story, r *rand.Rand) func() { return s.remove(r, pick(r, s.managers), stolen) }},
	{"remove an operator", removeOperator},
	{"end the thefts", afterwards("follow the notes of status", endThefts)},
	{"lose all managers", loseAllManagers},
}

// afterwards returns an event's begin function that only adds an episode with another event.
func afterwards(name string, begin func(*story, *rand.Rand) func()) func(*story, *rand.Rand) func() {
	return func(s *story, _ *rand.Rand) (end func()) {
		s.later = append(s.later, event{name, begin})
		return nil
	}
}

func one(m *machine) []*machine { return []*machine{m} }

// manager returns the manager whose ID is in the given field of `status` on the host at. If the
// field names no manager, it returns a random one.
func (s *story) manager(r *rand.Rand, at *machine, field string) *machine {
	drawn := pick(r, s.managers)
	id, _, _ := at.Try("status", "--format", "{{."+field+"}}")
	for _, m := range s.managers {
		if own, _, _ := m.Try("swarm", "status", "--format", "{{.NodeID}}"); own == id && strings.TrimSpace(id) != "" {
			return m
		}
	}
	return drawn
}

// part cuts two sets of hosts apart, both ways.
func (s *story) part(these, those []*machine) (end func()) {
	// To the product, a cut in several steps looks like several cuts. So both directions are cut in
	// one step, and the excuses change once.
	return s.cutPaths(fmt.Sprintf("%v from %v", these, those), append(paths(these, those), paths(those, these)...))
}

// cut drops the packets that the hosts in from send to the hosts in to.
func (s *story) cut(from, to []*machine) (end func()) {
	return s.cutPaths(fmt.Sprintf("the way from %v to %v", from, to), paths(from, to))
}

func (s *story) cutPaths(what string, all []path) (end func()) {
	change := func(verb string, by int) {
		s.note("event: %s %s", verb, what)
		for _, p := range all {
			s.cuts[p] += by
		}
		s.excuse()
		s.b.CutOnly(func(from, to *bed.Host) bool { return s.cuts[path{from, to}] > 0 })
	}
	change("cut", 1)
	return func() { change("mend the cut of", -1) }
}

// take reserves the machines for one event, and marks them as absent. It skips those that another
// event of the episode has reserved, and returns the rest.
func (s *story) take(machines ...*machine) []*machine {
	machines = filter(machines, func(m *machine) bool { return !m.isTaken })
	for _, m := range machines {
		m.isTaken, m.isAbsent = true, true
	}
	s.excuse()
	return machines
}

// startDaemon starts a daemon as its systemd unit would. A manager stays absent until the operator
// unlocks it. If the disk has been full in this episode, the daemon may fail to start, so
// startDaemon does not wait for it.
func (s *story) startDaemon(m *machine) {
	if s.excuses.full[m] {
		m.StartOnly()
		s.excuses.away[m] = true
	} else {
		m.Start()
	}
	m.isAbsent = m.zone == ""
	s.excuse()
}

func (s *story) reboot(r *rand.Rand, machines ...*machine) (end func()) {
	isOrderly := r.IntN(2) == 0
	if machines = s.take(machines...); len(machines) == 0 {
		return nil
	}
	s.note("event: %v go down; orderly: %t", machines, isOrderly)
	for _, m := range machines {
		s.excuses.lost[m] = true
		if isOrderly {
			m.Shutdown()
		} else {
			m.PowerOff()
		}
	}
	return func() {
		s.note("event: %v boot", machines)
		for _, m := range machines {
			m.Boot()
			s.b.Echo(m.Host)
			s.startDaemon(m)
		}
	}
}

func killDaemon(s *story, r *rand.Rand) (end func()) {
	for _, m := range s.take(pick(r, s.all)) {
		s.note("event: the daemon of %s is killed", m)
		s.stopDaemon(m)
		return func() {
			s.note("event: the daemon of %s starts", m)
			s.startDaemon(m)
		}
	}
	return nil
}

// stopDaemon kills a daemon, unless a full disk has ended it.
func (s *story) stopDaemon(m *machine) {
	select {
	case <-m.Ended():
	default:
		m.Kill()
	}
}

func (s *story) fill(m *machine) (end func()) {
	if m.isFull {
		return nil
	}
	s.note("event: the disk of %s is full", m)
	m.isFull = true
	s.excuse()
	m.Fill()
	return func() {
		s.note("event: the disk of %s has room", m)
		m.Free()
		m.isFull = false
	}
}

func wrongClock(s *story, r *rand.Rand) (end func()) {
	m := pick(r, s.all)
	by := pick(r, []time.Duration{time.Minute, time.Hour, 400 * 24 * time.Hour}) * time.Duration(1-2*r.IntN(2))
	if m.isSkewed {
		return nil
	}
	s.note("event: the clock of %s is off by %s", m, by)
	m.isSkewed = true
	s.excuse()
	m.Skew(by)
	return func() {
		s.note("event: the clock of %s is right", m)
		m.Skew(0)
		m.isSkewed = false
	}
}

// resetTime lets the managers store changes while all their clocks are ahead. It then follows
// "Reset the time" in docs/operate/failures.md.
func resetTime(s *story, r *rand.Rand) (end func()) {
	s.note("event: the clocks of all managers are an hour ahead")
	skew := func(by time.Duration) {
		for _, m := range s.managers {
			m.isSkewed = by != 0
			s.excuse()
			m.Skew(by)
		}
	}
	at := pick(r, s.managers)
	atManager := func(args ...string) {
		s.must("", within(time.Minute, func() error {
			_, err := result(at.Try(args...))
			return err
		}))
	}
	s.excuses.hurried = true
	skew(time.Hour)
	atManager("secret", "rotate", "--generate", generated)
	atManager("service", "update", "--detach", "--force", maker)
	skew(0)
	s.note("event: the clocks are right, and %s resets the time", at)
	atManager("swarm", "reset-time")
	return nil
}

func rotateSecrets(s *story, _ *rand.Rand) (end func()) {
	s.note("event: all secrets are rotated")
	s.excuses.updated[web], s.excuses.updated[pay] = true, true
	s.do(s.rotate(shop, "daily"), s.rotate(shop, "session"), s.rotate(vault, "card"), s.requestRound())
	return nil
}

// hundredDays acts like a daily job on a manager: it rotates the secret "daily" 100 times.
func hundredDays(s *story, r *rand.Rand) (end func()) {
	m := pick(r, s.managers)
	s.note("event: %s rotates the daily secret 100 times", m)
	day := s.rotateWith(func(args ...string) (string, error) {
		if m.isRemoved {
			return s.as(deployer, args...)
		}
		return result(m.Try(args...))
	}, "daily")
	s.do(slices.Repeat([]chore{day}, 100)...)
	return nil
}

// upgrade follows docs/operate/upgrading.md. It adds no excuse, so no task may end and no call may
// fail.
var upgrade = event{"upgrade", func(s *story, r *rand.Rand) (end func()) {
	programs := testcluster.Bin(s.t)
	replace := func(m *machine) {
		s.note("event: %s is upgraded", m)
		m.Stop()
		m.programsMu.Lock()
		m.Programs = programs
		m.programsMu.Unlock()
		m.Start()
	}
	for _, i := range r.Perm(len(s.managers)) {
		replace(s.managers[i])
		s.must("", within(settleTime, s.tend))
	}
	s.client.Programs = programs
	s.createRounds() // The first rounds run on old workers.
	for _, i := range r.Perm(len(s.workers)) {
		replace(s.workers[i])
	}
	return nil
}}
