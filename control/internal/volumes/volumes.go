// Package volumes handles the calls about volumes, and describes the volumes that a service has
// lost or would lose with a node.
package volumes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/fenced"
	"warden/control/internal/guarded"
	"warden/control/internal/lookup"
	"warden/control/internal/report"
	"warden/internal/namelist"
	"warden/internal/placing/volumehint"
	"warden/internal/placing/volumerule"
	"warden/internal/shellword"
	"warden/policy"
	"warden/store"
	"warden/taskspec"
)

// CreateVolume records a volume. As in Docker, it is not an error if the volume exists.
func CreateVolume(ctx context.Context, s *core.Call, r *api.CreateVolumeRequest) (*api.ChangeReply, error) {
	op := "creating volume " + warden.Clip(r.Name)
	if r.Claimed {
		op = "confirming volume " + warden.Clip(r.Name)
	}
	if err := taskspec.CheckVolumeName(r.Name); err != nil {
		return nil, warden.Wrap(op, err)
	}
	if err := lookup.CheckLabels(op, r.Labels); err != nil {
		return nil, err
	}
	if r.Owner != "" && !r.Claimed {
		return nil, warden.Errorf(warden.CodeInvalid, op, "only a confirmation can name the slot of a volume")
	}
	return s.Alter(ctx, func(v *store.View) (core.Change, error) {
		c := core.Change{Kind: api.Kind_KIND_VOLUME, ID: r.Name, Action: op, Audited: s.Rule.Action, Name: r.Name, Create: true}
		// The default is a manager, which runs no tasks of limited operators.
		if r.Node == "" && s.Limited() {
			return c, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the node is missing"), "name the node that is to have it: --node NODE")
		}
		node, err := lookup.NodeOf(v, cmp.Or(r.Node, s.Actor.Via))
		if err == nil {
			err = s.Require(policy.Deploy, node.Zone)
		}
		if err != nil {
			return c, warden.Wrap(op, err)
		}
		c.ID = store.VolumeID(node.Id, r.Name)
		was := v.Volume(node.Id, r.Name)
		switch {
		case r.Claimed && was.GetMovedTo() != "":
			next, err := revived(v, node, was, r.Owner)
			if err == nil {
				c.Audited, c.Create, c.Warnings = "update volume", false, otherCopies(v, next)
				c.Ops = []*api.Operation{store.Put(next, was.Meta.Version)}
			}
			return c, warden.Wrap(op, err)
		case was.GetRemoving():
			return c, warden.Hint(warden.Errorf(warden.CodeInUse, op, "node %s still has the last one, which is being removed", node.Hostname),
				finishRemoval(was, node))
		case was != nil:
			c.Already = was.Meta
		case v.Whole().Volume(node.Id, r.Name) != nil:
			return c, warden.Hint(warden.Errorf(warden.CodeExists, op, "node %s keeps a volume of this name from its former zone", node.Hostname),
				"choose another name, or ask an admin to remove that volume")
		case r.Claimed && !node.ClaimsVolume(r.Name):
			return c, warden.Hint(warden.Errorf(warden.CodeNotFound, op, "node %s does not claim to have it", node.Hostname),
				"`wardenctl volume ls` shows the claims")
		case node.Availability == api.Availability_AVAILABILITY_ACTIVE:
		case r.Node == "":
			return c, warden.Hint(warden.Errorf(warden.CodeNoFit, op,
				"this node, %s, takes no tasks: its availability is %s", node.Hostname, node.Availability.Word()),
				"name the node that is to have it: --node NODE")
		default:
			c.Warnings = []string{fmt.Sprintf("node %s takes no tasks at present: its availability is %s",
				node.Hostname, node.Availability.Word())}
		}
		next := &api.Volume{Id: c.ID, Name: r.Name, NodeId: node.Id, Labels: r.Labels,
			NodeImplied: r.NodeImplied}
		if r.Owner != "" {
			if next, err = ownedBy(v, node, cmp.Or(was, next), r.Owner); err != nil {
				return c, warden.Wrap(op, err)
			}
			if was == nil || was.Confirmed || !owned(v, was) {
				c.Already = nil
			}
			if was != nil {
				c.Audited, c.Create = "update volume", false
			}
			c.Warnings = append(c.Warnings, otherCopies(v, next)...)
		} else if was == nil && node.ClaimsVolume(r.Name) {
			if err := needsOwner(v, node, r.Name); err != nil && r.Claimed {
				return c, warden.Wrap(op, err)
			} else if err != nil { // `volume create` succeeds all the same
				c.Warnings = append(c.Warnings,
					"node "+node.Hostname+" claims to have data for this volume, and any of several slots may get that data")
			} else if !r.Claimed {
				c.Warnings = append(c.Warnings,
					"node "+node.Hostname+" claims to have data for this volume, so its next task starts with that data")
			}
		} else if was != nil && r.Claimed {
			c.Warnings = append(c.Warnings, unendedLosses(v, was)...)
		}
		c.Ops = []*api.Operation{store.Put(next, next.GetMeta().GetVersion())}
		return c, nil
	})
}

