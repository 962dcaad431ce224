package production

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/clients/finding"
	"warden/internal/namelist"
)

const unchecked = "Warden cannot check who has the keys, whether a restore was practised, whether alerts reach a person, " +
	"the firewalls, TLS at the edge, or the patches of hosts."

// Run prints the differences, as JSON if asJSON is true, or else by the format if there is one. It
// returns an error with exit code 1 if one of them is not accepted.
func Run(ctx context.Context, d *cli.Daemon, w io.Writer, accepted []string, asJSON bool, format string) error {
	f, err := read(ctx, d)
	if err != nil {
		return err
	}
	found, notes := compare(f, accepted)
	open := unaccepted(found)
	view := dockerview.Object{{"Ready", len(open) == 0}, {"Differences", found}, {"Notes", notes}}
	switch {
	case asJSON:
		err = ui.WriteObject(w, view)
	case format != "":
		err = ui.WriteObjects(w, []dockerview.Object{view}, format)
	default:
		err = write(w, open, unaccepted(notes), len(found)-len(open))
	}
	if err != nil || len(open) == 0 {
		return err
	}
	err = warden.Errorf(warden.CodeConflict, "", "not ready for production: %s", namelist.Plural(len(open), "difference", "differences"))
	return ui.WithExit(warden.Hint(err, "run the printed commands. To keep a difference on purpose, pass its name to --accept"), ui.ExitFailed)
}

func unaccepted(all []*difference) []*difference {
	return slices.DeleteFunc(slices.Clone(all), func(d *difference) bool { return d.Accepted })
}

// CheckAccepted refuses an entry of --accept that names no check, so that a typing error shows.
func CheckAccepted(accepted []string) error {
	var names []string
	byStep := func(a, b *finding.Kind) int { return a.Step - b.Step }
	for _, k := range slices.SortedStableFunc(slices.Values(finding.Kinds()), byStep) {
		if k.Step != 0 && !slices.Contains(names, k.Check) {
			names = append(names, k.Check)
		}
	}
	for _, id := range accepted {
		// The code of any other finding hides its note.
		name, _, _ := strings.Cut(id, "/")
		if !slices.ContainsFunc(finding.Kinds(), func(k *finding.Kind) bool { return k.Check == name }) {
			return fmt.Errorf("--accept names no check %q; the checks are %s", warden.Clip(name), strings.Join(names, ", "))
		}
	}
	return nil
}

// read collects the facts. d.Cluster refuses an operator who sees only some zones, so a partial
// view cannot pass the checks.
func read(ctx context.Context, d *cli.Daemon) (f facts, err error) {
	if f.cluster, err = d.Cluster(ctx); err != nil {
		return f, err
	}
	if d.To.OnThisHost {
		f.keyFolders = keyFolders()
	}
	f.status, err = d.Control.Status(ctx, &api.StatusRequest{})
	if ns := f.status.GetFacts().GetCluster().GetLastBackupNs(); ns != 0 {
		f.lastBackup = time.Unix(0, ns)
	}
	// The manager's clock set the times of tokens and backups, and this machine's may be wrong.
	f.now = time.Unix(0, cmp.Or(f.status.GetFacts().GetTimeNs(), time.Now().UnixNano()))
	if err == nil {
		f.nodes, err = cli.Listed(ctx, d, api.Kind_KIND_NODE, false, (*api.Object).GetNode)
	}
	if err == nil {
		f.zones, err = cli.Listed(ctx, d, api.Kind_KIND_ZONE, false, (*api.Object).GetZone)
	}
	if err == nil {
		f.tokens, err = cli.Listed(ctx, d, api.Kind_KIND_TOKEN, false, (*api.Object).GetToken)
	}
	if err == nil {
		f.operators, err = cli.Listed(ctx, d, api.Kind_KIND_OPERATOR, false, (*api.Object).GetOperator)
	}
	if err == nil {
		f.volumes, err = cli.Listed(ctx, d, api.Kind_KIND_VOLUME, false, (*api.Object).GetVolume)
	}
	return f, err
}

func write(w io.Writer, open, notes []*difference, accepted int) error {
	var out strings.Builder
	list := func(all []*difference) {
		for _, d := range all {
			source := fmt.Sprint("step ", d.Step)
			if d.Step == 0 {
				source = "see `wardenctl status`"
			}
			fmt.Fprintf(&out, "%s (%s): %s\n", ui.Clean(d.ID), source, ui.Clean(d.Text))
			if d.Command != "" {
				fmt.Fprintf(&out, "    %s\n", ui.Clean(d.Command))
			}
		}
	}
	list(open)
	if len(open) == 0 {
		out.WriteString("The cluster is set up as the page \"Going to production\" says.\n")
	}
	if accepted > 0 {
		fmt.Fprintf(&out, "You have accepted %s.\n", namelist.Plural(accepted, "difference", "differences"))
	}
	if len(notes) > 0 {
		out.WriteString("\nNotes, which do not change the exit code:\n")
		list(notes)
	}
	_, err := fmt.Fprintf(w, "%s\n%s\n", &out, unchecked)
	return ui.WriteFailed(err)
}
