package volumes

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/shellword"
)

func moveCommand(c *cli.Run) *cobra.Command {
	t := newTransfer(c)
	var drain string
	cmd := &cobra.Command{
		Use:     "move --to NODE [flags] VOLUME... | --drain NODE",
		Aliases: []string{"mv"},
		Short:   "Move volumes and their tasks to another node of the zone",
		Long: `Move volumes to another node of their zone. The tasks that use a volume stop, and start on the new node when the data is
there. The old copy is deleted last. The data passes through a manager, and not through this machine.

With --drain, all volumes of a node move, and the node is drained. The volumes of global services stay.

If the command or a daemon is interrupted, the tasks restart on the old node, or on the new one if the move was complete.
Repeat the command to finish the move.`,
		Example:           "  wardenctl volume move --to w2 data\n  wardenctl volume move --drain w1 --to w2",
		Args:              opt.Takes(0, -1),
		ValidArgsFunction: c.Names(api.Kind_KIND_VOLUME),
		PreRunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case t.request.To == "":
				return opt.Usage(cmd, "--to is missing")
			case (drain == "") == (len(args) == 0) || drain != "" && t.request.Node != "":
				return opt.Usage(cmd, "name either volumes, or a node with --drain")
			case drain != "":
				t.request.Node = drain
			}
			return nil
		},
		RunE: t.run(func(ctx context.Context, args []string) error {
			if drain != "" {
				return t.drain(ctx)
			}
			_, err := t.move(ctx, args)
			return err
		}),
	}
	t.addFlags(cmd, "`NODE` whose volumes to move, if several nodes have a volume with that name")
	cmd.Flags().StringVar(&t.request.To, "to", "", "`NODE` that gets the volumes")
	cmd.Flags().StringVar(&drain, "drain", "", "move all volumes of `NODE`, and drain it")
	return cmd
}

// move moves the named volumes, or all volumes of the request's node if none is named. It returns
// false if it has only written a proposal.
func (t *transfer) move(ctx context.Context, volumes []string) (done bool, err error) {
	r := t.request
	r.References, t.outcome = volumes, t.moveOutcome
	var lines []*api.VolumeLine
	if t.zone != nil {
		there, err := t.volumesOf(ctx)
		if err != nil {
			return false, err
		}
		for _, v := range there { // An earlier command may have moved the others.
			if len(volumes) == 0 || slices.Contains(volumes, v.GetName()) {
				lines = append(lines, &api.VolumeLine{Volume: v.GetName(), From: r.Node, To: r.To})
			}
		}
	}
	if goOn, err := t.sign(ctx, lines...); !goOn {
		return false, err
	}
	stream, err := t.d.Control.MoveVolumes(ctx, r)
	if err != nil {
		return false, err
	}
	if err = t.d.Explain(ctx, t.followMove(stream, slices.Clone(volumes))); cli.Lost(err) {
		err = warden.Hint(err, "no data is lost, and the tasks start again by themselves; repeat the command to finish the move")
	}
	return err == nil, err
}

// followMove prints the volumes that have moved. In a guarded zone, it fails unless each volume in
// due has a signed receipt. It advises deleting an old copy only after such a receipt.
func (t *transfer) followMove(stream outputs, due []string) error {
	r := t.request
	err := t.follow(stream, func(out *api.TransferOutput) (err error) {
		if out.Moved == "" {
			t.progress.Add(int(out.Copied))
			return nil
		}
		if out.Receipt.GetBlank() {
			var ready *api.VolumeReceipt
			if ready, err = t.receipt(out, out.Moved, r.Node, api.VolumeReceipt_READY); err == nil && !ready.Blank {
				err = warden.Errorf(warden.CodeUnauthentic, "", "the manager has skipped the data of volume %s", warden.Clip(out.Moved))
			}
		} else {
			_, err = t.receipt(out, out.Moved, r.To, api.VolumeReceipt_STORED)
		}
		if t.progress.End(); err != nil {
			return err
		}
		due = slices.DeleteFunc(due, func(name string) bool { return name == out.Moved })
		if name := shellword.Quote(out.Moved); t.zone != nil && !out.Receipt.Blank {
			t.moved = append(t.moved, out.Moved)
			t.c.Note("host %s has stored volume %s and signed a receipt. To delete the old copy, run `wardenctl volume rm %s` on host %s. "+
				"Then remove its record with `wardenctl volume rm --force --node %s %s`",
				r.To, name, name, r.Node, shellword.Quote(r.Node), name)
		}
		return t.c.Println(ui.Clean(out.Moved))
	}, nil)
	if err == nil && t.zone != nil && len(due) > 0 {
		return t.unproven(warden.Errorf(warden.CodeUnauthentic, "moving volume "+warden.Clip(due[0]), "host %s has signed no receipt", r.To))
	}
	return err
}

// unproven adds the hint for a move that the hosts of a guarded zone have not confirmed.
func (t *transfer) unproven(err error) error {
	return warden.Hint(err,
		"whatever the managers say, delete nothing on host "+t.request.Node+" until you have seen the data on host "+t.request.To)
}

// volumesOf returns the volumes that the request's node has, without old copies.
func (t *transfer) volumesOf(ctx context.Context) (volumes []*api.Volume, err error) {
	lines, err := t.d.AllLines(ctx,
		&api.BrowseRequest{Kind: api.Kind_KIND_VOLUME, Filters: []*api.Filter{{Key: "node", Values: []string{t.request.Node}}}})
	for _, line := range lines {
		if v := line.GetObject().GetVolume(); !v.GetRemoving() && (t.zone == nil || line.Hostname == t.request.Node) {
			volumes = append(volumes, v)
		}
	}
	return volumes, err
}
