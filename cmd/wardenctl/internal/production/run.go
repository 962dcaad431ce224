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
	"warden/internal/namelist"
)

const unchecked = "Warden cannot check who has the keys, whether a restore was practised, whether alerts reach a person, " +
	"the firewalls, TLS at the edge, or the patches of hosts."

// Run prints the differences, as JSON if asJSON is true. It returns an error with exit code 1 if
// one of them is not accepted.
func Run(ctx context.Context, d *cli.Daemon, w io.Writer, accepted []string, asJSON bool) error {
	f, err := read(ctx, d)
	if err != nil {
		return err
	}
	found := compare(f, accepted)
	open := slices.DeleteFunc(slices.Clone(found), func(d difference) bool { return d.Accepted })
	if asJSON {
		err = ui.WriteObject(w, dockerview.Object{{"Ready", len(open) == 0}, {"Differences", found}})
	} else {
		err = write(w, open, len(found)-len(open))
	}
	if err != nil || len(open) == 0 {
		return err
	}
	err = warden.Errorf(warden.CodeConflict, "", "not ready for production: %s", namelist.Plural(len(open), "difference", "differences"))
	return ui.WithExit(warden.Hint(err, "run the printed commands. To keep a difference on purpose, pass its name to --accept"), ui.ExitFailed)
}

// CheckAccepted refuses an entry of --accept that names no check, so that a typing error shows.
func CheckAccepted(accepted []string) error {
	var names []string
	for _, c := range checks {
		names = append(names, c.name)
	}
	for _, id := range accepted {
		if name, _, _ := strings.Cut(id, "/"); !slices.Contains(names, name) {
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
	status, err := d.Control.Status(ctx, &api.StatusRequest{})
	if ns := status.GetFacts().GetCluster().GetLastBackupNs(); ns != 0 {
		f.lastBackup = time.Unix(0, ns)
	}
	// The manager's clock set the times of tokens and backups, and this machine's may be wrong.
	f.now = time.Unix(0, cmp.Or(status.GetFacts().GetTimeNs(), time.Now().UnixNano()))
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
	return f, err
}

func write(w io.Writer, open []difference, accepted int) error {
	var out strings.Builder
	for _, d := range open {
		fmt.Fprintf(&out, "%s (step %d): %s\n    %s\n", ui.Clean(d.ID), d.Step, ui.Clean(d.Text), ui.Clean(d.Command))
	}
	if len(open) == 0 {
		out.WriteString("The cluster is set up as the page \"Going to production\" says.\n")
	}
	if accepted > 0 {
		fmt.Fprintf(&out, "You have accepted %s.\n", namelist.Plural(accepted, "difference", "differences"))
	}
	_, err := fmt.Fprintf(w, "%s\n%s\n", &out, unchecked)
	return ui.WriteFailed(err)
}
