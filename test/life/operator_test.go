package life

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

const (
	admin    = "ada" // also signs for the guarded zone
	deployer = "dan" // of the ordinary zone

	backupKeyFile = "backup.key"
	zoneKeyFile   = "zone.key"
)

func operatorOf(zone string) string {
	if zone == vault {
		return admin
	}
	return deployer
}

// as runs wardenctl on the client, in the context of an operator. It returns both outputs.
func (s *story) as(operator string, args ...string) (string, error) {
	return s.asThrough(nil, operator, args)
}

// save runs a command as the admin, and returns its standard output. If the command succeeds, the
// output also replaces one of the operators' files.
func (s *story) save(name string, args ...string) (string, error) {
	return s.asThrough([]string{"sh", "-c", `umask 077; "$@" >"$0.new" 2>"$0.err" && mv "$0.new" "$0" && cat "$0" || ! cat "$0.err"`,
		s.path(name)}, admin, args)
}

func (s *story) asThrough(wrapper []string, operator string, args []string) (string, error) {
	out, err := s.client.Run(slices.Concat(wrapper, s.wardenctl(operator), args)...)
	if err != nil {
		err = fmt.Errorf("%s: wardenctl %s: %s", operator, strings.Join(args, " "), strings.TrimSpace(out))
	}
	return out, err
}

// wardenctl returns the start of a command that uses the contexts of an operator.
func (s *story) wardenctl(operator string) []string {
	return []string{"env", "WARDEN_CONFIG=" + s.path(operator), "WARDEN_HOST=", "WARDEN_CONTEXT=",
		filepath.Join(s.client.Programs, "wardenctl")}
}

// login runs the line that `operator invite` has printed.
func (s *story) login(operator, printed string) (string, error) {
	return s.as(operator, strings.Fields(regexp.MustCompile(`login --invitation .*`).FindString(printed))...)
}

// path returns the path of one of the operators' files.
func (s *story) path(name string) string { return filepath.Join(s.dir, name) }

// file returns the path of a file with this content. The next call overwrites the file.
func (s *story) file(content string) string {
	path := s.path("value")
	s.must("", os.WriteFile(path, []byte(content), 0o600))
	return path
}

// chore is a piece of an operator's work. It may be repeated after an error.
type chore func() error

// do queues the chores after all earlier ones, and works through the queue. If a chore fails and an
// event has affected a manager, the operator continues when the events are over. Without such an
// event, a failed chore fails the test.
func (s *story) do(chores ...chore) {
	s.chores = append(s.chores, chores...)
	if err := s.work(); err != nil && !s.excuses.managers && !s.excuses.visits {
		s.t.Fatalf("verdict: %s\nno event has touched a manager, but a command failed: %v", nothingBreaks, err)
	}
}

func (s *story) work() error {
	for ; len(s.chores) > 0; s.chores = s.chores[1:] {
		if err := s.chores[0](); err != nil {
			s.note("operator: %v", err)
			return err
		}
	}
	return nil
}

// command returns the chore that runs one command as the admin.
func (s *story) command(args ...string) chore {
	return func() error {
		_, err := s.as(admin, args...)
		return err
	}
}

// rotate returns the chore that gives a secret its next value.
func (s *story) rotate(zone, secret string) chore {
	return s.rotateWith(func(args ...string) (string, error) { return s.as(operatorOf(zone), args...) }, secret)
}

func (s *story) rotateWith(wardenctl func(args ...string) (string, error), secret string) chore {
	return func() error {
		s.secretValue++
		_, err := wardenctl("secret", "rotate", secret, s.file(itoa(s.secretValue)))
		if err == nil {
			s.newest[secret] = s.secretValue
		}
		return err
	}
}

// lockedWords matches the advice for unlocking a manager.
var lockedWords = regexp.MustCompile("unlock it with `wardenctl swarm unlock`" + `, which asks for the unlock key whose ID is (\w+)`)

// errWaits says that the operator has not taken a step, because the problem must heal by itself.
var errWaits = errors.New("the operator waits")

// advice lists everything that the operator does about an unwell host. Each row has words that
// `status` prints on that host, and the step that `status` or docs/operate/failures.md names for
// them. Every other problem must heal by itself.
var advice = []struct {
	words *regexp.Regexp
	step  func(s *story, at *machine, found []string) error
}{
	{lockedWords, func(s *story, at *machine, found []string) error {
		_, err := result(at.TryIn(s.unlockKeys[found[1]]+"\n", "swarm", "unlock"))
		return err
	}},
	{regexp.MustCompile("Afterwards, or to go on without the data, run `wardenctl ([^`]+)`"), func(s *story, _ *machine, found []string) error {
		_, err := s.as(admin, strings.Fields(found[1])...)
		return err
	}},
	{regexp.MustCompile(`the update of (\w+).* is paused`), func(s *story, _ *machine, found []string) error {
		if !s.mayResume(found[1]) {
			return errWaits
		}
		_, err := s.as(admin, "service", "update", "--detach", found[1])
		return err
	}},
}

// tend is one round of the operator's work. The operator reads `status` on every host, follows the
// advice, and does the chores. tend returns nil if all is well.
func (s *story) tend() error {
	var unwell []error
	members := filter(s.all, func(m *machine) bool { return !m.isRemoved })
	answers := make([]error, len(members))
	var asked sync.WaitGroup
	for i, m := range members {
		select {
		case <-m.Ended(): // The unit has Restart=on-failure.
			s.note("%s: the daemon has ended, and is started again", m)
			if !s.excuses.full[m] {
				s.t.Fatalf("verdict: %s\nthe daemon of %s ended without a reason", nothingBreaks, m)
			}
			m.Start()
		default:
		}
		asked.Go(func() { answers[i] = status(m) })
	}
	asked.Wait()
	for i, m := range members {
		if answers[i] == nil {
			m.isAbsent = false
			continue
		}
		unwell = append(unwell, fmt.Errorf("status on %s: %w", m, answers[i]))
		s.followAdvice(m, answers[i])
	}
	return errors.Join(errors.Join(unwell...), s.work())
}

// followAdvice takes the steps that a host's status calls for.
func (s *story) followAdvice(m *machine, unwell error) {
	for _, a := range advice {
		found := a.words.FindStringSubmatch(fmt.Sprint(unwell))
		if found == nil {
			continue
		}
		if err := a.step(s, m, found); !errors.Is(err, errWaits) {
			s.note("operator: %s says %q; following that: %v", m, found[0], err)
		}
	}
}

// status returns nil if `status` is well on a host, and otherwise its findings and its hint.
func status(m *machine) error {
	m.programsMu.RLock()
	defer m.programsMu.RUnlock()
	out, stderr, code := m.Try("status", "--format", "{{range .Unwell}}{{.}}; {{end}}")
	if code == 0 {
		return nil
	}
	_, hint, _ := strings.Cut(stderr, "hint: ")
	if hint, _, _ = strings.Cut(hint, "\n"); strings.TrimSpace(out) == "" {
		return errors.New(strings.TrimSpace(stderr))
	}
	return errors.New(strings.TrimSpace(out) + " " + strings.TrimPrefix(hint, "see the reasons under Unwell"))
}

// result turns the exit code of a command into an error.
func result(out, stderr string, code int) (string, error) {
	if code != 0 {
		return out + stderr, errors.New(strings.TrimSpace(out + stderr))
	}
	return out + stderr, nil
}

var itoa = strconv.Itoa
