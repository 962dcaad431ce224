package life

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/oidctest"
	"warden/test/testcluster"
)

// settleTime is how long the cluster may take to be well again. It is twice the longest delay
// before a failed task is restarted.
const settleTime = 4 * time.Minute

// story is one cluster and all that is known about it. Only the test's goroutine may call its
// methods, unless their comments say otherwise.
type story struct {
	t      *testing.T
	b      *bed.Bed
	began  time.Time
	client *bed.Host // the machine of users and operators
	dir    string    // the operators' files

	all, managers, workers []*machine
	unlockKeys             map[string]string // by their IDs

	cuts    map[path]int   // how many events cut each path
	excuses excuses        // of this episode
	chores  []chore        // commands that have not succeeded yet
	awaited []func() error // each returns nil once something that an event began has finished
	later   []event        // events that follow this episode, each as an episode of its own

	secretValue int            // the last value that any secret was given
	newest      map[string]int // the last value that the cluster confirmed, for each secret
	requests    int            // numbers the request IDs
	invited     int
	lostRows    int // how many of the first rows a command has declared lost
	firstSizes  map[*machine]map[string]int
	eventCount  int
	safeguards  []string // from before the slip of this episode, or nil

	calmSince time.Time // when the last event ended
	// every starts a goroutine that calls f again and again, until the test ends.
	every func(pause time.Duration, f func())

	seen      seen
	app       application
	outside   outside
	syslog    syslog
	archive   archive
	hasUsage  bool // the managers are asked for the usage of tasks
	hasRounds bool // probe follows the secrets that renew themselves

	thief     thief
	provider  *oidctest.Provider
	baits     map[bed.Family]*bait // on the client
	widenings int                  // how often the egress list has allowed a bait
	baiting   sync.WaitGroup       // the goroutines of all baits

	logMu    sync.Mutex // guards timeline
	timeline []string
}

// machine is a host, and what the events have done to it.
type machine struct {
	*bed.Host
	zone  string // empty for a manager
	token string // with which the host has joined
	// programsMu guards Programs, which the upgrade changes while other goroutines read `status`.
	programsMu sync.RWMutex

	isAbsent  bool // its daemon is off or locked
	isFull    bool
	isSkewed  bool
	isTaken   bool // an event of this episode starts and stops its daemon
	isRemoved bool
	// hasOldData says that the host may have been removed with the volume of the database.
	hasOldData bool
}

func (m *machine) String() string { return m.Name }

func newStory(t *testing.T) *story {
	s := &story{t: t, b: bed.New(t), began: time.Now(), dir: t.TempDir(), cuts: map[path]int{}, newest: map[string]int{}}
	s.unlockKeys, s.provider = map[string]string{}, oidctest.New(issuerURL)
	t.Cleanup(s.report)
	s.excuses = newExcuses()
	s.build()
	s.serveOutside()
	s.watch()
	s.watchEgress()
	s.watchStolen()
	s.settle()
	s.seen.take() // Services that were starting did not have to answer.
	s.episode(0, upgrade)
	s.episode(0, forwardLogs, watchUsage, followRounds, allowIPv6)
	return s
}

