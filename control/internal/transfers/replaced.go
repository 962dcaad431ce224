package transfers

import (
	"context"
	"fmt"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/guarded"
	"warden/control/internal/volumes"
	"warden/internal/shellword"
	"warden/store"
)

// This file handles the calls about the data that restores have replaced. Only the node knows which
// copies it still keeps, so the state has no record of them.

// replaced lists or deletes a volume's copies, or brings one back.
func (j *job) replaced(from RestoreStream) error {
	v, r := j.Seen(), j.request.Replaced
	if err := r.Check(); err != nil {
		return err
	}
	node, volume, err := j.destination(v)
	if err != nil {
		return err
	}
	if r.Lists() {
		return j.list(v, node, volume)
	}
	copies := field("replaced_at", r.Times()...)
	ask := func() (*api.TransferOutput, error) {
		j.decisive.Store(true)
		call, err := j.open(node, &api.TransferStart{Volume: volume.Name, Replaced: r})
		if err != nil {
			return nil, err
		}
		defer call.Close()
		return await(node, call, api.VolumeReceipt_STORED, nil)
	}
	if !r.Discard {
		if err := j.checkNotMoved(v, node, volume); err != nil {
			return err
		}
		j.action, j.request.ArchivedNs = "revert volume", r.Copies[0]
		return j.replace(v, node, volume, func() (*api.TransferOutput, error) {
			if err := j.awaitConsent(from); err != nil {
				return nil, err
			}
			return ask()
		}, copies)
	}
	j.action = "discard replaced data"
	if err := j.signed(v, node.Zone, volume.Name, node.GetDescription().GetHostname()); err != nil {
		return err
	}
	if err := j.note(node, []string{volume.Name}, copies); err != nil {
		return err
	}
	done, err := ask()
	if err != nil {
		return err
	}
	return j.send(done)
}

// awaitConsent tells the operator that the tasks have stopped, and waits for the answer End. Tasks
// can take minutes to stop, and an operator who leaves meanwhile must know that nothing was
// swapped.
func (j *job) awaitConsent(from RestoreStream) error {
	if err := j.send(&api.TransferOutput{Receipt: &api.VolumeReceipt{Step: api.VolumeReceipt_READY}}); err != nil {
		return err
	}
	answer := make(chan bool, 1)
	go j.receive(from, func(in *api.TransferInput) bool { answer <- in.End; return false })
	select {
	case <-j.ctx.Done():
	case end := <-answer:
		if !end {
			return warden.Errorf(warden.CodeInvalid, "", "a revert takes no archive")
		}
	}
	return context.Cause(j.ctx)
}

// checkNotMoved refuses a revert that would create a volume which no task gets, because the tasks
// have moved to another node. With --for, the operator can give that volume to a slot.
func (j *job) checkNotMoved(v *store.View, node *api.Node, volume *api.Volume) error {
	_, elsewhere, err := volumes.OwnerOfRestored(v, node, volume, "")
	if err != nil || len(elsewhere) == 0 || volume.Meta != nil || j.request.Owner != "" {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, "", "volume %s has left node %s, so no task would get the data", volume.Name, node.Hostname),
		"first run `wardenctl volume move --to "+shellword.Quote(volumes.NodeRef(v, node))+" "+volume.Name+
			"`; if the volume's new node is lost, add --for SERVICE instead")
}

// list says which volume the request names, and which copies its node keeps.
func (j *job) list(v *store.View, node *api.Node, volume *api.Volume) error {
	call, err := j.open(node, &api.TransferStart{Volume: volume.Name, Replaced: j.request.Replaced})
	if err != nil {
		return err
	}
	call.Close()
	out := receipt(call.Ready)
	// The restore itself reports a wrong --for.
	if owner, _, _ := volumes.OwnerOfRestored(v, node, volume, j.request.Owner); owner != nil {
		volume = api.Shallow(volume)
		volume.ServiceName, volume.Slot = owner.ServiceName, owner.Slot
	}
	out.Place, out.Node = j.placeOf(v, node, volume), volumes.NodeRef(v, node)
	return j.send(out)
}

func (j *job) placeOf(v *store.View, node *api.Node, volume *api.Volume) *api.VolumePlace {
	place := &api.VolumePlace{Volume: volume.Name, Zone: volume.Zone, ClusterId: j.ClusterID}
	if v.ServiceByName(volume.ServiceName).GetSpec().GetMode().Global() {
		place.Slot = volume.ServiceName + "." + node.Hostname
	} else if volume.ServiceName != "" {
		place.Slot = fmt.Sprintf("%s.%d", volume.ServiceName, volume.Slot)
	}
	return place
}

// warnOfReplaced says that a move leaves the volume's replaced data on the old node.
func (j *job) warnOfReplaced(from *api.Node, volume string, copies []*api.ReplacedCopy) {
	if len(copies) == 0 {
		return
	}
	until := time.Unix(0, copies[len(copies)-1].GetReplacedNs()).Add(api.ReplacedKept)
	use := "To use that data, first move the volume back. Removing the volume on its new node does not delete that data"
	if guarded.FirstGuarded(j.Seen(), from.Zone) != "" {
		use = "Removing the volume on the old host also deletes that data, so first save what you need from tasks/.volumes/.replaced"
	}
	j.warn(fmt.Sprintf("the replaced data of volume %s does not move, and stays on node %s until %s; "+
		"see `wardenctl volume revert --list --node %s %[1]s`. ",
		volume, from.Hostname, warden.FormatTime(until), shellword.Quote(volumes.NodeRef(j.Seen(), from))) + use)
}
