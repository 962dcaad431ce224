package cli

import (
	"context"

	"warden"
	"warden/api"
	"warden/internal/clients/workerzones"
	"warden/policy"
)

// WorkersElsewhere returns the zones of the workers if the default zone cannot run tasks.
func (d *Daemon) WorkersElsewhere(ctx context.Context) *workerzones.Zones {
	return workerzones.OfLines(d.EachLine(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_NODE, Local: true}))
}

// WarnOfDefaultZone warns if a new object that names no zone would be where no worker is. It
// returns the zones of the workers, or nil if all is well.
func (c *Run) WarnOfDefaultZone(ctx context.Context, d *Daemon, object string) *workerzones.Zones {
	if own, err := d.OwnZone(ctx, policy.Deploy); own != "" || err != nil {
		return nil
	}
	zones := d.WorkersElsewhere(ctx)
	if zones != nil {
		c.Warn("%s: add `--zone %s`, or `--zone %s` if its workers join later", zones.Warning(object), zones.Choice(), warden.DefaultZone)
	}
	return zones
}

// ConfirmDefaultZone asks at a terminal if WarnOfDefaultZone has returned zones. Errors:
// CodeDenied.
func (c *Run) ConfirmDefaultZone(ctx context.Context, zones *workerzones.Zones) error {
	if zones == nil {
		return nil
	}
	defer c.Signing.Deadline.Pause()()
	return warden.Hint(c.Confirm(ctx, "Use zone "+warden.DefaultZone+" anyway?"), "repeat the command with `--zone "+zones.Choice()+"`")
}
