package main

import (
	"context"
	"fmt"
	"time"

	"warden"
	"warden/api"
	"warden/convergence"
)

// node waits until a node has moved to the zone, and shows what blocks the move. It waits under the
// same conditions as awaiting.service. At a terminal it gives up if the node is down, because the
// outage may be long. Errors: CodeTimeout and CodeUnavailable, which name the blocker; CodeConflict
// if the node was sent to another zone.
func (a *awaiting) node(ctx context.Context, d *daemon, id, name, zone string) error {
	w := a.begin(ctx, d)
	if w == nil {
		return nil
	}
	op := "waiting for node " + name
	goesOn := fmt.Sprintf("the move continues: see `wardenctl node ls`. To take it back, run `wardenctl node update --zone` with the old zone and %s", name)
	shown, now, gained := display{out: w.screen}, "", time.Now()
	for {
		n, st, err := d.node(w.ctx, id, false)
		if err != nil && w.ctx.Err() == nil && !api.Transient(err) {
			return err
		}
		if err == nil {
			next := n.Moving(st)
			if next == "" && n.GetZone() != zone || next != "" && n.GetNextZone() != zone {
				return ongoing{warden.Errorf(warden.CodeConflict, op, "another command changed its zone meanwhile")}
			}
			if next == "" {
				shown.show([]string{clean(name + ": in zone " + zone)})
				return nil
			}
			if next != now {
				now, gained = next, time.Now()
			}
			shown.show([]string{clean(name + ": " + now)})
			if w.attended && st.GetLiveness() == api.Liveness_LIVENESS_DOWN && time.Since(gained) >= convergence.SettleTime {
				return ongoing{warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "%s", now), goesOn)}
			}
		}
		if err := w.pause(pollPeriod, gained, op, now, goesOn); err != nil {
			return err
		}
	}
}
