package life

import (
	"bufio"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
)

// A job changes a password at a server outside of the cluster, and the leader generates a secret by
// itself. The tasks of probe follow both secrets in place.
const (
	maker     = "changer"
	made      = "login"
	generated = "ticket"

	outsidePort = "5432"
	// changePassword tells the server the next and the present password.
	changePassword = `set -e; exec 3<>"/dev/tcp/$0"; cd /run/secrets; echo "$(cat seed) $(test ! -e login || cat login)" >&3; ` +
		`read -u 3; cat seed >/run/next/login`
)

// outside is the server whose password the job changes. Like a database, it accepts two passwords
// at a time. Any goroutine may call its methods.
type outside struct {
	mu       sync.Mutex // guards all fields
	accepted []string
	// order numbers the passwords as the server got them, and the values of the generated secret as
	// the story saw them.
	order    map[string]map[string]int
	isFrozen bool          // the server changes no password
	stalled  chan struct{} // If not nil, the next answer waits for two receives from the channel.
}

// serveOutside starts the server on the client's machine, which no event cuts off. The server ends
// with the test.
func (s *story) serveOutside() {
	s.outside.order = map[string]map[string]int{made: {}, generated: {}}
	l, err := s.client.Listen(s.client.IP + ":" + outsidePort)
	s.must("", err)
	var all sync.WaitGroup
	s.t.Cleanup(func() { l.Close(); all.Wait() })
	all.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() { s.answer(c) })
		}
	})
}

func (s *story) answer(c net.Conn) {
	defer c.Close()
	_ = c.SetReadDeadline(time.Now().Add(callTime))
	line, err := bufio.NewReader(c).ReadString('\n')
	passwords, o := strings.Fields(line), &s.outside
	o.mu.Lock()
	if err != nil || len(passwords) == 0 || o.isFrozen {
		o.mu.Unlock()
		return
	}
	s.note("outside: the job sets password %d, and keeps %d", o.number(made, passwords[0]), o.order[made][passwords[len(passwords)-1]])
	stalled := o.stalled
	o.accepted, o.stalled = passwords, nil
	o.mu.Unlock()
	for i := 0; i < 2 && stalled != nil; i++ {
		select {
		case stalled <- struct{}{}:
		case <-s.t.Context().Done():
		}
	}
	fmt.Fprintln(c, "ok")
}

// number returns the place of a secret's value in the order. o.mu is held.
func (o *outside) number(secret, value string) int {
	if o.order[secret][value] == 0 {
		o.order[secret][value] = len(o.order[secret]) + 1
	}
	return o.order[secret][value]
}

func (o *outside) change(f func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f()
}

// logIn returns an error if the task has a password that the server refuses. No password changes
// between the reading and the check.
func (o *outside) logIn(t task) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if ticket := t.value(generated); ticket != "" {
		o.number(generated, ticket)
	}
	if password := t.value(made); password != "" && !slices.Contains(o.accepted, password) {
		return fmt.Errorf("at %s, the server refuses password %d of %s", time.Now().UTC().Format(clock), o.order[made][password], t)
	}
	return nil
}

// createRounds creates the job and the generated secret, as soon as the managers accept them.
func (s *story) createRounds() {
	s.must("", within(time.Minute, func() error {
		_, err := s.as(deployer, "secret", "create", "--zone", shop, "--generate", "--rotate-every", "2s", generated)
		return err
	}))
	s.must(s.as(deployer, "service", "create", "--detach", "--name", maker, "--zone", shop, "--network", shop, "--makes", made, "--seed", "seed",
		"--every", "4s", "--restart-delay", "1s", "host", "bash", "-c", changePassword, s.client.IP+"/"+outsidePort))
}

// followRounds gives both secrets to probe, which replaces its tasks once.
var followRounds = event{"follow the rounds", func(s *story, _ *rand.Rand) (end func()) {
	s.excuses.updated[probe], s.excuses.stopped[web] = true, true
	s.must(s.as(deployer, "secret", "rotate", "--job", "--timeout", "2m", made))
	s.must(s.as(deployer, "service", "update", "--detach=false", "--update-parallelism", "0", "--update-monitor", "1s",
		"--secret-add", "source="+made+",on-change=none", "--secret-add", "source="+generated+",on-change=none", probe.name))
	s.hasRounds = true
	return nil
}}

// requestRound returns the chore that asks for a round, and does not wait for it.
func (s *story) requestRound() chore {
	return s.command("service", "update", "--detach", "--force", maker)
}

func requestRounds(s *story, _ *rand.Rand) (end func()) {
	s.note("event: the operator asks for three rounds")
	s.do(slices.Repeat([]chore{s.requestRound()}, 3)...)
	return nil
}

// inMidRound calls f while the server has a new password that the job has not written yet.
func (s *story) inMidRound(f func()) {
	stalled := make(chan struct{})
	s.outside.change(func() { s.outside.stalled = stalled })
	s.must("", s.requestRound()())
	select {
	case <-stalled:
	case <-time.After(settleTime):
		s.t.Fatalf("verdict: %s\nthe job has not called the server", roundsGoOn)
	}
	s.note("event: a round stalls")
	f()
	<-stalled
}

// evictFromRounds asks for the rounds that follow a theft. The cluster has not settled before the
// server refuses every password that it accepted when the host was removed.
func (s *story) evictFromRounds() {
	s.excuses.hurried = true
	var stolen []string
	s.do(func() error {
		s.outside.change(func() { stolen = s.outside.accepted })
		return nil
	})
	s.awaited = append(s.awaited, func() error {
		if _, err := s.as(deployer, "secret", "rotate", "--job", "--compromised", "--timeout", "30s", made); err != nil {
			return err
		}
		var works bool
		s.outside.change(func() {
			works = slices.ContainsFunc(stolen, func(p string) bool { return slices.Contains(s.outside.accepted, p) })
		})
		if works {
			s.t.Fatalf("verdict: %s\nafter the rounds of an eviction, the server accepts a stolen password", removedGetNothing)
		}
		return nil
	})
}

// progress holds the number of the newest value of both secrets.
type progress map[string]int

func (o *outside) progress() (p progress) {
	// The first new value of the generated secret may have been on its way already.
	o.change(func() { p = progress{made: len(o.order[made]), generated: len(o.order[generated]) + 1} })
	return p
}

// renewedSince returns an error unless each task of probe has newer values of both secrets.
func (s *story) renewedSince(p progress) error {
	var stale []error
	for _, t := range filter(s.seen.running(), func(t task) bool { return s.hasRounds && t.service == probe && !t.host.isRemoved }) {
		s.outside.change(func() {
			for _, name := range []string{made, generated} {
				if s.outside.order[name][t.value(name)] <= p[name] {
					stale = append(stale, fmt.Errorf("%s has got no new value of the secret %s", t, name))
				}
			}
		})
	}
	return errors.Join(stale...)
}

// judgeLogins allows a refused password after a restore. It also allows one on a silent node, if
// the rounds did not have to wait for that node.
func (s *story) judgeLogins(f facts) error {
	var refusals []error
	for t, err := range f.refused {
		if x := s.excuses; !x.restored && !(x.hurried && x.silent[t.host]) {
			refusals = append(refusals, err)
		}
	}
	return errors.Join(refusals...)
}
