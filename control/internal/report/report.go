// Package report keeps the texts of a reply short enough to read and to fit into one message. Its
// type Status collects what several packages add to the reply of the call Status.
package report

import (
	"fmt"

	"warden"
	"warden/api"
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

// More returns the suffix for n omitted names, or "" if there are none.
func More(n int) string {
	if n <= 0 {
		return ""
	}
	return fmt.Sprintf(" and %d more", n)
}

// HeldText says what the hold after a restore means.
const HeldText = "the cluster is held after a restore, so no task starts, stops or changes"

// Some joins the first few names and counts the rest.
func Some(names []string) string { return namelist.Some(names, 5) }

// AtMost truncates the per-node lines, so that they stay readable and fit into one message.
func AtMost(lines []string) []string {
	const shown = 100
	if len(lines) <= shown {
		return lines
	}
	return append(lines[:shown:shown], fmt.Sprintf("and %d more such lines: see `wardenctl node ls`", len(lines)-shown))
}

// Status gathers a StatusReply.
type Status struct{ *api.StatusReply }

// Expiring reports a certificate that has expired or is about to.
func (r Status) Expiring(name, what string) {
	r.Certificates = append(r.Certificates, name+": "+what)
	r.Unwell = append(r.Unwell, name+": "+what)
}

// ProblemsMax keeps status to one screen.
const ProblemsMax = 20
