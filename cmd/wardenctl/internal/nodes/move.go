package nodes

import (
	"context"
	"fmt"
	"time"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/await"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
	"warden/convergence"
)

// awaitMove waits until a node has moved to the zone, and shows what blocks the move. It waits
// under the same conditions as [await.Flags.Service]. At a terminal it gives up if the node is
// down, because the outage may be long. Errors: CodeTimeout and CodeUnavailable, which name the
// blocker; CodeConflict if the node was sent to another zone.
func awaitMove(ctx context.Context, a *await.Flags, d *cli.Daemon, id, name, zone string) error {
	w := a.Begin(ctx, d)
	if w == nil {
		return nil
	}
	op := "waiting for node " + name
	goesOn := fmt.Sprintf("the move continues: see `wardenctl node ls`. To take it back, "+
		"run `wardenctl node update --zone` with the old zone and %s", name)
	shown, now, gained := ui.Display{Out: w.Screen}, "", time.Now()
	for {
		n, st, err := d.Node(w.Ctx, id, false)
		if err != nil && w.Ctx.Err() == nil && !api.Transient(err) {
			return err
		}
		if err == nil {
			next := n.Moving(st)
			if next == "" && n.GetZone() != zone || next != "" && n.GetNextZone() != zone {
				return cli.Ongoing(warden.Errorf(warden.CodeConflict, op, "another command changed its zone meanwhile"))
			}
			if next == "" {
				shown.Show([]string{ui.Clean(name + ": in zone " + zone)})
				return nil
			}
			if next != now {
				now, gained = next, time.Now()
			}
			shown.Show([]string{ui.Clean(name + ": " + now)})
			if w.Attended && st.GetLiveness() == api.Liveness_LIVENESS_DOWN && time.Since(gained) >= convergence.SettleTime {
				return cli.Ongoing(warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "%s", now), goesOn))
			}
		}
		if err := w.Pause(await.PollPeriod, gained, op, now, goesOn); err != nil {
			return err
		}
	}
}
