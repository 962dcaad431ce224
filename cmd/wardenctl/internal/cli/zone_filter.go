package cli

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/internal/invisible"
)

// Zones holds the values of a list's flag --zone.
type Zones []string

// Add declares --zone on cmd.
func (z *Zones) Add(cmd *cobra.Command) {
	cmd.Flags().Var(z, "zone", "show only the entries of `ZONE` (repeatable)")
}

// Set adds names that are separated by commas. It keeps an empty name, so that an unset variable
// cannot widen a list to all zones.
func (z *Zones) Set(text string) error {
	for name := range strings.SplitSeq(text, ",") {
		*z = append(*z, strings.TrimSpace(invisible.Trim(name)))
	}
	return nil
}

// String returns the names with commas.
func (z *Zones) String() string { return strings.Join(*z, ",") }

// Type returns the kind of the flag's value.
func (*Zones) Type() string { return "zones" }

// Check refuses a zone that the caller cannot see, so that a mistyped zone does not look like an
// empty one. A hidden zone gets the same answer as an absent one. Errors: CodeNotFound.
func (z Zones) Check(ctx context.Context, d *Daemon, local bool) error {
	unknown, err := z.unknown(ctx, d, local)
	if err != nil || len(unknown) == 0 {
		return err
	}
	d.ReportMiss(ctx, api.Kind_KIND_ZONE, unknown[0])
	return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "there is no zone %q", warden.Clip(unknown[0])),
		"`wardenctl zone ls` lists the zones that you can see")
}

// Doubt is like Check, but only warns. It drops errors, because the list itself may still work.
func (z Zones) Doubt(ctx context.Context, c *Run, d *Daemon, local bool) {
	unknown, _ := z.unknown(ctx, d, local)
	for _, name := range unknown {
		c.Warn("there is no zone %q; `wardenctl zone ls` lists the zones that you can see", warden.Clip(name))
	}
}

// unknown compares the names with all visible zones. A lookup would also accept an ID, which no
// filter matches.
func (z Zones) unknown(ctx context.Context, d *Daemon, local bool) ([]string, error) {
	if len(z) == 0 {
		return nil, nil
	}
	all, err := Listed(Incidentally(ctx), d, api.Kind_KIND_ZONE, local, (*api.Object).GetZone)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(z), func(name string) bool {
		return slices.ContainsFunc(all, func(zone *api.Zone) bool { return zone.GetName() == name })
	}), nil
}

// Nodes returns the IDs of the nodes in the zones.
func (z Zones) Nodes(ctx context.Context, d *Daemon) (ids []string, err error) {
	lines, err := d.AllLines(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_NODE, Filters: []*api.Filter{{Key: "zone", Values: z}}})
	for _, line := range lines {
		ids = append(ids, line.GetObject().GetNode().GetId())
	}
	return ids, err
}
