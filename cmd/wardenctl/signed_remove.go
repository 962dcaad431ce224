package main

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
)

type removeCall func(api.ControlClient, context.Context, *api.ReferenceRequest, ...grpc.CallOption) (*api.ChangeReply, error)

// signedRemoval gives an "rm" command its flags and its action, for a kind that charters list.
func signedRemoval(c *cli, kind api.Kind, remove removeCall, cmd *cobra.Command) *cobra.Command {
	c.signFlags(cmd)
	cmd.RunE = c.with(func(ctx context.Context, d *daemon, args []string) error {
		signed, err := c.signRemovals(ctx, d, kind, args)
		if err != nil || c.proposes() {
			return err
		}
		return c.each(args, func(ref string) (string, error) {
			reply, err := remove(d.control, ctx, &api.ReferenceRequest{Reference: ref})
			if signed[ref] && warden.CodeOf(api.FromError(err)) == warden.CodeNotFound {
				err = nil // The managers remove a service as soon as it has lost its orders.
			}
			c.changed(reply)
			return ref, err
		})
	})
	return cmd
}

// signRemovals signs one entry for each guarded zone that lists some of the references, and returns
// those references. If the charter still needs one of the objects, nothing is signed.
func (c *cli) signRemovals(ctx context.Context, d *daemon, kind api.Kind, refs []string) (signed map[string]bool, _ error) {
	signed = map[string]bool{}
	edits, steps := map[string]*edit{}, map[string][]*api.PlanStep{}
	for _, ref := range refs {
		name, version, err := cutVersion(ref)
		if err != nil || kind == api.Kind_KIND_SERVICE || kind == api.Kind_KIND_NETWORK {
			name, version = ref, 0
		}
		e, err := c.editOf(ctx, d, kind, name)
		if err == nil && e == nil {
			err = c.prepareUnsigned(ctx, d, ref)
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
			steps[zone] = append(steps[zone], &api.PlanStep{Of: &api.PlanStep_RemoveService{RemoveService: &api.ReferenceRequest{Reference: name}}})
		}
	}
	if len(edits) > 1 && c.proposes() {
		return nil, warden.Hint(warden.Errorf(warden.CodeUsage, "", "a proposal can change only one zone"), "run the command once for each zone")
	}
	for _, zone := range slices.Sorted(maps.Keys(edits)) {
		if _, err := c.commit(ctx, d, edits[zone], steps[zone]...); err != nil {
			return nil, err
		}
	}
	return signed, nil
}
