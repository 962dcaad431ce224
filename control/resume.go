package control

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

const heldText = "the cluster is held after a restore, so no task starts, stops or changes"

const (
	// effectsMax keeps the reply of Resume within one message.
	effectsMax = 5_000
	// returnTime is how long Resume waits for approved nodes to renew their certificates.
	returnTime = 10 * time.Second
)

// resume ends the hold of a restored cluster. Without r.Force, it refuses while a node that may
// have tasks is not ready, because these tasks would be started a second time on other nodes. It
// also refuses while a guarded zone needs a push.
func (s *call) resume(ctx context.Context, r *api.ResumeRequest) (*api.ResumeReply, error) {
	v, err := s.fresh(ctx)
	if err != nil || !v.Held() {
		return &api.ResumeReply{}, err
	}
	absent := s.awaitApproved(ctx)
	v = s.view()
	busy := slices.DeleteFunc(slices.Clone(absent), func(n *api.Node) bool {
		// A node without tasks may have got some after the backup.
		return n.Availability != api.Availability_AVAILABILITY_ACTIVE && !slices.ContainsFunc(v.TasksByNode(n.Id), (*api.Task).Holds)
	})
	if len(busy) > 0 && !r.DryRun && !r.Force {
		return nil, warden.Hint(warden.Errorf(warden.CodeInUse, "resuming the cluster", "some nodes are not ready, so their tasks would start again elsewhere: %s", someHosts(busy)),
			"approve these nodes with `wardenctl node approve`, remove them with `wardenctl node rm --force`, or resume without them with --force")
	}
	unpushed, err := s.checkPushed(ctx, v, absent, r)
	if err != nil {
		return nil, warden.Wrap("resuming the cluster", err)
	}
	reply := &api.ResumeReply{}
	if s.cfg.Forecast != nil {
		var silent []*api.Node
		if reply, silent = s.cfg.Forecast(ctx, v); len(silent) > 0 {
			reply.Warnings = []string{"the list lacks the newer tasks of these nodes, which run an older version or did not answer: " + someHosts(silent)}
		}
	}
	reply.Held = true
	if n := len(reply.Effects); n > effectsMax {
		reply.Effects, reply.Omitted = reply.Effects[:effectsMax], uint32(n-effectsMax)
	}
	if len(absent) > 0 {
		reply.Warnings = append(reply.Warnings, "these nodes are not approved or not connected, and count as down: "+someHosts(absent))
	}
	reply.Warnings = slices.Concat(reply.Warnings, unpushed, outdated(v), claimWarnings(v))
	if r.DryRun {
		return reply, nil
	}
	return reply, s.endHold(ctx)
}

// endHold first brings the records of the tasks up to date. Otherwise the first assignment would
// give a task the backup's value of a secret that was rotated again during the hold.
func (s *call) endHold(ctx context.Context) error {
	s.resuming.Lock()
	defer s.resuming.Unlock()
	if !s.view().Held() {
		return nil
	}
	if err := s.holdClaimed(ctx); err != nil {
		return warden.Wrap("resuming the cluster", err)
	}
	if s.cfg.Reconcile != nil {
		if err := s.cfg.Reconcile(ctx); err != nil {
			return warden.Wrap("resuming the cluster", err)
		}
	}
	_, err := s.changeCluster(ctx, "resume cluster", func(c *api.Cluster) (bool, error) {
		c.Restore.Held, c.Restore.Outdated = false, s.view().Outdated()
		if c.ApplyVersion >= warden.CharterPastVersion {
			c.Restore.ResumedIndex = s.view().Index()
		}
		return true, nil
	})
	return err
}

// someHosts names the first few nodes in the order of their host names, and counts the rest.
func someHosts(nodes []*api.Node) string {
	var names []string
	for _, n := range nodes {
		names = append(names, n.Hostname)
	}
	slices.Sort(names)
	return some(names)
}

// awaitApproved returns the nodes that are not ready. It first gives the approved ones some time,
// because a script resumes the cluster right after its approvals.
func (s *call) awaitApproved(ctx context.Context) (absent []*api.Node) {
	ctx, cancel := context.WithTimeout(ctx, returnTime)
	defer cancel()
	for {
		absent = s.notReady()
		if !slices.ContainsFunc(absent, func(n *api.Node) bool { return !n.Restored }) || !warden.Sleep(ctx, warden.ReportPeriod/5) {
			return absent
		}
	}
}

// notReady returns the nodes that are not ready at this moment.
func (s *call) notReady() (absent []*api.Node) {
	nodes := s.view().Nodes()
	ids := make([]string, len(nodes))
	for i, n := range nodes {
		ids[i] = n.Id
	}
	for i, state := range s.cfg.Cluster.NodeStates(ids) {
		if state.GetLiveness() != api.Liveness_LIVENESS_READY {
			absent = append(absent, nodes[i])
		}
	}
	return absent
}

// outdated names the secrets and configs whose newest values the restore has lost, and that have
// not been rotated again. Pure.
func outdated(v *store.View) (lines []string) {
	names := map[string][]string{} // by the text before them
	for _, o := range v.Outdated() {
		f := v.File(o.Id)
		until := "you run `wardenctl " + nounOf(f) + " rotate`"
		if f.Guarded {
			until = "a signer runs `wardenctl zone push " + f.Zones[0] + "`"
		}
		text := fmt.Sprintf("these %ss were rotated after the backup, and have their old values until %s: ", nounOf(f), until)
		names[text] = append(names[text], f.Name)
	}
	for _, text := range slices.Sorted(maps.Keys(names)) {
		lines = append(lines, text+some(names[text]))
	}
	return lines
}

// heldBack returns a warning for a change of a service that has no effect until the hold ends.
func heldBack(v *store.View, changed api.Kind) []string {
	if changed != api.Kind_KIND_SERVICE || !v.Held() {
		return nil
	}
	return []string{heldText + " before `wardenctl swarm resume`"}
}
