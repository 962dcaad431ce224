package cluster

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/namelist"
)

// Timing of the wait for managers to complete a rotation.
const (
	resealPatience = 30 * time.Second
	resealLook     = 250 * time.Millisecond
	// timeout for checking the outcome of a call whose reply was lost
	lookUpPatience = 5 * time.Second
)

// managerSeal is a manager and what the leader knows of it.
type managerSeal struct {
	*api.Node
	state *api.NodeState
}

// managerSeals returns the managers, by host name.
func managerSeals(ctx context.Context, d *cli.Daemon) (out []managerSeal, err error) {
	r := &api.BrowseRequest{Kind: api.Kind_KIND_NODE, Filters: []*api.Filter{{Key: "role", Values: []string{"manager"}}}}
	for l, err := range d.EachLine(ctx, r) {
		if err != nil {
			return nil, err
		}
		out = append(out, managerSeal{l.GetObject().GetNode(), l.GetNode()})
	}
	return out, nil
}

// needs describes what a manager still needs to complete the rotation.
func (m managerSeal) needs(oldKey string) string {
	why, what := "does not answer", "it renews its keys when it is back"
	if m.state.GetReachable() {
		why, what = "has not renewed and resealed all of its keys yet", "it continues on its own"
	}
	if oldKey != "" {
		what += "; if it restarts before that, it needs the old unlock key " + cmp.Or(m.state.GetUnlockKeyId(), oldKey) +
			": keep that key until `wardenctl swarm unlock-key` shows this manager as unlocked"
	}
	return fmt.Sprintf("manager %s (%s) %s; %s", m.GetHostname(), ui.ShortID(m.GetId()), why, what)
}

// sealListing is the table of the managers. Pure.
func sealListing(managers []managerSeal, now *api.Cluster) ui.Listing {
	var rows []ui.Row
	for _, m := range managers {
		state := cmp.Or(dockerview.LockState(m.state), "unknown")
		if !m.state.GetReachable() {
			state += " (unreachable)"
		}
		under := m.state.GetUnlockKeyId()
		switch {
		case m.state.GetLockState() == "":
			under = "unknown"
		case under == "":
			under = "none"
		}
		dek := "-"
		if g := m.state.GetDekGeneration(); g > 0 {
			dek = fmt.Sprintf("%d of %d", g, now.GetDekGeneration())
		}
		rows = append(rows, ui.Row{"ID": ui.ShortID(m.GetId()), "Hostname": m.GetHostname(), "SealedUnder": under, "State": state, "DEK": dek})
	}
	return ui.Table(rows, "ID", "Hostname", "SealedUnder", "State", "DEK")
}

// awaitResealed waits until every reachable manager has adopted the cluster's lock and DEK
// generations, and prints the remaining steps. oldKey is the ID of the previous unlock key, which a
// manager may still need, or "" if there was none.
func awaitResealed(ctx context.Context, c *cli.Run, d *cli.Daemon, oldKey string, quiet bool) error {
	deadline := time.Now().Add(resealPatience)
	tick := time.NewTicker(resealLook)
	defer tick.Stop()
	var behind, away []managerSeal
	managers, known := 0, false
	for {
		now, err := d.Cluster(ctx)
		var all []managerSeal
		if err == nil {
			all, err = managerSeals(ctx, d)
		}
		if err == nil {
			behind, away, managers, known = nil, nil, len(all), true
			for _, m := range all {
				switch {
				case m.Resealed(m.state, now) && m.state.GetReachable():
				case m.state.GetReachable():
					behind = append(behind, m)
				default:
					away = append(away, m)
				}
			}
			if len(behind) == 0 && managers > 0 {
				break
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			deadline = time.Time{}
		}
		if time.Now().After(deadline) {
			break
		}
	}
	if !known {
		c.Warn("cannot tell whether the managers have renewed their keys: see `wardenctl status`")
		return nil
	}
	for _, m := range append(behind, away...) {
		c.Warn("%s", m.needs(oldKey))
	}
	if left := len(behind) + len(away); left > 0 || quiet {
		return nil
	}
	return c.Printf("\nDone: %s sealed under the new keys only.\n", namelist.Plural(managers, "manager is", "managers are"))
}

func rotateDEKCommand(c *cli.Run) *cobra.Command {
	return &cobra.Command{
		Use:   "rotate-dek",
		Short: "Rotate the data keys that encrypt the managers' disks",
		Long: `Rotate the data key (DEK) that encrypts each manager's state on disk, and wait for all reachable managers. The unlock
key does not change. Managers also do this on their own every 90 days.

` + rotationReach + ` The old key is here a manager's old DEK. Whoever has the unlock key and a manager's disk can also open the new DEK.`,
		Example: "  wardenctl swarm rotate-dek",
		Args:    opt.Takes(0, 0),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			if _, err := d.Control.RotateDEK(ctx, &api.RotateDEKRequest{}); err != nil {
				return err
			}
			c.Println("Every manager is creating a new DEK and a new node key, and resealing its state. The unlock key does not change.")
			return awaitResealed(ctx, c, d, "", false)
		}),
	}
}
