package cluster

import (
	"fmt"
	"io"
	"maps"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/signing"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/clients/finding"
	"warden/internal/namelist"
)

// judge returns the verdict on this daemon and the cluster.
func (h *health) judge(now time.Time) clusterhealth.Verdict {
	v := clusterhealth.Judge(h.info, h.cluster, h.clusterErr, now)
	v.All = append(v.All, finding.HostNote.Each(signing.UnusedKeyNotes(h.info.GetGuard()))...)
	return v
}

// verdict returns nil if all is well. Otherwise it returns an error with exit code 1, whatever the
// reason is.
func (h *health) verdict(now time.Time) error {
	v := h.judge(now)
	switch {
	case v.Well():
		return nil
	case h.atTerminal:
		return ui.WithExit(warden.Errorf(v.Code, "", "unwell: see the top of the output"), ui.ExitFailed)
	}
	hint := "see the reasons under Unwell"
	if v.Cause != nil {
		hint = v.Cause.Hint
	}
	return ui.WithExit(warden.Hint(warden.Errorf(v.Code, "", "unwell: %s", v.Findings[0].Text), hint), ui.ExitFailed)
}

func isNote(f *api.Finding) bool { return !finding.IsProblem(f) && f.GetSeverity() != finding.Warning }

// hintOf returns the daemon's advice about v.All[i], or "".
func hintOf(v clusterhealth.Verdict, i int) string {
	if i >= len(v.Findings) {
		return ""
	}
	return v.Findings[i].Hint
}

// writeVerdict prints the verdict, and each problem and warning with what to do about it.
func (h *health) writeVerdict(w io.Writer, v clusterhealth.Verdict) {
	var problems, warnings []string
	warned := 0
	for i, f := range v.All {
		if finding.IsProblem(f) {
			problems = append(problems, findingLines(f, hintOf(v, i))...)
		} else if !isNote(f) {
			warnings = append(warnings, findingLines(f, "")...)
			warned++
		}
	}
	head, link := "Well", ", but with "
	if !v.Well() {
		head, link = "Unwell: "+namelist.Plural(len(v.Findings), "problem", "problems"), " and "
	}
	if warned > 0 {
		head += link + namelist.Plural(warned, "warning", "warnings")
	}
	if v.Well() && h.cluster == nil {
		head += ": this node has no problem. For the cluster's status, ask a manager"
	}
	if ui.WriteLines(w, head, problems); v.Well() {
		fmt.Fprintln(w, head)
	}
	ui.WriteLines(w, "\nTasks that do not run:", problemLines(h.cluster.GetProblems()))
	ui.WriteLines(w, "\nWarnings:", warnings)
	fmt.Fprintln(w)
}

// findingLines returns a finding with its code, and the advice that its text lacks.
func findingLines(f *api.Finding, hint string) []string {
	lines := []string{finding.Line(f) + " [" + f.GetCode() + "]"}
	switch {
	case f.GetAdvice() != "":
		return lines
	case hint != "":
		return append(lines, "    "+hint)
	}
	for _, r := range finding.Ready(f) {
		if command, _ := r.Fill(f.GetAbout()); !strings.Contains(f.GetText(), command) {
			lines = append(lines, "    "+r.Text+r.Where()+": "+command)
		}
	}
	// Name the manual if no command was printed. A hidden kind may mean an attack, so it gets the
	// manual beside its commands.
	k := finding.KindOf(f)
	needsManual := len(lines) == 1 || k.Hidden
	if finding.IsProblem(f) && needsManual && k != finding.Other && k.Manual != "" {
		lines = append(lines, "    See docs/"+k.Manual)
	}
	return lines
}

// findingsView returns the findings for --json and --format. No list or map is null.
func findingsView(v clusterhealth.Verdict) []dockerview.Object {
	all := []dockerview.Object{}
	for i, f := range v.All {
		remedies := []dockerview.Object{}
		for _, r := range finding.KindOf(f).Remedies {
			command, isWhole := r.Fill(f.GetAbout())
			remedies = append(remedies, dockerview.Object{{"Text", r.Text + r.Where()}, {"Command", command}, {"Complete", isWhole}})
		}
		about := map[string]string{}
		maps.Copy(about, f.GetAbout())
		all = append(all, dockerview.Object{{"Code", f.GetCode()}, {"Severity", f.GetSeverity()}, {"Text", finding.Line(f)},
			{"Hint", hintOf(v, i)}, {"About", about}, {"Remedies", remedies}})
	}
	return all
}
