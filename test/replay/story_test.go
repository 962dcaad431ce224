package replay

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/oidctest"
	"warden/test/testcluster"
)

// hostNames lists the hosts of the story. The bed numbers their addresses in this order.
var hostNames = []string{"m1", "m2", "w1", "w2", "w3", "g1"}

// A stage is the hosts on which testdata/story.txt plays.
type stage struct {
	t        *testing.T
	hosts    map[string]*bed.Host
	dir      string // the working folder of all steps
	provider *oidctest.Provider
}

func newStage(t *testing.T) *stage {
	testcluster.Need(t, "openssl", "ssh-keygen")
	b := bed.New(t)
	s := &stage{t: t, hosts: map[string]*bed.Host{}, dir: filepath.Join(b.Dir, "story"),
		provider: oidctest.New("https://id.example.org")}
	check(t, os.Mkdir(s.dir, 0o700))
	check(t, os.WriteFile(filepath.Join(s.dir, "jwks.json"), s.provider.Keys(), 0o600))
	for _, name := range hostNames {
		s.hosts[name] = b.Host(name)
	}
	return s
}

// start starts all daemons with the programs in bin.
func (s *stage) start(bin string) {
	for _, name := range hostNames {
		s.hosts[name].Programs = bin
		s.hosts[name].Start()
	}
}

// kill kills all daemons, first that of m1.
func (s *stage) kill() {
	for _, name := range hostNames {
		s.hosts[name].Kill()
	}
}

// tell runs the steps for the release now. The cluster has had those for the release told, unless
// told is empty. The head of testdata/story.txt describes the steps.
func (s *stage) tell(told, now string) {
	text, err := os.ReadFile("testdata/story.txt")
	check(s.t, err)
	position := func(name string) int {
		return slices.IndexFunc(releases, func(r release) bool { return r.name == name })
	}
	prelude := fmt.Sprintf("set -e\nR=%d\n", position(now)+1)
	var section string
	for line := range strings.Lines(strings.ReplaceAll(string(text), "\\\n", "")) {
		switch line = strings.TrimSpace(line); {
		case line == "" || line[0] == '#':
		case line[0] == '[':
			section = line
		case section == "[functions]":
			prelude += line + "\n"
		default:
			head, command, _ := strings.Cut(line, ": ")
			words := append(strings.Fields(head), "")
			if len(words) < 3 || position(words[0]) < 0 || s.hosts[words[1]] == nil {
				s.t.Fatalf("the step %q does not begin with a release and a host", line)
			}
			since := position(words[0])
			isDone := section == "[once]" && since <= position(told)
			if since > position(now) || isDone {
				continue
			}
			if err := s.step(s.hosts[words[1]], words[2], prelude, command); err != nil {
				s.t.Errorf("release %s: %s\n%v", now, line, err)
			}
		}
	}
}

func (s *stage) step(h *bed.Host, how, prelude, command string) error {
	run := func() error {
		out, err := h.Shell(s.dir, prelude+command)
		s.t.Logf("%s %s: %s\n%.600s", h.Name, how, command, out)
		if err != nil {
			return fmt.Errorf("the command failed:\n%s", out)
		}
		return nil
	}
	switch how {
	case "":
		return run()
	case "until":
		return testcluster.Poll(time.Minute, 3*time.Second, run)
	case "tries":
		_ = run()
	case "daemon":
		act := map[string]func(){"kill": h.Kill, "start": h.Start}[command]
		if act == nil {
			return fmt.Errorf("a daemon cannot %s", command)
		}
		act()
	case "id-token":
		audience, err := h.Shell(s.dir, prelude+command)
		if err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(s.dir, "id-token"), []byte(s.provider.Token(strings.TrimSpace(audience), nil)), 0o600)
	default:
		return fmt.Errorf("unknown kind of step %q", how)
	}
	return nil
}
