package transfers

import (
	"context"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/backup/backupkey"
	"warden/control/internal/core"
	"warden/control/internal/lookup"
	"warden/control/internal/report"
	"warden/control/internal/volumes"
	"warden/store"
	"warden/taskspec"
)

// BackUpVolume streams a volume's archive, which the node encrypts.
func BackUpVolume(ctx context.Context, s *core.Call, r *api.VolumeTransferRequest, send func(*api.TransferOutput) error) error {
	if len(r.References) != 1 {
		return errOneVolume
	}
	return warden.Wrap("backing up volume "+warden.Clip(r.References[0]), run(ctx, s, "backup", r, send, (*job).backUp))
}

var errOneVolume = warden.Errorf(warden.CodeInvalid, "", "the request must name one volume")

func (j *job) backUp() error {
	v, r := j.Seen(), j.request
	if n := len(r.Recipients); n == 0 || n > warden.BackupRecipientsMax {
		return warden.Errorf(warden.CodeInvalid, "", "a backup needs between 1 and %d recipients", warden.BackupRecipientsMax)
	}
	start, keys := &api.TransferStart{Live: r.Live}, field("recipients")
	for _, text := range r.Recipients {
		recipient, err := backupkey.ParseRecipient(text)
		if err != nil {
			return err
		}
		start.Recipients, keys.Values = append(start.Recipients, recipient.Key), append(keys.Values, api.BackupKeyID(recipient.Key))
	}
	volume, err := j.find(v, r.References[0])
	if err != nil {
		return err
	}
	node := v.Node(volume.NodeId)
	if err := j.allowVolume(v, node, volume); err != nil {
		return err
	}
	if err := j.signed(v, node.Zone, volume.Name, ""); err != nil {
		return err
	}
	if r.Saved {
		return j.recordBackup(volume)
	}
	if err := checkStop(v, volume, node); err != nil && !r.Live {
		return err
	}
	if err := j.note(node, []string{volume.Name}, keys, field("live", strconv.FormatBool(r.Live))); err != nil {
		return err
	}
	if loss := volumes.OpenLoss(v, volume); loss != "" {
		// A restore does not end the loss; only the operator's decision does.
		j.warn(loss + ". Unless you have restored the volume since, this backup lacks the lost data. `wardenctl status` says what to do")
	}
	start.Volume, start.Place = volume.Name, j.placeOf(v, node, volume)
	if r.Live {
		return j.download(node, start)
	}
	if len(v.TasksByVolume(volume.Id)) > 0 {
		_ = j.send(&api.TransferOutput{Note: "Stopping the tasks of " + report.Some(volumes.VolumeServices(v, volume, false)) +
			" that use the volume. They start again when the backup ends."})
	}
	if err := j.holding([]*api.Volume{volume}, func(*hold) error { return j.download(node, start) }); err != nil {
		return err
	}
	j.awaitTasks(node.Id, volume.Name)
	return nil
}

// recordBackup sets the time of the volume's last backup. It takes a call of its own, because only
// the client knows whether the archive has reached a disk.
func (j *job) recordBackup(volume *api.Volume) error {
	return core.Denied(j.Submit(j.ctx, store.NamedCommand("finish backup", j.Actor, holdStep(api.HoldVolume_BACKED_UP, volume, nil))))
}

func (j *job) download(node *api.Node, start *api.TransferStart) error {
	call, err := j.open(node, start)
	if err != nil {
		return err
	}
	defer call.Close()
	if call.Ready.Receipt.Blank {
		return warden.Errorf(warden.CodeNotFound, "",
			"node %s has no data of the volume: no task has run with it, or its folder is missing",
			node.Hostname)
	}
	sent, err := await(node, call, api.VolumeReceipt_SENT, func(data []byte) error { return j.send(&api.TransferOutput{Data: data}) })
	if err != nil {
		return err
	}
	return j.send(sent)
}

// find returns the one volume that matches the reference and the request's node. It ignores the old
// copies of moved volumes.
func (j *job) find(v *store.View, ref string) (*api.Volume, error) {
	found, err := lookup.VolumesOf(v, ref, j.request.Node)
	found = slices.DeleteFunc(found, func(o *api.Volume) bool { return o.MovedTo != "" })
	// The copies that readers have created for themselves make no name ambiguous.
	if written := slices.DeleteFunc(slices.Clone(found), (*api.Volume).GetUnwritten); len(written) == 1 &&
		!slices.ContainsFunc(found, func(o *api.Volume) bool { return o.Zone != written[0].Zone }) {
		found = written
	}
	switch {
	case err != nil:
		return nil, err
	case len(found) == 0:
		return nil, warden.Errorf(warden.CodeNotFound, "", "volume %s has moved to another node", warden.Clip(ref))
	case len(found) > 1:
		return nil, warden.Hint(warden.Errorf(warden.CodeAmbiguous, "", "%d nodes have a volume of this name: %s",
			len(found), volumes.HostsOf(v, found)), "say which one you mean: --node NODE")
	}
	return found[0], nil
}

// allowVolume is like allow, and also checks the node's volume.
func (j *job) allowVolume(v *store.View, node *api.Node, volume *api.Volume) error {
	if err := j.allow(v, node); err != nil {
		return err
	}
	// A live backup takes no hold, so the store would not see it.
	if err := j.Authorise(v, holdStep(api.HoldVolume_TAKE, volume, nil)); err != nil {
		return err
	}
	if volume.Zone != node.Zone {
		return warden.Errorf(warden.CodeWrongZone, "", "node %s keeps a volume %s from its former zone", node.Hostname, volume.Name)
	}
	return nil
}

