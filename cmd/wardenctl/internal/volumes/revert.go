package volumes

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/typed"
)

// reverting is one run of `volume revert`.
type reverting struct {
	*transfer
	to            time.Time // zero without --to
	list, discard bool
	format        string
}

func revertCommand(c *cli.Run) *cobra.Command {
	r := &reverting{transfer: newTransfer(c)}
	var to string
	cmd := &cobra.Command{
		Use:   "revert [flags] VOLUME",
		Short: "Bring back the data that a restore has replaced",
		Long: `Bring back the data that a restore has replaced. A node keeps such data for a day, while its disk has room. The tasks that
use the volume restart, and the jobs that renew their passwords run, as after a restore.

After several restores, the oldest copy since the last revert comes back. --list shows all copies, and --to chooses another one.
A revert keeps the data that it replaces too, and repeating the command changes nothing.`,
		Example: "  wardenctl volume revert data\n  wardenctl volume revert --list data\n" +
			"  wardenctl volume revert --to 2026-03-01T11:00:00Z data",
		Args:              opt.Takes(1, 1),
		ValidArgsFunction: c.FirstName(api.Kind_KIND_VOLUME, cobra.ShellCompDirectiveNoFileComp),
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			chosen := cmd.Flags().Changed("to")
			if r.list && (chosen || r.discard) {
				return opt.Usage(cmd, "--list cannot be combined with --to or --discard")
			}
			if r.format != "" && !r.list {
				return opt.Usage(cmd, "--format needs --list")
			}
			if r.to, err = typed.Date(to, time.Local); chosen && (err != nil || r.to.IsZero()) {
				return opt.Usage(cmd, "--to takes a time as --list shows it, such as 2026-03-01T11:00:00Z")
			}
			return nil
		},
		RunE: r.run(func(ctx context.Context, args []string) error { return r.revert(ctx, args[0]) }),
	}
	r.addFlags(cmd, "`NODE` that has the data, if several nodes have a volume with that name")
	flags := cmd.Flags()
	flags.Lookup("yes").Usage = "do not ask before deleting or signing"
	flags.StringVar(&to, "to", "", "take the copy that was replaced at `TIME`")
	flags.BoolVar(&r.list, "list", false, "list the copies, and change nothing")
	flags.StringVar(&r.format, "format", "", "with --list, format the output with a Go `TEMPLATE`, or as \"json\"")
	flags.BoolVar(&r.discard, "discard", false, "delete all copies for good, or only the one that --to names; the volume keeps its current data")
	flags.StringVar(&r.request.Owner, "for", "", "`SERVICE[.SLOT]` that gets the volume, if several slots lack one")
	return cmd
}

func (r *reverting) revert(ctx context.Context, volume string) error {
	r.request.References = []string{volume}
	if !r.discard && !r.list {
		r.outcome = r.swapOutcome
	}
	listed, err := r.look(ctx)
	// The manager's hint is for a restore.
	if cli.Code(err) == warden.CodeNotFound && r.request.Node == "" {
		return warden.Hint(api.FromError(err), "see `wardenctl volume ls`")
	} else if err != nil {
		return err
	}
	copies := listed.Replaced.GetCopies()
	if r.list {
		return writeReplaced(r.c.Stdout, copies, r.format)
	}
	if len(copies) == 0 && r.discard {
		r.say("Node %s keeps no replaced data of volume %s.", r.node, volume)
		return nil
	}
	if r.request.Replaced, err = r.choose(copies); err != nil {
		return err
	}
	times := strings.Join(r.request.Replaced.Times(), ", ")
	if r.discard && r.zone == nil { // Signing has a question of its own.
		if err := r.c.Confirm(ctx, ui.Clean(fmt.Sprintf("Delete the data that volume %s had at %s for good?", volume, times))); err != nil {
			return err
		}
	}
	if goOn, err := r.sign(ctx, &api.VolumeLine{Volume: volume, To: r.request.Node, Replaced: r.request.Replaced}); !goOn {
		return err
	}
	if r.discard {
		r.outcome = func(context.Context) (text, hint string) {
			return "the volume's current data is unchanged, but the node may have deleted the copies", "see " + r.revertHint("--list")
		}
	}
	stored, err := r.askNode(ctx, r.request, func(out *api.TransferOutput) (*api.VolumeReceipt, error) {
		return r.receipt(out, volume, r.request.Node, api.VolumeReceipt_STORED)
	})
	switch {
	case err != nil:
		return err
	case r.discard:
		r.say("Deleted the data that volume %s had at %s. Its current data is unchanged.", volume, times)
	default:
		r.say("Reverted volume %s to the data that it had at %s.", volume, times)
		r.sayKept(stored.Replaced, 0)
	}
	return nil
}

// choose returns the request for the copies that the flags mean.
func (r *reverting) choose(copies []*api.ReplacedCopy) (*api.ReplacedRequest, error) {
	request := &api.ReplacedRequest{Discard: r.discard}
	for _, c := range copies {
		if r.to.Equal(time.Unix(0, c.ReplacedNs)) || r.to.IsZero() && (r.discard || c.Default) {
			request.Copies = append(request.Copies, c.ReplacedNs)
		}
	}
	op, why := "looking for the replaced data of volume "+r.place.Volume, "the node cannot tell which copy you want"
	switch {
	case len(request.Copies) > 0:
		return request, nil
	case len(copies) == 0:
		return nil, warden.Errorf(warden.CodeNotFound, op, "node %s has none; a node keeps such data for a day, while its disk has room", r.node)
	case !r.to.IsZero():
		why = "the node has no data that was replaced at " + warden.FormatTime(r.to)
	case copies[len(copies)-1].ByRevert:
		why = "the volume was already reverted at " + warden.FormatNanos(copies[len(copies)-1].ReplacedNs)
	}
	return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, op, "%s", why),
		"nothing has changed; "+r.revertHint("--list")+" shows the copies that you can choose with --to")
}

func writeReplaced(w io.Writer, copies []*api.ReplacedCopy, format string) error {
	var rows []ui.Row
	for _, c := range copies {
		by := "restore"
		if c.ByRevert {
			by = "revert"
		}
		rows = append(rows, ui.Row{"Replaced": warden.FormatNanos(c.ReplacedNs), "By": by,
			"KeptUntil": warden.FormatNanos(c.ReplacedNs + int64(api.ReplacedKept)), "Default": c.Default})
	}
	if format != "" {
		return ui.Table(rows, "Replaced", "By", "KeptUntil", "Default").Write(w, format)
	}
	line := func(cells ...any) { fmt.Fprintln(w, strings.TrimSpace(fmt.Sprintf("%-23s%-10s%-23s%s", cells...))) }
	line("REPLACED", "BY", "KEPT UNTIL", "DEFAULT")
	for _, r := range rows {
		line(r["Replaced"], r["By"], r["KeptUntil"], map[any]string{true: "*"}[r["Default"]])
	}
	return nil
}
