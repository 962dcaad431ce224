package nodes

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"warden/api"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/namelist"
)

const (
	// summaryRows leaves three rows of a small terminal to the command, an error and the next
	// prompt.
	summaryRows = 21
	// namesWidth bounds the columns of a list of names, unless the first name is longer.
	namesWidth = 48
	// troubleMax bounds the characters of a warning or an error, which may quote a task.
	troubleMax = 220
)

// A summary has the facts from which the short report of "node rm" is made. Its methods are pure.
type summary struct {
	nodes        []*api.RemoveNodeReply
	compromised  bool
	evenManagers bool
	warnings     []string
	failures     []error

	listed bool                        // seen and makers are known
	seen   []*clusterhealth.SeenSecret // as they were before any new value
	makers []*api.Service
	// replaced names the secrets that have new values. randomised names those among them whose
	// supplied value was replaced by a random one.
	replaced, randomised []string
}

// screen returns what has happened and what to do next, in at most summaryRows rows of this width.
func (s *summary) screen(columns int) string {
	wrapped := func(text, indent string) string { return ui.Wrap(ui.Redact(ui.Clean(text)), indent, columns) }
	var text string
	for _, line := range s.happened() {
		text += wrapped(line, "  ")
	}
	text += "Do next:\n"
	foot := wrapped("Full report, on this machine: `wardenctl node report "+ui.ShortID(s.nodes[0].GetId())+"`", "  ")
	if s.compromised {
		foot = wrapped("All that a thief can still use: `wardenctl status`", "  ") + foot
	}
	steps := s.steps()
	for i, step := range steps {
		next := wrapped(fmt.Sprintf("%2d. %s", i+1, step), "    ")
		rows := strings.Count(text+next+foot, "\n")
		if i < len(steps)-1 {
			rows++ // for the line that counts the rest
		}
		if rows > summaryRows {
			text += fmt.Sprintf("    … and %d more in the full report\n", len(steps)-i)
			break
		}
		text += next
	}
	return text + foot
}

// happened says what the command has done.
func (s *summary) happened() []string {
	var names []string
	for _, n := range s.nodes {
		names = append(names, cmp.Or(n.GetHostname(), n.GetId()))
	}
	it, tokens := "It", "Its"
	if len(s.nodes) > 1 {
		it, tokens = "They", "Their"
	}
	if slices.ContainsFunc(s.nodes, (*api.RemoveNodeReply).GetAllSecrets) {
		tokens = "All"
	}
	lines := []string{"Removed and locked out: " + some(names) + ". " + tokens + " join tokens are revoked."}
	had := it + " had " + namelist.Plural(len(s.seen), "secret", "secrets") + "."
	switch {
	case !s.compromised:
		return append(lines, "The cluster replaces its own keys, except the root CA's and the unlock key.")
	case !s.listed:
		return lines
	case len(s.replaced) > 0:
		had += " New values: " + some(s.replaced) + "."
	case len(s.seen) == 0:
		had = it + " had none of the present secrets."
	}
	return append(lines, had)
}

// steps returns what is left to do, the most urgent first.
func (s *summary) steps() []string {
	var first, later []string
	if len(s.failures) > 0 {
		first = append(first, trouble("Mend this error", s.failures[0].Error(), len(s.failures)))
	}
	if len(s.warnings) > 0 {
		first = append(first, trouble("Check this warning", s.warnings[0], len(s.warnings)))
	}
	for _, n := range s.nodes {
		first, later = append(first, n.GetFirstSteps()...), append(later, n.GetLaterSteps()...)
		if slices.ContainsFunc(n.GetTodo(), saysIncomplete) {
			first = append(first, "The list of its secrets may be incomplete. See the full report.")
		}
		if len(n.GetSilentManagers()) > 0 {
			later = append(later, "Check the managers that have not acknowledged this: `wardenctl node ls`")
		}
	}
	if s.evenManagers {
		later = append(later, "Add a manager, for an odd number: `wardenctl swarm join-token manager`")
	}
	var steps []string
	for _, step := range slices.Concat(first, s.secretSteps(), later) {
		if !slices.Contains(steps, step) {
			steps = append(steps, step)
		}
	}
	return steps
}

// secretSteps returns one step for each kind of work that the stolen secrets need.
func (s *summary) secretSteps() (steps []string) {
	if s.compromised && !s.listed {
		return []string{"Give a new value to each secret in the full report."}
	}
	var supplied, registries, others, inFiles, toRevoke []string
	for _, seen := range s.seen {
		secret, name := seen.Secret, seen.Secret.GetName()
		isMade := slices.ContainsFunc(s.makers, func(job *api.Service) bool { return slices.Contains(job.Spec.Task.Makes.Names(), name) })
		isStolen := (seen.Current() || seen.Earlier) && !slices.Contains(s.replaced, name)
		switch {
		case !isStolen:
		case secret.GetLogin() != nil:
			registries = append(registries, secret.GetLogin().GetRegistry())
		case isMade || secret.GetRecipe() != nil || secret.GetGuarded():
			others = append(others, name)
		default:
			supplied = append(supplied, name)
		}
		if !isMade && stackOf(secret) != "" {
			inFiles = append(inFiles, name)
		}
		if !isMade && secret.GetLogin() == nil && secret.GetRotateEveryNs() == 0 {
			toRevoke = append(toRevoke, name)
		}
	}
	add := func(format string, names []string) {
		if len(names) > 0 {
			steps = append(steps, fmt.Sprintf(format, some(slices.Compact(names))))
		}
	}
	add("Set the random value of %s where it is checked. Until then, logins fail, and the stolen value works.", s.randomised)
	add("Change %s where it is checked, such as in the database, and then run `wardenctl secret rotate NAME FILE`", supplied)
	add("Change the stack's file, which may have the stolen value of %s.", inFiles)
	add("Replace %s. `wardenctl status` shows how.", others)
	add("Change the password at %s, and then run `wardenctl registry login`", registries)
	add("Once the stolen values have stopped working, run `wardenctl secret revoked NAME` for %s.", slices.Concat(toRevoke, registries))
	return steps
}

// stackOf returns the name of the stack whose file supplies the secret's value, or "".
func stackOf(s *api.Secret) string {
	if s.GetRecipe() != nil {
		return ""
	}
	return s.GetLabels()[api.StackLabel]
}

// trouble returns a step for the first of count warnings or errors.
func trouble(head, text string, count int) string {
	if runes := []rune(text); len(runes) > troubleMax {
		text = string(runes[:troubleMax]) + "…"
	}
	if count > 1 {
		head += fmt.Sprintf(", and %d more in the full report", count-1)
	}
	return head + ": " + text
}

// some joins as many names as fit into namesWidth, and counts the rest.
func some(names []string) string {
	shown := 1
	for shown < len(names) && len(namelist.Some(names, shown+1)) <= namesWidth {
		shown++
	}
	return namelist.Some(names, shown)
}

// saysIncomplete reports whether a step of RemoveNodeReply.todo names a gap in the list of secrets.
func saysIncomplete(step string) bool { return strings.HasPrefix(step, clusterhealth.AboutIncomplete) }
