package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/lookup"
	"warden/control/internal/nodes"
	"warden/control/internal/report"
	"warden/control/internal/volumes"
	"warden/store"
)

// effectsMax keeps the reply of Resume within one message.
const effectsMax = 5_000

// Resume ends the hold of a restored cluster. Without r.Force, it refuses while a node that may
// have tasks is not ready, because these tasks would be started a second time on other nodes. It
// also refuses while a guarded zone needs a push.
func Resume(ctx context.Context, s *core.Call, r *api.ResumeRequest) (*api.ResumeReply, error) {
	v, err := s.Fresh(ctx)
	if err != nil || !v.Held() {
		return &api.ResumeReply{}, err
	}
	absent := nodes.AwaitApproved(ctx, s)
	v = s.Seen()
	busy := slices.DeleteFunc(slices.Clone(absent), func(n *api.Node) bool {
		// A node without tasks may have got some after the backup.
		return n.Availability != api.Availability_AVAILABILITY_ACTIVE && !slices.ContainsFunc(v.TasksByNode(n.Id), (*api.Task).Holds)
	})
	if len(busy) > 0 && !r.DryRun && !r.Force {
		return nil, warden.Hint(warden.Errorf(warden.CodeInUse, "resuming the cluster",
			"some nodes are not ready, so their tasks would start again elsewhere: %s", report.Hosts(busy)),
			"approve these nodes with `wardenctl node approve`, remove them for good with `wardenctl node rm --force`, "+
				"or resume without them with --force, after which their tasks may run twice")
	}
	unpushed, err := checkPushed(ctx, s, v, absent, r)
	if err != nil {
		return nil, warden.Wrap("resuming the cluster", err)
	}
	reply := &api.ResumeReply{}
	if s.Forecast != nil {
		var silent []*api.Node
		if reply, silent = s.Forecast(ctx, v); len(silent) > 0 {
			reply.Warnings = []string{"the list lacks the newer tasks of these nodes, which wait for an upgrade or did not answer: " +
				report.Hosts(silent)}
		}
	}
	reply.Held = true
	if n := len(reply.Effects); n > effectsMax {
		reply.Effects, reply.Omitted = reply.Effects[:effectsMax], uint32(n-effectsMax)
	}
	if len(absent) > 0 {
		reply.Warnings = append(reply.Warnings, "these nodes are not approved or not connected, and count as down: "+report.Hosts(absent))
	}
	reply.Warnings = slices.Concat(reply.Warnings, unpushed, Outdated(v), volumes.ClaimWarnings(v))
	if r.DryRun {
		return reply, nil
	}
	return reply, endHold(ctx, s)
}

// resuming is held across endHold, so that only one orchestrator runs at a time.
type resuming struct{ sync.Mutex }

// endHold first brings the records of the tasks up to date. Otherwise the first assignment would
// give a task the backup's value of a secret that was rotated again during the hold.
func endHold(ctx context.Context, s *core.Call) error {
	core.Kept[resuming](s).Lock()
	defer core.Kept[resuming](s).Unlock()
	if !s.Seen().Held() {
		return nil
	}
	if err := volumes.HoldClaimed(ctx, s); err != nil {
		return warden.Wrap("resuming the cluster", err)
	}
	if s.Reconcile != nil {
		if err := s.Reconcile(ctx); err != nil {
			return warden.Wrap("resuming the cluster", err)
		}
	}
	_, err := Change(ctx, s, s.Rule.Action, func(c *api.Cluster) (bool, error) {
		c.Restore.Held, c.Restore.Outdated = false, s.Seen().Outdated()
		c.Restore.ResumedIndex = s.Seen().Index()
		return true, nil
	})
	return err
}

// Outdated names the secrets and configs whose newest values the restore has lost, and that have
// not been rotated again. Pure.
func Outdated(v *store.View) (lines []string) {
	names := map[string][]string{} // by the text before them
	for _, o := range v.Outdated() {
		f := v.File(o.Id)
		until := "you run `wardenctl " + lookup.NounOf(f) + " rotate`"
		if maker := v.Maker(f.Name); maker != nil && !f.Config {
			until = "job " + maker.Spec.Name + " has run after the resume"
		} else if f.Guarded {
			until = "a signer runs `wardenctl zone push " + f.Zones[0] + "`"
		}
		text := fmt.Sprintf("these %ss were rotated after the backup, and have their old values until %s: ", lookup.NounOf(f), until)
		names[text] = append(names[text], f.Name)
	}
	for _, text := range slices.Sorted(maps.Keys(names)) {
		lines = append(lines, text+report.Some(names[text]))
	}
	return lines
}