// RestoreStream is the manager's end of a call of RestoreVolume.
type RestoreStream = grpc.BidiStreamingServer[api.RestoreVolumeInput, api.TransferOutput]

// RestoreVolume passes an archive to a node, which replaces the volume's data or creates the
// volume.
func RestoreVolume(s *core.Call, from RestoreStream, r *api.VolumeTransferRequest) error {
	if len(r.GetReferences()) != 1 {
		return errOneVolume
	}
	if r.Replaced != nil { // The client says what it has attempted.
		return run(from.Context(), s, "revert", r, from.Send, func(j *job) error { return j.replaced(from) })
	}
	return warden.Wrap("restoring volume "+warden.Clip(r.References[0]),
		run(from.Context(), s, "restore", r, from.Send, func(j *job) error { return j.restore(from) }))
}

func (j *job) restore(from RestoreStream) error {
	v := j.Seen()
	node, volume, err := j.destination(v)
	if err != nil {
		return err
	}
	start := &api.TransferStart{Volume: volume.Name, Labels: volume.Labels, Replace: volume.Meta != nil,
		SpareReplaced: j.request.SpareReplaced, SpareDisk: j.request.SpareDisk, Foreign: j.request.Foreign, ArchiveBytes: j.request.ArchiveBytes}
	return j.replace(v, node, volume, func() (*api.TransferOutput, error) { return j.upload(node, start, from) })
}

// replace stops the volume's tasks, and calls swap, which returns the node's receipt STORED. It
// then records the result, and runs the makers. The details are for the audit log.
func (j *job) replace(v *store.View, node *api.Node, volume *api.Volume, swap func() (*api.TransferOutput, error),
	details ...*api.AuditField) error {
	if err := j.signed(v, node.Zone, volume.Name, node.GetDescription().GetHostname()); err != nil {
		return err
	}
	if volume.Meta == nil {
		if err := j.makeRoom(node, volume.Name); err != nil {
			return err
		}
	}
	owner, warnings, err := volumes.OwnerOfRestored(v, node, volume, j.request.Owner)
	if err == nil {
		err = checkStop(v, volume, node)
	}
	if err == nil {
		err = j.note(node, []string{volume.Name}, details...)
	}
	if err != nil {
		return err
	}
	var stored *api.TransferOutput
	err = j.holding([]*api.Volume{volume}, func(h *hold) (err error) {
		if stored, err = swap(); err != nil {
			return err
		}
		ops := h.steps(api.HoldVolume_FINISH)
		ops[0].GetHoldVolume().Owner = owner
		ops[0].GetHoldVolume().ArchivedNs = j.request.ArchivedNs
		return h.finish(ops)
	})
	if err != nil {
		return err
	}
	err = j.send(stored) // The makers run even if the operator has left.
	for _, text := range warnings {
		j.warn(text)
	}
	j.warnOfSecrets(volume)
	j.awaitTasks(node.Id, volume.Name)
	j.runMakers(volume)
	return err
}

// destination returns the volume that a restore replaces, or a new one without Meta. It fails
// unless the caller may copy data to that volume.
func (j *job) destination(v *store.View) (*api.Node, *api.Volume, error) {
	name := j.request.References[0]
	volume, err := j.find(v, name)
	if warden.CodeOf(err) == warden.CodeNotFound {
		if j.request.Node == "" {
			return nil, nil, warden.Hint(err, "to create the volume, name its node: --node NODE")
		}
		volume, err = j.newVolume(v, name)
	}
	if err != nil {
		return nil, nil, err
	}
	node := v.Node(volume.NodeId)
	return node, volume, j.allowVolume(v, node, volume)
}

func (j *job) newVolume(v *store.View, name string) (*api.Volume, error) {
	node, err := lookup.NodeOf(v, j.request.Node)
	if err != nil {
		return nil, err
	}
	if err := taskspec.CheckVolumeName(name); err != nil {
		return nil, err
	}
	return &api.Volume{Id: store.VolumeID(node.Id, name), Name: name, NodeId: node.Id, Zone: node.Zone}, nil
}

func (j *job) upload(node *api.Node, start *api.TransferStart, from RestoreStream) (*api.TransferOutput, error) {
	call, err := j.open(node, start)
	if err != nil {
		return nil, err
	}
	defer call.Close()
	if err := j.send(receipt(call.Ready)); err != nil {
		return nil, err
	}
	go j.receive(from, call.Send)
	return await(node, call, api.VolumeReceipt_STORED, nil)
}

// receive calls take with each of the operator's messages. It returns after End, when take returns
// false, or when the stream ends. A failure cancels the job.
func (j *job) receive(from RestoreStream, take func(*api.TransferInput) bool) {
	for {
		stalled := time.AfterFunc(api.TransferSilence, func() { j.cancel(errStalled) })
		in, err := from.Recv()
		if stalled.Stop(); err == nil && len(in.Input.GetData())+len(in.Input.GetKey()) > api.TransferChunkMax {
			err = warden.Errorf(warden.CodeTooLarge, "", "a message has more than %d bytes of data", api.TransferChunkMax)
		}
		if err != nil {
			j.cancel(api.Unfinished(err))
			return
		}
		next := &api.TransferInput{Key: in.Input.GetKey(), Data: in.Input.GetData(), End: in.Input.GetEnd()}
		if next.End {
			j.decisive.Store(true)
		}
		if !take(next) || next.End {
			return
		}
	}
}