// RemoveVolume marks the volume so that no new task gets it, asks its node to delete the data, and
// then deletes the record. If it is interrupted, repeating the call resumes the removal. No other
// code makes a node delete a volume.
func RemoveVolume(ctx context.Context, s *core.Call, r *api.RemoveVolumeRequest) (*api.ChangeReply, error) {
	op := "removing volume " + warden.Clip(r.Reference)
	var node *api.Node
	name, away := "", false
	reply, err := s.Commit(ctx, func(v *store.View) (core.Change, error) {
		c := s.ChangeOf(r.Reference)
		found, err := lookup.VolumesOf(v, r.Reference, r.Node)
		if err != nil {
			return c, err
		}
		if len(found) > 1 {
			return c, warden.Hint(warden.Errorf(warden.CodeAmbiguous, op, "%d nodes have one of this name: %s", len(found), HostsOf(v, found)),
				"say whose to remove: --node NODE")
		}
		volume := found[0]
		node = v.Node(volume.NodeId)
		c.ID, c.Name, name = volume.Id, volume.Name, volume.Name
		if err := s.Owns(v, volume); err != nil {
			return c, warden.Wrap(op, err)
		}
		if away, err = mayRemoveVolume(s, v, op, volume, node, r.Force); err != nil {
			return c, err
		}
		if volume.Removing {
			c.Already = volume.Meta
		}
		next := api.Clone(volume)
		next.Removing = true
		c.Ops = []*api.Operation{store.Put(next, volume.Meta.Version)}
		return c, nil
	})
	if warden.CodeOf(err) == warden.CodeNotFound {
		if index, perr := s.FindEffect(ctx, api.Kind_KIND_VOLUME, r.Reference); perr != nil || index != 0 {
			return &api.ChangeReply{Id: r.Reference, Index: index}, perr
		}
	}
	if err != nil {
		return nil, err
	}
	if !away {
		err = s.Cluster.DeleteVolume(ctx, node.Id, name)
		away = r.Force && (warden.CodeOf(err) == warden.CodeUnavailable || warden.CodeOf(err) == warden.CodeUnsupported) && ctx.Err() == nil
	}
	if err != nil && s.Seen().Whole().Volume(node.Id, name) == nil { // another call was faster
		return reply, nil
	}
	if err != nil && !away {
		return nil, keepVolume(ctx, s, op, node, name, err)
	}
	if guarded.FirstGuarded(s.Seen(), node.Zone) != "" {
		reply.Warnings = append(reply.Warnings,
			fmt.Sprintf("node %s is guarded: only `wardenctl volume rm %s` on that node deletes the data", node.Hostname, name))
	} else if node.NeedsUpgrade() {
		reply.Warnings = append(reply.Warnings,
			fmt.Sprintf("node %s waits for an upgrade, so the data of volume %s stays there", node.Hostname, name))
	} else if away {
		reply.Warnings = append(reply.Warnings,
			fmt.Sprintf("node %s did not answer: if it still exists, the data of volume %s stays there", node.Hostname, name))
	}
	return reply, forgetVolume(ctx, s, op, node.Id, name)
}

