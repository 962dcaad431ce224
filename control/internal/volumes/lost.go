package volumes

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/report"
	"warden/internal/clients/finding"
	"warden/internal/namelist"
	"warden/store"
)

// AcceptEmptyVolumes acknowledges that a service's data is lost or elsewhere, and lets its waiting
// tasks start.
func AcceptEmptyVolumes(ctx context.Context, s *core.Call, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	op := "accepting empty volumes for service " + warden.Clip(r.Reference)
	return s.Commit(ctx, func(v *store.View) (core.Change, error) {
		c, now, err := s.ChangeOfService(v, op, r.Reference)
		if err != nil {
			return c, err
		}
		for _, l := range now.LostVolumes {
			c.Warnings = append(c.Warnings, lossText(now, l))
		}
		decision := decideVolumes(c.ID, false)
		all, added := acceptable(v, now)
		decision.GetDecideVolumes().AcceptedEmpty = all
		for _, source := range added {
			c.Warnings = append(c.Warnings, "service "+c.Name+" goes on without the data that volume "+source+" has elsewhere")
		}
		if len(c.Warnings) == 0 && !now.VolumesHeld {
			c.Already, c.Warnings = now.Meta, []string{"service " + c.Name + " has lost no volume, and waits for none"}
		}
		c.Ops = []*api.Operation{decision}
		return c, nil
	})
}

func decideVolumes(serviceID string, hold bool) *api.Operation {
	return &api.Operation{Of: &api.Operation_DecideVolumes{DecideVolumes: &api.DecideVolumes{ServiceId: serviceID, Hold: hold}}}
}

// lossText says what a slot has lost, and what the slot has got instead.
func lossText(s *api.Service, l *api.LostVolume) string {
	task := "task " + slotName(s.Spec.Name, l.Slot)
	if s.Spec.Mode.Global() {
		task = "a task of service " + s.Spec.Name
	}
	switch {
	case l.ReplacedOn == "":
		return task + " has lost its data: " + l.Text()
	case l.Empty:
		return task + " got an empty volume on node " + l.ReplacedOn + ": " + l.Text()
	}
	return task + " got another volume of the same name on node " + l.ReplacedOn + ": " + l.Text()
}

// OpenLoss describes the loss of the volume that this volume has replaced. It returns "" if there
// was no loss, or if an operator has accepted the loss.
func OpenLoss(v *store.View, o *api.Volume) string {
	s := v.ServiceByName(o.ServiceName)
	for _, l := range s.GetLostVolumes() {
		if l.Name == o.Name && l.Slot == o.Slot && l.ReplacedOn == v.Node(o.NodeId).GetHostname() {
			return lossText(s, l)
		}
	}
	return ""
}

