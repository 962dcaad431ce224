// Package report keeps the texts of a reply short enough to read and to fit into one message. Its
// type Status collects what several packages add to the reply of the call Status.
package report

import (
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/internal/clients/finding"
	"warden/internal/namelist"
)

// WithHint formats an error and its hint as a warning.
func WithHint(err error) string {
	if hint := warden.HintOf(err); hint != "" {
		return err.Error() + " (" + hint + ")"
	}
	return err.Error()
}

// VolumesShown bounds how many volumes or their nodes a line names.
const VolumesShown = 10

// HeldText says what the hold after a restore means.
const HeldText = "the cluster is held after a restore, so no task starts, stops or changes"

// Some joins the first few names and counts the rest.
func Some(names []string) string { return namelist.Some(names, 5) }

// Hosts names the first few nodes in the order of their host names, and counts the rest.
func Hosts(nodes []*api.Node) string {
	var names []string
	for _, n := range nodes {
		names = append(names, n.GetHostname())
	}
	slices.Sort(names)
	return Some(names)
}

// Line returns a single line that consists of before, Some(names) and after. It returns nil if
// there are no names.
func Line(before string, names []string, after string) []string {
	if len(names) == 0 {
		return nil
	}
	return []string{before + Some(names) + after}
}

// First returns the first lines, at most as many as shown. If it omits any, it appends a line that
// gives their number; format has one %d for that number.
func First(lines []string, shown int, format string) []string {
	if len(lines) <= shown {
		return lines
	}
	return append(lines[:shown:shown], fmt.Sprintf(format, len(lines)-shown))
}

const perNodeMax, perNodeRest = 100, "and %d more such lines: see `wardenctl node ls`"

// AtMost truncates the per-node lines, so that they stay readable and fit into one message.
func AtMost(lines []string) []string { return First(lines, perNodeMax, perNodeRest) }

// PerNode is like AtMost, for findings.
func PerNode(found finding.List) finding.List { return found.First(perNodeMax, perNodeRest) }

// Status gathers a StatusReply and its findings.
type Status struct {
	*api.StatusReply
	*finding.List
}

// Usable reports something stolen that may still work, and the step that ends it.
func (r Status) Usable(what, step string) {
	r.Stolen = append(r.Stolen, what+": "+step)
	r.Add(finding.StolenUsable, what, step)
}

// Reply returns the reply with the findings that the caller may see, as values and as lines.
func (r Status) Reply(seesAllZones bool) *api.StatusReply {
	found := r.Where(func(f *api.Finding) bool { return seesAllZones || !finding.KindOf(f).AllZones })
	r.Findings, r.Unwell, r.StatusReply.Notes = found, found.Problems().Lines(), found.Notes().Lines()
	r.Certificates = found.Where(func(f *api.Finding) bool { return finding.KindOf(f).Expiry }).Lines()
	return r.StatusReply
}

// ProblemsMax keeps status to one screen.
const ProblemsMax = 20