// note adds a line to the timeline. Any goroutine may call it.
func (s *story) note(format string, args ...any) {
	text := strings.Join(strings.Fields(fmt.Sprintf(format, args...)), " ")
	line := fmt.Sprintf("%s %.400s", time.Now().UTC().Format(clock), text)
	s.logMu.Lock()
	defer s.logMu.Unlock()
	s.timeline = append(s.timeline, line)
	// The file lets a person follow a run. The report does not depend on it.
	if f, err := os.OpenFile(filepath.Join(s.b.Dir, "timeline"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err == nil {
		fmt.Fprintln(f, line)
		f.Close()
	}
}

// clock is the format of times in the timeline. The logs of the hosts use UTC, too.
const clock = "15:04:05.0"

// report prints the length of the story. After a failure, it also prints the names of all episodes
// and every line of the last two.
func (s *story) report() {
	s.t.Logf("%s=%d: %d events, %d calls, %d rows and %d lines in %s", bed.SeedVar, s.b.Seed, s.eventCount, s.seen.calls,
		len(s.seen.rows), s.syslog.arrived, time.Since(s.began).Round(time.Second))
	if !s.t.Failed() {
		return
	}
	var shown []string
	for i, episodes := len(s.timeline)-1, 0; i >= 0; i-- {
		isHeading := strings.Contains(s.timeline[i], " == ")
		if isHeading || episodes < 2 {
			shown = append([]string{s.timeline[i]}, shown...)
		}
		if isHeading {
			episodes++
		}
	}
	s.t.Logf("timeline (all of it is in %s):\n%s", filepath.Join(s.b.Dir, "timeline"), strings.Join(shown, "\n"))
}

// episode begins the events one after the other, lets them last together for hold, and ends them in
// a drawn order. It then waits until the cluster has settled, lets the CI deploy, waits until the
// secrets have renewed themselves, and asks for the verdicts.
func (s *story) episode(hold time.Duration, overlapping ...event) {
	s.t.Helper()
	var names []string
	for _, e := range overlapping {
		names = append(names, e.name)
	}
	title := fmt.Sprintf("%s for %s", strings.Join(names, " + "), hold)
	s.note("== %s", title)
	began := time.Now()
	s.excuses = newExcuses()
	// Each episode and event has its own generator, so that no draw depends on the product.
	r := fork(s.b.Rand)
	gap := func() time.Duration { return time.Duration(r.Int64N(int64(hold/4) + 1)) }
	var ends []func()
	for i, e := range overlapping {
		if i > 0 {
			<-time.After(gap())
		}
		s.eventCount++
		if end := e.begin(s, fork(r)); end != nil {
			ends = append(ends, end)
		}
	}
	if len(ends) > 0 {
		<-time.After(hold)
	}
	for i, n := range r.Perm(len(ends)) {
		if i > 0 {
			<-time.After(gap())
		}
		ends[n]()
	}
	s.calmSince = time.Now()
	before := s.outside.progress()
	s.settle()
	s.runCI()
	if err := within(settleTime, func() error { return s.renewedSince(before) }); err != nil {
		s.t.Fatalf("verdict: %s\n%v", roundsGoOn, err)
	}
	s.judge()
	s.t.Logf("%s: took %s", title, time.Since(began).Round(time.Second))
	for _, m := range s.all {
		m.isTaken = false
	}
	for len(s.later) > 0 {
		next := s.later[0]
		s.later = s.later[1:]
		s.episode(0, next)
	}
}

// settle lets the operator work until `status` is well on every host and every service works. If
// that takes too long, the verdict on rotations or the one on `status` has failed.
func (s *story) settle() {
	s.t.Helper()
	began, said := time.Now(), ""
	var since time.Time // when the cluster was last unwell, or its tasks last changed
	for ; ; <-time.After(500 * time.Millisecond) {
		asked := time.Now()
		err := errors.Join(s.tend(), s.await(), s.tasksAreComplete(), s.tendApp())
		if err != nil || s.seen.lastChange().After(since) {
			since = time.Now()
		}
		if err == nil {
			err = s.seen.allAnswered(since)
		}
		if err == nil {
			s.seen.change(func() { s.seen.floor = maps.Clone(s.newest) })
			s.note("settled after %s", time.Since(began).Round(time.Second))
			return
		}
		if time.Since(began) > 20*time.Second && differ(err.Error(), said) {
			said = err.Error()
			s.note("waiting: %s", said)
		}
		if asked.Sub(began) > settleTime || s.seen.statusLied() != nil {
			err = fmt.Errorf("%s after the events: %w", time.Since(began).Round(time.Second), err)
			verdict := statusIsTrue
			if errors.Is(err, errBehind) && s.seen.statusLied() == nil {
				verdict = rotationsEnd
			}
			s.t.Fatalf("verdict: %s\n%v", verdict, errors.Join(s.seen.statusLied(), err))
		}
	}
}

// await returns an error until each function in awaited returns nil.
func (s *story) await() error {
	for ; len(s.awaited) > 0; s.awaited = s.awaited[1:] {
		if len(s.chores) > 0 {
			return errors.New("the operator has not finished")
		}
		if err := s.awaited[0](); err != nil {
			return err
		}
	}
	return nil
}

func (s *story) judge() {
	s.t.Helper()
	facts := s.seen.take()
	for _, v := range verdicts {
		if err := v.judge(s, facts); err != nil {
			s.t.Errorf("verdict: %s\n%v", v.name, err)
		}
	}
	if s.t.Failed() {
		s.t.FailNow()
	}
}

// times matches the dates and durations in a text.
var times = regexp.MustCompile(`[\d-]+T[\d:]+Z|\b[\dhm.]+s\b`)

// differ says whether two messages differ in more than their times.
func differ(a, b string) bool { return times.ReplaceAllString(a, "") != times.ReplaceAllString(b, "") }

// within calls ask until ask returns nil. After limit, it returns the last error.
func within(limit time.Duration, ask func() error) error {
	return testcluster.Poll(limit, 500*time.Millisecond, ask)
}

func fork(r *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(r.Uint64(), 0)) }

func pick[T any](r *rand.Rand, from []T) T { return from[r.IntN(len(from))] }

func filter[T any](all []T, keep func(T) bool) (kept []T) {
	for _, v := range all {
		if keep(v) {
			kept = append(kept, v)
		}
	}
	return kept
}