// Findings names lost volumes, held services, data that is elsewhere, and claims. Pure.
func Findings(v *store.View, states []*api.NodeState) finding.List {
	down := map[string]bool{}
	for _, state := range states {
		if state.GetLiveness() == api.Liveness_LIVENESS_DOWN {
			down[state.NodeId] = true
		}
	}
	found := finding.VolumeMayHaveMoved.Each(movedClaims(v))
	for _, s := range v.Services() {
		if len(s.LostVolumes) == 0 && !s.VolumesHeld {
			continue
		}
		accept, first := api.AcceptEmptyCommand(s.Spec.Name), len(found)
		replaced := slices.DeleteFunc(slices.Clone(s.LostVolumes), func(l *api.LostVolume) bool { return l.ReplacedOn == "" })
		pending := slices.DeleteFunc(slices.Clone(s.LostVolumes), func(l *api.LostVolume) bool { return l.ReplacedOn != "" })
		if len(replaced) > 0 {
			found.Add(finding.VolumeReplaced, lossesText(s, replaced), restoreOffer(v, s, replaced[0], down), accept)
		}
		// A slot whose data is back keeps its loss until a task runs. It must not get a second
		// restore.
		open := slices.DeleteFunc(slices.Clone(pending), func(l *api.LostVolume) bool { return isBack(v, s, l) })
		switch {
		case len(pending) == 0:
		case len(open) == 0:
			found.Add(finding.VolumeBack, s.Spec.Name, pending[0].Name)
		case v.Zone(s.Spec.Task.Zone).GetWaitForLostVolumes():
			found.Add(finding.VolumeLost, lossesText(s, open), waysBack(v, s, open, down))
		default:
			found.Add(finding.VolumeAtRisk, lossesText(s, open), waysBack(v, s, open, down))
		}
		if s.VolumesHeld {
			found.Add(finding.VolumesHeld, s.Spec.Name, accept)
		}
		for _, f := range found[first:] {
			f.About[finding.Service] = s.Spec.Name
		}
	}
	for _, n := range v.Nodes() {
		if names := claimsOf(v, n); len(names) > 0 {
			found.Add(finding.VolumeClaimed, n, names, confirmCommand(v, n, names[0]))
		}
	}
	found = found.First(report.ProblemsMax, moreLines)
	found.Join(finding.VolumeElsewhere.Each(elsewhereNotes(v)))
	return found
}

// movedClaims returns warnings for a restored cluster. It warns if a node claims a volume, and a
// service owns a volume of the same name on another node. The volume may have been moved after the
// backup, and the restored record then names the wrong node.
func movedClaims(v *store.View) (lines []string) {
	if v.Cluster().GetRestore() == nil {
		return nil
	}
	for _, n := range v.Nodes() {
		for _, name := range claimsOf(v, n) {
			others := slices.DeleteFunc(v.VolumesByName(name), func(o *api.Volume) bool {
				return o.Zone != n.Zone || !owned(v, o) || v.ServiceByName(o.ServiceName).GetSpec().GetMode().Global()
			})
			if len(others) == 0 {
				continue
			}
			old, slot := "NODE", "SERVICE.SLOT"
			if o := others[0]; len(others) == 1 {
				old, slot = NodeRef(v, v.Node(o.NodeId)), slotName(o.ServiceName, o.Slot)
			}
			lines = append(lines, fmt.Sprintf("node %s claims volume %s, which the restored cluster expects on node %s. "+
				"If the volume was moved after the backup, its task does not get the data. Check that on both nodes, "+
				"scale the service to 0, and run `wardenctl volume rm --force --node %s %s`, which deletes what is there. Then run %s",
				n.Hostname, name, HostsOf(v, others), old, name, confirmCommand(v, n, "--for "+slot+" "+name)))
		}
	}
	return lines
}

func lossesText(s *api.Service, losses []*api.LostVolume) string {
	if len(losses) == 1 {
		return lossText(s, losses[0])
	}
	return fmt.Sprintf("%s (and %d more: `wardenctl service inspect %s` lists them)", lossText(s, losses[0]), len(losses)-1, s.Spec.Name)
}

const moreLines = "and %d more lines about volumes, which appear when you have dealt with those above"

// confirmCommand returns a `volume confirm` command for the node, which ends with args.
func confirmCommand(v *store.View, n *api.Node, args string) string {
	return "`wardenctl volume confirm --node " + NodeRef(v, n) + " " + args + "`"
}

// NodeRef returns the node's host name. It returns the node's ID if the host name is ambiguous, as
// it is after a host has joined again.
func NodeRef(v *store.View, n *api.Node) string {
	if id, _ := v.Resolve(api.Kind_KIND_NODE, n.Hostname); id == n.Id && warden.CheckNameAnyCase("node", n.Hostname) == nil {
		return n.Hostname
	}
	return n.Id
}