// mayRemoveVolume refuses a removal that needs force. away reports that the node cannot delete
// anything now.
func mayRemoveVolume(s *core.Call, v *store.View, op string, volume *api.Volume, node *api.Node, force bool) (away bool, err error) {
	away = s.Cluster.NodeStates([]string{node.Id})[0].Liveness != api.Liveness_LIVENESS_READY
	if err := core.CheckUpgraded(node); err != nil && !force {
		return false, warden.Wrap(op, err)
	}
	away = away || node.NeedsUpgrade()
	silent := warden.Errorf(warden.CodeInUse, op, "node %s, which has the data, does not answer", node.Hostname)
	if away && !force && volumerule.Autolocks(v.Whole().Cluster(), node) {
		return false, warden.Hint(silent, volumehint.Unlock)
	}
	if waits := fenced.Waits(v, v.TasksByVolume(volume.Id), s.Cluster.NodeStates); len(waits) > 0 {
		return false, warden.Hint(warden.Errorf(warden.CodeInUse, op, "a task of an exclusive service may still use it"), waits[0])
	}
	// The store gives absent tasks up, and the check of the node below makes that need force.
	if tasks := v.TasksByVolume(volume.Id); slices.ContainsFunc(tasks, func(t *api.Task) bool { return !t.Absent() }) {
		if !slices.ContainsFunc(tasks, func(t *api.Task) bool { return t.DesiredState == api.TaskState_TASK_RUNNING }) {
			return false, warden.Hint(warden.Errorf(warden.CodeInUse, op, "%s is stopping on node %s", tasks[0].Name(), node.Hostname),
				"try again when it has ended")
		}
		return false, warden.Hint(warden.Errorf(warden.CodeInUse, op, "service %s uses it on node %s",
			strings.Join(VolumeServices(v, volume, false), ", "), node.Hostname),
			"first stop the service with `wardenctl service scale "+tasks[0].ServiceName+"=0`, or remove it")
	}
	if users := VolumeServices(v, volume, false); len(users) > 0 && !force {
		return false, warden.Hint(warden.Errorf(warden.CodeInUse, op, "a task of service %s waits for it", strings.Join(users, ", ")),
			"`wardenctl service ps "+users[0]+"` says how the task can keep its data; --force deletes the data, and the task starts empty")
	}
	if err := guarded.NotInGuarded(v, "no manager can delete its volumes", node.Zone); err != nil {
		if force {
			return true, nil
		}
		return false, warden.Hint(warden.Wrap(op, err),
			fmt.Sprintf("to delete the data, run `wardenctl volume rm %s` on node %s, and then this command with --force, which removes only the record",
				volume.Name, node.Hostname))
	}
	if away && !force {
		return false, warden.Hint(silent, "start the node first; if it is lost, --force forgets the volume")
	}
	return away, nil
}

// keepVolume handles a removal that the node refused or did not finish. If the volume is still in
// use on the node, keepVolume clears the removal mark.
func keepVolume(ctx context.Context, s *core.Call, op string, node *api.Node, name string, why error) error {
	again := s.Seen().Whole().Volume(node.Id, name)
	if warden.CodeOf(why) != warden.CodeInUse || !again.GetRemoving() {
		return warden.Hint(warden.Errorf(warden.CodeOf(why), op, "node %s has not deleted the data: %w", node.Hostname, why),
			finishRemoval(again, node))
	}
	next := api.Clone(again)
	next.Removing = false
	_, err := s.Store.Propose(ctx, store.NamedCommand("keep volume", s.Actor, store.Put(next, again.Meta.Version)))
	return errors.Join(warden.Errorf(warden.CodeInUse, op, "something on node %s uses it: %w", node.Hostname, why), err)
}

// finishRemoval says how to go on with the removal of a volume.
func finishRemoval(v *api.Volume, node *api.Node) string {
	return fmt.Sprintf("to delete the rest of its data, go on with `wardenctl volume rm --node %s %s`", shellword.Quote(node.Hostname), v.GetName())
}

// forgetVolume removes the record of a volume that is marked.
func forgetVolume(ctx context.Context, s *core.Call, op, nodeID, name string) error {
	volume := s.Seen().Whole().Volume(nodeID, name)
	if volume == nil { // another call was faster
		return nil
	}
	_, err := s.Store.Propose(ctx, store.NamedCommand("remove volume", s.Actor, store.Delete(volume)))
	if warden.CodeOf(err) == warden.CodeNotFound {
		return nil
	}
	return warden.Wrap(op, err)
}

// HostsOf names the nodes of the first report.VolumesShown volumes.
func HostsOf(v *store.View, volumes []*api.Volume) string {
	var hosts []string
	for _, o := range volumes {
		hosts = append(hosts, v.Node(o.NodeId).GetHostname())
	}
	return namelist.Some(hosts, report.VolumesShown)
}

// VolumeServices returns the names of the services whose tasks use the volume, and of the service
// whose task is waiting to return to it. With idle, it includes the latter even while that service
// is scaled down.
func VolumeServices(v *store.View, volume *api.Volume, idle bool) []string {
	var names []string
	for _, t := range v.TasksByVolume(volume.Id) {
		names = append(names, t.ServiceName)
	}
	if owner := v.ServiceByName(volume.ServiceName); store.KeepsVolume(owner, volume, v.ApplyVersion()) {
		node := v.Node(volume.NodeId)
		next := &api.Task{ServiceId: owner.Id, ServiceName: volume.ServiceName, Slot: volume.Slot, Spec: owner.Spec.Task}
		if idle && next.On(node).HasVolume(volume.Name) {
			names = append(names, volume.ServiceName)
		}
		for t := range v.BySlot(owner.Id, volume.Slot) {
			if t.Slot != volume.Slot {
				break
			}
			if t.NodeId == "" && t.DesiredState == api.TaskState_TASK_RUNNING && t.On(node).HasVolume(volume.Name) {
				names = append(names, t.ServiceName)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
