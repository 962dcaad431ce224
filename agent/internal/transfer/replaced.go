package transfer

import (
	"context"
	"time"

	"warden"
	"warden/api"
	"warden/executor/mounts"
	"warden/internal/namelist"
	"warden/internal/running/volumetar"
	"warden/internal/shellword"
)

// replaced lists or deletes the volume's copies of replaced data, or brings one back.
func (t *Transfer) replaced(ctx context.Context, stored mounts.Stored) (err error) {
	r := t.Start.Replaced
	if err := r.Check(); err != nil {
		return err
	}
	if r.Lists() {
		listed := &api.VolumeReceipt{Step: api.VolumeReceipt_LISTED, Blank: stored.Data == ""}
		if listed.Replaced, err = t.listKept(time.Time{}); err != nil {
			return err
		}
		if len(t.Start.Nonce) == 0 { // The caller is no signer, and checks no signature.
			return t.Stream.Send(&api.TransferOutput{Receipt: listed})
		}
		return t.report(listed)
	}
	origin := ""
	if t.Permit != nil {
		// The line works only once, because the copies that it names are gone afterwards.
		origin = t.Permit.origin()
	}
	if err := t.report(&api.VolumeReceipt{Step: api.VolumeReceipt_READY}); err != nil {
		return err
	}
	var times []time.Time
	for _, ns := range r.Copies {
		times = append(times, time.Unix(0, ns))
	}
	var kept time.Time
	if r.Discard {
		err = t.Node.Discard(t.Volume, times)
	} else {
		kept, err = t.Node.Revert(ctx, t.Volume, times[0], origin)
	}
	if err != nil {
		return err
	}
	t.Release()
	return t.reportDone(&api.VolumeReceipt{Step: api.VolumeReceipt_STORED}, kept)
}

// reportDone sends the last receipt, with the volume's copies. kept is the time of the copy that
// this transfer has made, or zero.
func (t *Transfer) reportDone(r *api.VolumeReceipt, kept time.Time) error {
	r.Replaced, _ = t.listKept(kept) // The work is done, even if the list is incomplete.
	return t.report(r)
}

func (t *Transfer) listKept(kept time.Time) (*api.ReplacedData, error) {
	list := &api.ReplacedData{RoomBytes: t.Node.Room()}
	if !kept.IsZero() {
		list.ReplacedNs = kept.UnixNano()
	}
	copies, err := t.Node.Kept(t.Volume)
	for _, k := range copies {
		list.Copies = append(list.Copies,
			&api.ReplacedCopy{ReplacedNs: k.Time.UnixNano(), ByRevert: k.ByRevert, Default: k.Default, Foreign: k.Foreign})
	}
	return list, err
}

// reclaim deletes replaced data until the disk has room for the next bytes of an archive, unless
// the archive cannot fit anyway. received is how much of the archive has arrived. With
// SpareReplaced, it refuses the archive rather than delete a copy. A guarded node never deletes a
// copy here, because it cannot know yet whether these bytes are signed.
func (t *Transfer) reclaim(bytes, received int64) error {
	const shown = 5
	if t.Node.CopiesCannotHelp(max(bytes, t.Start.ArchiveBytes-received)) {
		return volumetar.NoRoom("the archive is too large for the node's disk")
	}
	if t.Permit == nil && !t.Start.SpareReplaced {
		return t.Node.MakeRoom(func() bool { return t.Node.Room() < bytes }, t.Log)
	}
	names := t.Node.KeptVolumes(t.Volume)
	if len(names) == 0 {
		return nil
	}
	node := t.Volume.Node
	if t.Permit != nil {
		node = t.Permit.host
	}
	return warden.Hint(warden.Errorf(warden.CodeTooLarge, "",
		"the archive is too large for the node's disk, which also keeps replaced data of volume %s", namelist.Some(names, shown)),
		"the old data is unchanged; make room on the node, or see `wardenctl volume revert --list --node "+shellword.Quote(node)+" "+
			names[0]+"`. With --discard in place of --list, that command deletes the replaced data for good")
}
