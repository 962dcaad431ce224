package nodes

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/clusterhealth"
)

// stolenManager returns the summary for a manager that had the secrets.
func stolenManager(secrets ...*api.Secret) *summary {
	nodes := []*api.RemoveNodeReply{{Id: "4r8zkuegx5a9", Hostname: "m3", AllSecrets: true, LaterSteps: []string{"The last step."}}}
	return &summary{nodes: nodes, compromised: true, listed: true, seen: clusterhealth.SeenBy(nodes, secrets)}
}

func TestSummaryNamesTheWorkOfEachSecret(t *testing.T) {
	stack := map[string]string{api.StackLabel: "wiki"}
	s := stolenManager(
		&api.Secret{Name: "skipped", Labels: stack},
		&api.Secret{Name: "typed", Labels: stack},
		&api.Secret{Name: "random"},
		&api.Secret{Name: "generated", Labels: stack, Recipe: &api.SecretRecipe{}, RotateEveryNs: 1},
		&api.Secret{Name: "made", Labels: stack},
		&api.Secret{Name: "login", Login: &api.RegistryLogin{Registry: "hub"}},
	)
	s.makers = []*api.Service{{Spec: &api.ServiceSpec{Task: &api.TaskSpec{Makes: &api.Making{Secrets: []string{"made"}}}}}}
	s.replaced, s.randomised = []string{"typed", "random", "generated"}, []string{"random"}
	screen := s.screen(200)
	for _, want := range []string{
		"It had 6 secrets. New values: typed, random, generated.", "random value of random where it is checked", "Change skipped where",
		"file, which may have the stolen value of skipped, typed.", "Replace made.", "password at hub,", "NAME` for random, skipped, typed, hub.",
	} {
		if !strings.Contains(screen, want) {
			t.Errorf("screen() =\n%swant %q", screen, want)
		}
	}
}

func TestSummaryFitsOnAScreen(t *testing.T) {
	var secrets []*api.Secret
	for i := range 500 {
		secrets = append(secrets, &api.Secret{Name: fmt.Sprint(strings.Repeat("n", 50), i), Labels: map[string]string{api.StackLabel: "wiki"}})
	}
	s := stolenManager(secrets...)
	s.failures = []error{errors.New(strings.Repeat("a task says\x1b[2J\n", 100)), errors.New("another")}
	for i := range 30 {
		screen := s.screen(80)
		lines := strings.Split(strings.TrimSuffix(screen, "\n"), "\n")
		isWhole := strings.Contains(screen, "The last step.") != strings.Contains(screen, "… and ")
		if len(lines) > summaryRows || !isWhole || strings.Contains(screen, "\x1b") {
			t.Fatalf("screen() =\n%swant at most %d clean rows, with all steps or a count of the rest", screen, summaryRows)
		}
		for _, line := range lines {
			if len([]rune(line)) > 80 || strings.Count(line, "`")%2 != 0 {
				t.Fatalf("screen() has the line %q, want at most 80 columns and only whole commands", line)
			}
		}
		s.nodes[0].FirstSteps = append(s.nodes[0].FirstSteps, fmt.Sprint("Step ", i))
	}
}

func TestTerminalNamesOnlyOperatorsWhoHaveFolders(t *testing.T) {
	cluster := &api.Cluster{ApiCaCert: []byte("certificate")}
	operators := []*api.Operator{
		{Name: "bob", Keys: []*api.OperatorKey{{Static: true, ParentId: "key", ExpiresNs: 1 << 62}}},
		{Name: "gitlab", Keys: []*api.OperatorKey{{Static: true, ExpiresNs: 1 << 62}}},
	}
	for _, atTerminal := range []bool{false, true} {
		text := strings.Join(folderLines(cluster, operators, atTerminal, time.Now()), "\n")
		if !strings.Contains(text, "bob") || !strings.Contains(text, "static key") || strings.Contains(text, "gitlab") == atTerminal {
			t.Errorf("folderLines(at a terminal: %t) = %q, want bob, the static keys, and gitlab only in a pipe", atTerminal, text)
		}
	}
}