// claimsOf returns the sorted names of the volumes that the node claims and that have no record.
func claimsOf(v *store.View, n *api.Node) (names []string) {
	for name := range n.ClaimedVolumes() {
		if v.Volume(n.Id, name) == nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// SendClaims ends a list of volumes with the claims that fit the request's filters.
func SendClaims(v *store.View, r *api.BrowseRequest, send func(*api.BrowseReply) error) error {
	for _, n := range v.Nodes() {
		reply := &api.BrowseReply{Index: v.Index()}
		for _, name := range claimsOf(v, n) {
			volume := &api.Volume{Id: store.VolumeID(n.Id, name), Name: name, NodeId: n.Id, Zone: n.Zone}
			if line := (&api.Line{Object: store.Wrap(volume), Hostname: n.Hostname, Claimed: true}); line.Fits(r.Kind, r.Filters) {
				reply.Lines = append(reply.Lines, line)
			}
		}
		if len(reply.Lines) > 0 {
			if err := send(reply); err != nil {
				return err
			}
		}
	}
	return nil
}

// claimants returns the nodes that claim volumes, by zone.
func claimants(v *store.View) map[string][]*api.Node {
	all := map[string][]*api.Node{}
	for _, n := range v.Nodes() {
		if len(claimsOf(v, n)) > 0 {
			all[n.Zone] = append(all[n.Zone], n)
		}
	}
	return all
}

// wantsClaim reports whether one of the nodes claims a volume that a task of the service would
// mount there.
func wantsClaim(v *store.View, s *api.Service, nodes []*api.Node) bool {
	if !s.Spec.Task.KeepsVolumes() {
		return false
	}
	return slices.ContainsFunc(nodes, func(n *api.Node) bool {
		names := claimsOf(v, n)
		t := (&api.Task{ServiceId: s.Id, ServiceName: s.Spec.Name, Spec: s.Spec.Task}).On(n)
		// Slots need not be consecutive, but those of a new or larger service are.
		for t.Slot = 1; t.Slot <= max(1, s.Spec.Replicas); t.Slot++ {
			for name := range t.Volumes() {
				if _, found := slices.BinarySearch(names, name); found {
					return true
				}
			}
		}
		return false
	})
}

// HoldsRecreated reports whether a service that is created again must not create volumes, because
// nodes that have its data may still join, or already claim that data.
func HoldsRecreated(v *store.View, s *api.Service) bool {
	zone := s.Spec.Task.Zone
	return s.Spec.Task.KeepsVolumes() &&
		(!slices.ContainsFunc(v.Nodes(), func(n *api.Node) bool { return n.Zone == zone }) || wantsClaim(v, s, claimants(v)[zone]))
}

// NewVolumeWarnings warns if a new service is held, or will not get a volume that a node claims.
func NewVolumeWarnings(v *store.View, serviceID string) []string {
	switch s := v.Service(serviceID); {
	case s.GetVolumesHeld():
		return []string{"service " + s.Spec.Name + " waits, because nodes may have its data: let the nodes join, and confirm their volumes " +
			"as `wardenctl status` says. To start with empty volumes, run " + api.AcceptEmptyCommand(s.Spec.Name)}
	case s.GetSpec().GetTask().KeepsVolumes() && wantsClaim(v, s, claimants(v)[s.Spec.Task.Zone]):
		return []string{"a node claims to have a volume of service " + s.Spec.Name +
			", but no task gets that volume until you confirm the claim: see `wardenctl volume ls`"}
	}
	return nil
}

// claimedServices returns the services of a restored cluster that would create a volume, although a
// node of their zone claims a volume of that name.
func claimedServices(v *store.View) (services []*api.Service) {
	nodes := claimants(v)
	for _, s := range v.Services() {
		if !s.VolumesHeld && wantsClaim(v, s, nodes[s.Spec.Task.Zone]) && lacksVolumes(v, s) {
			services = append(services, s)
		}
	}
	return services
}

// lacksVolumes reports whether the service has fewer slots with all their volumes than replicas.
func lacksVolumes(v *store.View, s *api.Service) bool {
	placed := map[uint64]bool{}
	for _, t := range v.TasksByService(s.Id) {
		next := (&api.Task{ServiceId: s.Id, ServiceName: s.Spec.Name, Slot: t.Slot, Spec: s.Spec.Task}).On(v.Node(t.NodeId))
		if !slices.ContainsFunc(slices.Collect(maps.Keys(maps.Collect(next.Volumes()))), func(name string) bool {
			return v.Volume(t.NodeId, name) == nil
		}) {
			placed[t.Slot] = true
		}
	}
	return !s.Spec.Mode.Global() && uint64(len(placed)) < s.Spec.Replicas
}

// HoldClaimed holds the services that claimedServices returns.
func HoldClaimed(ctx context.Context, s *core.Call) error {
	for _, sv := range claimedServices(s.Seen()) {
		_, err := s.Store.Propose(ctx, store.NamedCommand("hold volumes", s.Actor, decideVolumes(sv.Id, true)))
		if err != nil && warden.CodeOf(err) != warden.CodeNotFound {
			return err
		}
	}
	return nil
}

// ClaimWarnings names the services that HoldClaimed would hold, and volumes that may have moved.
func ClaimWarnings(v *store.View) []string {
	var names []string
	for _, s := range claimedServices(v) {
		names = append(names, s.Spec.Name)
	}
	held := report.Line("nodes claim to have volumes that are newer than the backup, so these services create no volumes until you decide: ",
		names, "; see `wardenctl status`")
	return append(held, report.First(movedClaims(v), report.ProblemsMax, moreLines)...)
}

// VolumeLosses returns one line for each service that loses volumes when the node leaves its zone.
func VolumeLosses(v *store.View, n *api.Node) []string {
	return LossLines(v, v.VolumesAtStake(n), false, n)
}

// RepeatedLosses is like VolumeLosses, for a node that has already been removed. It leaves out
// global services, because the store does not record their losses.
func RepeatedLosses(v *store.View, nodeID string) []string {
	byService := map[string][]*api.LostVolume{}
	for _, s := range v.Services() {
		for _, l := range s.LostVolumes {
			if l.NodeId == nodeID {
				byService[s.Spec.Name] = append(byService[s.Spec.Name], l)
			}
		}
	}
	return LossLines(v, byService, false)
}

// copiesShown bounds the copies that one line about a service's losses names.
const copiesShown = 3

// afterLoss returns the end of the sentence that says what a service does without its volumes.
func afterLoss(v *store.View, s *api.Service, losses []*api.LostVolume, wait bool, gone []*api.Node) string {
	accept := api.AcceptEmptyCommand(s.GetSpec().GetName())
	switch {
	case s == nil, s.Spec.Mode.Global():
		return ""
	case wait || v.Zone(s.GetSpec().GetTask().GetZone()).GetWaitForLostVolumes():
		return ", and waits" + waysBack(v, s, losses, nil, gone...)
	}
	var copies []string
	for _, l := range losses {
		if o := spareCopy(v, s, l, gone); o != nil {
			gets := "gets"
			// Another slot may take a free copy first, or the task may not fit on the copy's node.
			if !belongsTo(o, s.Spec.Name, l.Slot) {
				gets = "may get"
			}
			copies = append(copies, fmt.Sprintf("slot %s %s volume %s on node %s",
				slotName(s.Spec.Name, l.Slot), gets, o.Name, NodeRef(v, v.Node(o.NodeId))))
		}
	}
	if len(copies) == 0 {
		return ", and starts with an empty one: `wardenctl status` then shows the `volume restore` command for its new node. " +
			"Afterwards, or to go on without the data, run " + accept
	}
	text := namelist.Some(copies, copiesShown)
	if len(copies) < len(losses) {
		text += ", and the other volumes start empty"
	}
	return ", and starts with other data: " + text + ". Check the data, and then run " + accept
}

// awaitsFolder reports whether the volume's folder is missing while its record still exists. That
// record keeps the slot on the same node.
func awaitsFolder(v *store.View, l *api.LostVolume) bool {
	return l.Cause == api.LossCause_LOSS_CAUSE_MISSING && v.Volume(l.NodeId, l.Name) != nil
}

// isBack reports whether the slot's next task gets the lost data, or the data that an operator has
// confirmed or restored in its place.
func isBack(v *store.View, s *api.Service, l *api.LostVolume) bool {
	o, zone := v.Volume(l.NodeId, l.Name), s.Spec.Task.Zone
	return o.GetZone() == zone && !o.Removing && v.Node(l.NodeId).GetZone() == zone && !awaitsFolder(v, l)
}

// spareCopy returns the volume that the slot would get in place of the lost one, or nil. That is
// the slot's own newest copy, or else a confirmed copy that belongs to no slot. Copies on the nodes
// in gone do not count.
func spareCopy(v *store.View, s *api.Service, l *api.LostVolume, gone []*api.Node) *api.Volume {
	if l.Empty || awaitsFolder(v, l) {
		return nil
	}
	var own, free *api.Volume
	zone := s.GetSpec().GetTask().GetZone()
	for _, o := range v.VolumesByName(l.Name) {
		switch {
		case o.Removing || o.Zone != zone || v.Node(o.NodeId).GetZone() != zone:
		case slices.ContainsFunc(gone, func(n *api.Node) bool { return n.Id == o.NodeId }):
		case belongsTo(o, s.Spec.Name, l.Slot):
			if own == nil || o.Meta.GetCreatedNs() > own.Meta.GetCreatedNs() {
				own = o
			}
		case o.Confirmed && !owned(v, o) && (free == nil || strings.EqualFold(v.Node(o.NodeId).GetHostname(), l.Hostname)):
			free = o
		}
	}
	return cmp.Or(own, free)
}

// confirmOffers returns a sentence for each loss that a confirmed copy can end, up to copiesShown.
// Each sentence gives the command. The result is empty or begins with ". ", so that the caller can
// append it to a sentence.
func confirmOffers(v *store.View, s *api.Service, losses []*api.LostVolume, gone ...*api.Node) string {
	var offers []string
	for _, l := range losses {
		if o := spareCopy(v, s, l, gone); o.GetConfirmed() && o.NodeId != l.NodeId && l.ReplacedOn == "" {
			if offers = append(offers, confirmOffer(v, s, l, o)); len(offers) == copiesShown {
				break
			}
		}
	}
	if len(offers) == 0 {
		return ""
	}
	return ". " + strings.Join(offers, ". ")
}

func confirmOffer(v *store.View, s *api.Service, l *api.LostVolume, o *api.Volume) string {
	n, slot := v.Node(o.NodeId), slotName(s.Spec.Name, l.Slot)
	return fmt.Sprintf("If the copy on node %s has the current data of %s, run %s",
		NodeRef(v, n), slot, confirmCommand(v, n, "--for "+slot+" "+o.Name))
}

// LossLines returns one line for each service. gone lists the nodes that are about to leave. If
// wait is true, the zones of the services are about to wait for lost volumes.
func LossLines(v *store.View, byService map[string][]*api.LostVolume, wait bool, gone ...*api.Node) (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(byService)) {
		losses := slices.SortedFunc(slices.Values(byService[name]), func(a, b *api.LostVolume) int {
			return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Slot, b.Slot))
		})
		var volumes []string
		for _, l := range losses {
			volumes = append(volumes, l.Name)
		}
		lines = append(lines, fmt.Sprintf("service %s loses volume %s%s",
			name, report.Some(slices.Compact(volumes)), afterLoss(v, v.ServiceByName(name), losses, wait, gone)))
	}
	const shown = 1000 // fits into one message
	return report.First(lines, shown, "%d more services lose volumes")
}
