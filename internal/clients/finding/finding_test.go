package finding_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"warden/api"
	"warden/internal/clients/finding"
)

// A value that looks like a placeholder or a format verb is printed as it is. An empty list of
// names gives no finding.
func TestNewKeepsValuesAsText(t *testing.T) {
	f := finding.MissedRoot.New(&api.Node{Id: "n1", Hostname: "$Node %s"})
	if got := finding.Line(f); !strings.HasPrefix(got, "manager $Node %s has") || !strings.HasSuffix(got, "--force n1`") {
		t.Errorf("New(a host name with a placeholder) = %q", got)
	}
	if f := finding.Upgrading.New([]string(nil)); f != nil {
		t.Errorf("New(no names) = %v, want nil", f)
	}
}

func TestFillMakesOneWordOfEachValue(t *testing.T) {
	for name, want := range map[string]string{"web": "web", "a; b": "'a; b'", "--all": "SERVICE", "": "SERVICE"} {
		got, isWhole := finding.SeeTasks.Fill(map[string]string{finding.Service: name})
		if got != "wardenctl service ps "+want || isWhole != (want != "SERVICE") {
			t.Errorf("Fill(%q) = %q, %t, want %q at the end", name, got, isWhole, want)
		}
	}
}

func TestAHarmfulRemedyIsNotReadyWithoutTheSaferOnes(t *testing.T) {
	if got := finding.Ready(finding.VolumesHeld.New("db", "")); len(got) != 1 || got[0].Command != "wardenctl volume ls" {
		t.Errorf("Ready(volumes-held) = %v, want only the list: the confirmation needs a node", got)
	}
}

func TestAFloodHidesNoOtherKind(t *testing.T) {
	found := finding.OtherNote.Each([]string{"note"})
	found.Join(finding.Other.Each([]string{"a", "b", "c", "d"}), finding.Trouble.Each([]string{"e", "f"}))
	if got, want := found.First(2, "%d more").Lines(), []string{"a", "b", "e", "3 more", "note"}; !slices.Equal(got, want) {
		t.Errorf("First(2) = %q, want %q", got, want)
	}
}

func TestProblemsOfOtherReleasesStayProblems(t *testing.T) {
	status := &api.StatusReply{Findings: finding.List{{Code: "new", Severity: finding.Problem}}}
	want := finding.Series{Code: "other", Level: finding.Problem, Alert: finding.GeneralAlert, Count: 1}
	if got := finding.Of(status).Series(); len(got) != 1 || *got[0] != want {
		t.Errorf("Series(%v) = %v, want %v", status, got, want)
	}
}

func TestNewDerivesTheAdvice(t *testing.T) {
	n := &api.Node{Id: "n1", Hostname: "w1"}
	for f, want := range map[*api.Finding]string{
		finding.TasksMissing.New("1 of 2"):                     "",
		finding.RoundFailed.New("db", "round has", "exit 1"):   ": exit 1",
		finding.NetworkBroken.New(n, "no answer", "open 4789"): "; open 4789",
		finding.OldPasswords.New("db", "a b"):                  ". Start a round: `wardenctl secret rotate --job 'a b'`",
		finding.OldSupervisors.New("w1", "old"):                ". Replace the tasks: `wardenctl service update --force SERVICE`",
		finding.RestartHeld.New("db", "db.1", "it ends", "no room"): ". The cause: no room. " +
			"See the service's tasks and their errors: `wardenctl service ps db`",
	} {
		if f.Advice != want {
			t.Errorf("the advice of %s = %q, want %q", f.Code, f.Advice, want)
		}
	}
}

// TestEachKindLeadsSomewhere wants a step or a section of the manual. The advice to ask the daemon
// is no step, because it fits any finding.
func TestEachKindLeadsSomewhere(t *testing.T) {
	for _, k := range finding.Kinds() {
		hasStep := slices.ContainsFunc(k.Remedies, func(r finding.Remedy) bool { return r.Text != finding.AskDaemon.Text })
		if !hasStep && k.Manual == "" {
			t.Errorf("%s has neither a remedy of its own nor a section of the manual", k.Code)
		}
	}
}

func TestRemediesAreDeclaredOnce(t *testing.T) {
	for _, k := range finding.Kinds() {
		for _, words := range []string{k.Detail, k.Hint, k.Advice} {
			if strings.Contains(words, "wardenctl") {
				t.Errorf("%s has a command in %q, want a remedy that is marked with inLine", k.Code, words)
			}
			if strings.IndexAny(words, ".:;, ") == 0 {
				t.Errorf("%s has %q, want no punctuation at its start, because New adds that", k.Code, words)
			}
		}
	}
}

func TestKindsAreWellFormed(t *testing.T) {
	seen := map[string]bool{}
	for _, k := range finding.Kinds() {
		switch {
		case seen[k.Code] || !regexp.MustCompile(`^[a-z][a-z0-9]*(-[a-z0-9]+)*$`).MatchString(k.Code):
			t.Errorf("the code %q is taken or malformed", k.Code)
		case strings.HasSuffix(k.Text, "$Text") && k.Means == "":
			t.Errorf("%s has no words for the manual", k.Code)
		case len(k.Remedies) == 0 && k.Step != 0 && k.Severity != finding.Note:
			t.Errorf("%s has no remedy for `status --production` to print", k.Code)
		case !k.Hidden && regexp.MustCompile(`thief|stolen|compromised|copied|removed manager`).MatchString(k.Code+k.Text+k.Means):
			t.Errorf("%s is about a theft, and would be on the port without authentication", k.Code)
		}
		seen[k.Code] = true
	}
}
