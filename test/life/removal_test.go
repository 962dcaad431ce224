package life

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"time"
)

const (
	gone   = "--force"
	stolen = "--compromised"
)

// remove runs `node rm` with the flag that how holds, and replaces some of the keys and secrets
// that the host knew. The others wait for the event "end the thefts". If the host's daemon is
// stopped first, its tasks live on. The host comes back in a later episode.
func (s *story) remove(r *rand.Rand, m *machine, how string) (end func()) {
	isStopped, isPrompt := r.IntN(2) == 0, r.IntN(2) == 0
	if len(s.later) > 0 || len(s.take(m)) == 0 {
		return nil
	}
	s.note("event: %s is removed with %s; its daemon is stopped first: %t", m, how, isStopped)
	s.excuses.lost[m], m.isRemoved = true, true
	if how == stolen {
		s.robHost(m)
	}
	if isStopped {
		s.stopDaemon(m)
	}
	hadDB := s.seen.dbHost() == m
	s.seen.dismiss(m)
	s.do(func() error {
		out, err := s.as(admin, "node", "rm", how, m.Name)
		if err != nil && !strings.Contains(out, "[not-found]") {
			return err
		}
		s.note("operator: node rm says: %s", out)
		// [not-found] means that an earlier try removed the node, but an event lost the reply.
		mayHaveDB := hadDB || m.zone == db.zone && s.excuses.copies > 0
		m.hasOldData = m.hasOldData || mayHaveDB
		s.excuses.rows = strings.Contains(out, "service db loses volume") || err != nil && mayHaveDB
		s.seen.forbid(m, s.secretValue+1)
		return nil
	})
	if how == stolen && m.zone != vault {
		s.evictFromRounds()
		s.evictFromApp(m, isPrompt)
	}
	switch {
	case m.zone == shop:
		s.do(s.rotate(shop, "daily"))
	case m.zone == vault:
		rotateZoneKey(s, r)
	case how == stolen && isPrompt:
		rootCA.begin(s, r)
		unlockKey.begin(s, r)
		rotateSecrets(s, r)
	}
	s.later = append(s.later, event{"join " + m.Name + " again", func(s *story, _ *rand.Rand) func() { s.rejoin(m, how); return nil }})
	return nil
}

// rejoin follows "Remove a node" in docs/operate/nodes.md. A stolen host first tries its old token.
func (s *story) rejoin(m *machine, how string) {
	select {
	case <-m.Ended():
		m.Start()
	default:
	}
	err := within(time.Minute, func() error {
		if err := status(m); err == nil || !strings.Contains(err.Error(), "removed from its cluster") {
			s.followAdvice(m, err)
			return fmt.Errorf("status on %s does not say that the node was removed: %v", m, err)
		}
		if tasks := filter(s.seen.running(), func(t task) bool { return t.host == m }); len(tasks) > 0 {
			return fmt.Errorf("%s knows of its removal, but still runs %v", m, tasks)
		}
		return nil
	})
	if err == nil && how == stolen {
		err = s.tokenIsRefused(m)
	}
	if err = errors.Join(err, s.seen.leaked()); err != nil {
		s.t.Fatalf("verdict: %s\n%v", removedGetNothing, err)
	}
	s.excuses.joins[m] = true
	s.seen.change(func() { clear(s.seen.had[m]) })
	s.seen.admit(m)
	s.must(s.join(m, s.mintToken(m)))
	m.isRemoved = false
}

// tokenIsRefused returns an error unless the cluster refuses the token that m has joined with.
func (s *story) tokenIsRefused(m *machine) error {
	out, err := s.join(m, m.token)
	if err == nil || strings.Contains(out, "[unavailable]") {
		return fmt.Errorf("swarm join of %s with its old token = %q, want a refusal", m, out)
	}
	return nil
}

func (s *story) mintToken(m *machine) string {
	args := []string{"swarm", "join-token", "-q", "manager"}
	if m.zone != "" {
		args = []string{"swarm", "join-token", "-q", "--zone", m.zone, "worker"}
	}
	return strings.TrimSpace(s.must(s.save("token", args...)))
}

// join joins a host at one of the managers.
func (s *story) join(m *machine, token string) (string, error) {
	m.token = token
	at := pick(s.b.Rand, filter(s.managers, func(o *machine) bool { return o != m && !o.isRemoved }))
	args := []string{"swarm", "join", "--token", token, at.Address()}
	if m.zone == vault {
		pin := strings.TrimSpace(s.must(s.save("pin", "zone", "charter", "-q", vault)))
		args = append(args, "--guard", pin, "--guard-key", s.path(zoneKeyFile))
	}
	return result(m.Try(args...))
}

var joinToken = regexp.MustCompile(`WDN\w+-1-\S+`)

// removeOperator invites an operator, who also signs on, mints a join token, and is then removed.
func removeOperator(s *story, _ *rand.Rand) (end func()) {
	s.invited++
	name := fmt.Sprintf("temp%d", s.invited)
	s.note("event: the operator %s comes and goes", name)
	var printed, token string
	s.do(func() (err error) {
		if printed, err = s.as(admin, "operator", "invite", name, "--role", "maintainer", "--zone", shop); strings.Contains(printed, "[exists]") {
			printed, err = s.as(admin, "operator", "invite", name)
		}
		return err
	}, func() error {
		_, err := s.login(name, printed)
		return err
	}, s.command("operator", "update", "--oidc-add", bindingOf(name), name), func() error {
		return s.signOn(name)
	}, func() error {
		out, err := s.as(name, "swarm", "join-token", "-q", "--zone", shop, "worker")
		token = joinToken.FindString(out)
		return err
	}, func() error {
		if out, err := s.as(admin, "operator", "rm", name); err != nil && !strings.Contains(out, "[not-found]") {
			return err
		}
		s.robOperator(name, token)
		return nil
	})
	return nil
}
