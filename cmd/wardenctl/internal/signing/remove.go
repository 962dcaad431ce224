package signing

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
)

// Removal gives an "rm" command its flags and its action, for a kind that charters list.
func Removal(c *cli.Run, kind api.Kind, remove cli.RemoveCall, cmd *cobra.Command) *cobra.Command {
	cmd.Aliases, cmd.Args, cmd.ValidArgsFunction = []string{"remove"}, opt.Takes(1, -1), c.Names(kind)
	c.SignFlags(cmd)
	cmd.RunE = c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
		signed, err := signRemovals(ctx, c, d, kind, args)
		if err != nil || Proposes(c) {
			return err
		}
		return c.Each(args, func(ref string) (string, error) {
			reply, err := remove(d.Control, ctx, &api.ReferenceRequest{Reference: ref})
			if signed[ref] && cli.Code(err) == warden.CodeNotFound {
				err = nil // The managers remove a service as soon as it has lost its orders.
			}
			c.Changed(reply)
			return ref, err
		})
	})
	return cmd
}

// signRemovals signs one entry for each guarded zone that lists some of the references, and returns
// those references. If the charter still needs one of the objects, nothing is signed.
func signRemovals(ctx context.Context, c *cli.Run, d *cli.Daemon, kind api.Kind, refs []string) (signed map[string]bool, _ error) {
	signed = map[string]bool{}
	edits, steps := map[string]*Edit{}, map[string][]*api.PlanStep{}
	for _, ref := range refs {
		name, version, err := opt.CutVersion(ref)
		if err != nil || kind == api.Kind_KIND_SERVICE || kind == api.Kind_KIND_NETWORK {
			name, version = ref, 0
		}
		e, err := EditOf(ctx, c, d, kind, name)
		if err == nil && e == nil {
			err = PrepareUnsigned(ctx, c, d, ref)
		}
		if err != nil {
			return nil, err
		}
		if e == nil {
			continue
		}
		zone := e.Charter().Zone()
		edits[zone] = cmp.Or(edits[zone], e)
		if err := edits[zone].Remove(kind, name, version); err != nil {
			return nil, err
		}
		signed[ref] = version == 0 || e.Charter().Value(kind == api.Kind_KIND_CONFIG, name, version) != nil
		if kind == api.Kind_KIND_SERVICE {
			steps[zone] = append(steps[zone],
				&api.PlanStep{Of: &api.PlanStep_RemoveService{RemoveService: &api.ReferenceRequest{Reference: name}}})
		}
	}
	if len(edits) > 1 && Proposes(c) {
		return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "", "a proposal can change only one zone"),
			"run the command once for each zone")
	}
	for _, zone := range slices.Sorted(maps.Keys(edits)) {
		if _, err := Commit(ctx, c, d, edits[zone], steps[zone]...); err != nil {
			return nil, err
		}
	}
	return signed, nil
}
