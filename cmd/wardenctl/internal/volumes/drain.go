package volumes

import (
	"context"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/guard/signer"
	"warden/internal/shellword"
)

// drain drains the node after its volumes have moved. The other order would stop all tasks at once,
// and none could start again after a failure.
func (t *transfer) drain(ctx context.Context) error {
	if done, err := t.move(ctx, nil); !done {
		return err
	}
	node := t.request.Node
	err := t.c.Outcome(t.d.Control.UpdateNode(ctx,
		&api.UpdateNodeRequest{Reference: node, Availability: api.Availability_AVAILABILITY_DRAIN}))
	if err != nil {
		return warden.Hint(t.d.Explain(ctx, err),
			"the volumes have moved; a maintainer can run `wardenctl node update --availability drain "+shellword.Quote(node)+"`")
	}
	// A new task may have created a volume meanwhile.
	if left, err := t.volumesOf(ctx); err != nil {
		return err
	} else if len(left) > 0 {
		if _, err := t.move(ctx, nil); err != nil {
			return err
		}
	}
	if t.zone != nil {
		if err := t.checkDrained(ctx); err != nil {
			return err
		}
	}
	t.say("Node %s is drained.", node)
	return nil
}

// checkDrained asks the drained host of a guarded zone for its volumes, because a manager could
// have left one out of its list.
func (t *transfer) checkDrained(ctx context.Context) error {
	host := t.request.Node
	verdicts, err := t.zone.Verify(ctx, t.d.Control, nil)
	if err != nil {
		return t.unproven(warden.Wrap("asking host "+host+" for its volumes", api.FromError(err)))
	}
	i := slices.IndexFunc(verdicts, func(v *signer.Verdict) bool { return v.Statement.GetHostname() == host })
	if i < 0 || !verdicts[i].Statement.AllVolumes {
		return t.unproven(warden.Errorf(warden.CodeUnauthentic, "draining host "+host, "no complete, signed list of its volumes has arrived"))
	}
	listed, err := t.volumesOf(ctx)
	if err != nil {
		return err
	}
	left := leftBehind(t.zone.Charter(), verdicts[i].Statement, t.moved, listed)
	if len(left) == 0 {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeUnauthentic, "draining host "+host,
		"the host still has volumes that this command has not moved: %s", warden.Clip(strings.Join(left, ", "))),
		"if an earlier `volume move` showed a signed receipt for a volume, delete that volume's old copy and repeat this command; "+
			"otherwise keep the host, and see `wardenctl volume ls`")
}

// leftBehind returns the volumes in a host's statement that should have moved but have not. listed
// is the managers' list of the host's volumes. It supplies only the slot numbers.
func leftBehind(c *guard.Charter, host *api.NodeStatement, moved []string, listed []*api.Volume) (left []string) {
	slots := map[string]uint64{}
	for _, v := range listed {
		slots[v.GetName()] = v.GetSlot()
	}
	node := &api.Node{Id: host.NodeId, Hostname: host.Hostname, Description: &api.NodeDescription{Os: host.Os, Arch: host.Arch}}
	for _, name := range host.Volumes {
		if !slices.Contains(moved, name) && !staysOnNode(c, node, name, slots[name]) {
			left = append(left, name)
		}
	}
	return left
}

// staysOnNode reports whether a drain may leave the volume on its node. At least one signed service
// must mount the volume. Each such service must be global, or name the volume after the node.
func staysOnNode(c *guard.Charter, node *api.Node, volume string, slot uint64) (stays bool) {
	for _, o := range c.AllOrders() {
		task := &api.Task{ServiceName: o.Service, Slot: slot, Spec: o.Spec.GetTask()}
		if task.HasVolume(volume) && !o.Spec.GetMode().Global() {
			return false
		}
		stays = stays || task.On(node).HasVolume(volume)
	}
	return stays
}
