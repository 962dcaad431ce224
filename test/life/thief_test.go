package life

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"time"

	"warden/test/bed"
)

// thief keeps what evicted hosts and removed operators had (loot_test.go), and tries all of it
// after each episode. The operator acts on the notes of `status` only in the event "end the
// thefts", so the notes must last through all other events.
type thief struct {
	host *bed.Host // has a daemon that is in no cluster
	loot []loot
	turn int // chooses the manager for the next try
	// revoked stands for the issuers of the secrets whose values are numbers. They accept each
	// value until the operator revokes it. The map has the lowest valid value of each secret.
	revoked map[string]int
}

// loot is one stolen credential.
type loot struct {
	what string
	// named is a pattern that `status` must match while the credential works. If it is empty, the
	// removal itself must end the credential.
	named string
	try   func() error // returns nil if the credential works
}

const (
	stillUsable = "a thief can still use "
	mustBeDead  = ""
)

var (
	errRefused = errors.New("refused")
	// errNoAnswer marks a try that has not shown whether the credential works.
	errNoAnswer = errors.New("the try has got no answer")
)

func acceptedIf(isAccepted bool) error {
	if isAccepted {
		return nil
	}
	return errRefused
}

func (s *story) steal(what, named string, try func() error) {
	s.thief.loot = append(s.thief.loot, loot{what, named, try})
}

// notes returns the notes of `status`, one on each line.
func (s *story) notes() string {
	var notes string
	s.must("", within(settleTime, func() (err error) {
		notes, err = s.as(admin, "status", "--format", "{{range .Notes}}{{println .}}{{end}}")
		return err
	}))
	return notes
}

// judgeThief reads the notes before the tries, because a credential may end in between.
func (s *story) judgeThief(facts) error {
	if len(s.thief.loot) == 0 {
		return nil
	}
	return s.thiefIsNamed(s.notes())
}

// thiefIsNamed returns an error for each credential that works although the notes do not name it.
func (s *story) thiefIsNamed(notes string) error {
	var unnamed []error
	for _, l := range s.thief.loot {
		var refusal error
		err := within(time.Minute, func() error {
			if refusal = l.try(); errors.Is(refusal, errNoAnswer) {
				return refusal
			}
			return nil
		})
		switch {
		case err != nil:
			unnamed = append(unnamed, fmt.Errorf("trying %s: %w", l.what, err))
		case refusal != nil:
			s.note("thief: %s fails: %.100s", l.what, refusal)
		case l.named != mustBeDead && regexp.MustCompile(l.named).MatchString(notes):
			s.note("thief: %s works, as status says", l.what)
		default:
			unnamed = append(unnamed, fmt.Errorf("%s works", l.what))
		}
	}
	if len(unnamed) > 0 {
		return fmt.Errorf("%w\nstatus has these notes:\n%s", errors.Join(unnamed...), notes)
	}
	return nil
}

// steps matches the commands in the notes about thefts.
var steps = regexp.MustCompile("`wardenctl ([^`]+)`")

// endThefts runs the commands that the notes name, until `status` lists nothing for a thief.
func endThefts(s *story, r *rand.Rand) (end func()) {
	s.must("", within(settleTime, func() error {
		notes := filter(slices.Collect(strings.Lines(s.notes())), func(note string) bool { return strings.HasPrefix(note, stillUsable) })
		for _, note := range notes {
			s.note("operator: status says: %s", note)
			for _, found := range steps.FindAllStringSubmatch(note, -1) {
				if err := s.takeStep(r, found[1]); err != nil {
					s.t.Fatalf("verdict: %s\na step of this note fails: %s%v", theftsAreNamed, note, err)
				}
			}
		}
		if len(notes) > 0 {
			return fmt.Errorf("after their steps, status has these notes:\n%s", strings.Join(notes, ""))
		}
		return nil
	}))
	return nil
}

// takeStep runs one command of a note, and does what the note asks for outside of the cluster.
func (s *story) takeStep(r *rand.Rand, command string) error {
	args := strings.Fields(strings.TrimSuffix(command, " FILE"))
	name := args[len(args)-1]
	zone := shop
	if slices.Contains(pay.secrets, name) {
		zone = vault
	}
	switch command {
	case "swarm ca --rotate":
		rootCA.begin(s, r)
		return within(settleTime, s.await)
	case unlockKey.command:
		unlockKey.begin(s, r)
		return nil
	case "secret rotate --generate " + dbAdmin:
		// The story's clients need the value, so the operator takes the note's other way.
		return nil
	case "secret rotate " + dbAdmin + " FILE":
		return s.changeAdminPassword()
	case "secret rotate " + appSecret + " FILE":
		return s.changeAppPassword()
	case "secret rotate " + name + " FILE":
		for _, v := range filter(services, func(v *service) bool { return v != probe && slices.Contains(v.secrets, name) }) {
			s.excuses.updated[v] = true
		}
		return s.rotate(zone, name)()
	case "secret rotate --job --compromised " + name:
		s.excuses.updated[web], s.excuses.hurried = true, true
		_, err := s.as(deployer, append(args, "--timeout", settleTime.String())...)
		return err
	case "secret rotate --generate " + name:
		_, err := s.as(deployer, args...)
		return err
	case "identity status": // A stolen CA is still in the bundle.
		if out, err := s.as(admin, args...); err != nil || !strings.Contains(out, "signs from") {
			return err
		}
		return s.command(strings.Fields(workloadCA.command)...)()
	case "identity restart", "identity restart " + name:
		return nil // The story's programs keep no bundle, so the operator vouches for them.
	case "secret revoked " + name:
		s.thief.revoked[name] = s.newest[name]
	}
	// A deployer does not see what was stolen from a manager.
	return s.command(args...)()
}
