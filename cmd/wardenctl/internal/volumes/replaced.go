package volumes

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/signing"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/running/volumelabel"
	"warden/internal/shellword"
)

// This file tells the operator what a restore is about to replace, and how to get that data back.

// askNode makes a request about replaced data, and returns the receipt that check has accepted.
func (t *transfer) askNode(ctx context.Context, request *api.VolumeTransferRequest,
	check func(*api.TransferOutput) (*api.VolumeReceipt, error)) (receipt *api.VolumeReceipt, err error) {
	stream, err := t.d.Control.RestoreVolume(ctx)
	if err != nil {
		return nil, err
	}
	// Recv returns the reason for a failure.
	_ = stream.Send(&api.RestoreVolumeInput{Start: request})
	reverts := !request.Replaced.Lists() && !request.Replaced.Discard
	err = t.follow(stream, func(out *api.TransferOutput) (err error) {
		// READY says that the tasks have stopped.
		if reverts && out.Receipt.GetStep() == api.VolumeReceipt_READY {
			_ = endWatcher{stream, t}.Send(&api.RestoreVolumeInput{Input: &api.TransferInput{End: true}})
		} else if out.Receipt != nil {
			receipt, err = check(out)
		}
		return err
	}, func() bool { return receipt != nil })
	return receipt, err
}

// look asks the node about the request's volume, and changes nothing. It sets t.place and t.node.
func (t *transfer) look(ctx context.Context) (*api.VolumeReceipt, error) {
	request, volume := api.Clone(t.request), t.request.References[0]
	request.Replaced = &api.ReplacedRequest{}
	t.lines[volume] = &api.VolumeLine{Volume: volume, To: request.Node, Replaced: request.Replaced}
	return t.askNode(ctx, request, func(out *api.TransferOutput) (*api.VolumeReceipt, error) {
		t.place, t.node = cmp.Or(out.Place, &api.VolumePlace{}), out.Node
		if t.zone != nil {
			// The volumes of a guarded zone belong to no cluster.
			t.place.Volume, t.place.Zone, t.place.ClusterId, t.node = volume, t.zone.Name(), "", request.Node
			if err := t.checkHosts(ctx, false); err != nil {
				return nil, err
			}
		}
		return t.receipt(out, volume, request.Node, api.VolumeReceipt_LISTED)
	})
}

// askBeforeRestore warns if the archive is from another volume, or if the restore cannot be undone.
// At a terminal, it then asks. It sets the request's Foreign and SpareReplaced.
func (t *transfer) askBeforeRestore(ctx context.Context, file *archive) error {
	keyboard := t.c.Stdin
	if file.usesStdin() {
		var done func()
		keyboard, done = t.c.Keyboard()
		defer done()
	}
	t.request.SpareReplaced = t.request.SpareDisk || ui.TerminalOf(keyboard) != nil && !t.c.Signing.Yes
	ref, label := t.request.References[0], file.label
	t.place = &api.VolumePlace{Volume: ref[strings.LastIndex(ref, "/")+1:]}
	listed, err := t.look(ctx)
	// A proposal needs neither the node nor the right to restore.
	if err != nil && !signing.Proposes(t.c) {
		return warden.Wrap("restoring volume "+warden.Clip(ref), t.d.Explain(ctx, err))
	}
	var doubts []string
	if from, to := differences(label, t.place); from != "" {
		t.request.Foreign = true
		doubts = append(doubts, fmt.Sprintf("the archive was made at %s from %s, but you are restoring it to %s",
			warden.FormatTime(label.Time), from, to))
	} else if label.Volume != "" {
		t.say("The archive was made at %s from volume %s.", warden.FormatTime(label.Time), label.Volume)
	} else if !listed.GetBlank() {
		t.say("The archive does not say which volume it is from.")
	}
	const first = "; if you may need that data, back the volume up first"
	switch {
	case err != nil:
	case listed.Blank:
	case listed.Replaced.GetRoomBytes() >= 0 && t.request.SpareDisk:
		// No warning is needed: the node refuses an archive that does not fit.
	case listed.Replaced.GetRoomBytes() < file.size() && !t.request.SpareReplaced:
		doubts = append(doubts, "the disk of node "+t.node+" has too little room, so the node may delete the replaced data of any volume")
	case listed.Replaced.GetRoomBytes() < file.size():
		doubts = append(doubts, "the disk of node "+t.node+" has too little room to keep all replaced data"+first)
	}
	if len(doubts) == 0 {
		return nil
	}
	t.c.WarnAll(doubts)
	return t.c.ConfirmOn(ctx, keyboard, ui.Clean("Restore volume "+t.place.Volume+" from this archive?"))
}

// differences describes the archive's volume and the restored one by what tells them apart. Both
// results are empty if nothing that is known differs. Pure.
func differences(label volumelabel.Label, place *api.VolumePlace) (from, to string) {
	from, to = "volume "+label.Volume, "volume "+place.Volume
	for _, part := range []struct{ words, from, to string }{
		{" of slot ", label.Slot, place.Slot}, {" in zone ", label.Zone, place.Zone}, {" of cluster ", label.Cluster, place.ClusterId},
	} {
		if part.from != part.to && part.from != "" && part.to != "" {
			from, to = from+part.words+part.from, to+part.words+part.to
		}
	}
	if from == to || label.Volume == "" {
		return "", ""
	}
	return from, to
}

// sayKept says what has become of the data that a restore or a revert has just replaced. took is
// the duration of the restore.
func (t *transfer) sayKept(kept *api.ReplacedData, took time.Duration) {
	at := kept.GetReplacedNs()
	if at == 0 || t.node == "" {
		return
	}
	t.progress.End()
	if kept.RoomBytes < 0 || !slices.ContainsFunc(kept.Copies, func(c *api.ReplacedCopy) bool { return c.ReplacedNs == at }) {
		t.c.Warn("the disk of node %s is short of space, so the node deletes replaced data; %s shows what is left", t.node, t.revertHint("--list"))
		return
	}
	t.say("Node %s keeps the replaced data until %s, while its disk has room.", t.node, warden.FormatNanos(at+int64(api.ReplacedKept)))
	oldest := slices.IndexFunc(kept.Copies, (*api.ReplacedCopy).GetDefault)
	if oldest < 0 {
		t.say("%s shows all kept copies. To undo this revert, run %s.", t.revertHint("--list"), t.revertHint("--to", warden.FormatNanos(at)))
		return
	}
	series := kept.Copies[oldest:]
	if len(series) == 1 {
		t.say("To bring it back, run %s. To delete it for good, add --discard.", t.revertHint())
		return
	}
	last := len(series) - 1
	offer := func(i int) {
		switch since := warden.FormatNanos(series[i].ReplacedNs); i {
		case 0:
			t.say("To undo all restores since %s, run %s.", since, t.revertHint())
		case last:
			t.say("To get back the data from just before this restore, run %s.", t.revertHint("--to", since))
		default:
			t.say("To undo the restores since %s, run %s.", since, t.revertHint("--to", since))
		}
	}
	first := beforeSlip(series, t.request.Foreign, took)
	offer(first)
	for _, i := range []int{last, 0} {
		if i != first {
			offer(i)
		}
	}
}

// retryWithin is how soon a restore must follow another one to count as part of the same mistake.
const retryWithin = 10 * time.Minute

// beforeSlip returns the index of the copy that an operator most likely wants if the latest restore
// was a mistake. series has the copies since the last revert. foreign says whether the latest
// archive was from another volume; if so, only the restores of such archives belong to the mistake.
// Pure.
func beforeSlip(series []*api.ReplacedCopy, foreign bool, took time.Duration) int {
	for i := len(series) - 1; i > 0; i-- {
		inUse := time.Duration(series[i].ReplacedNs-series[i-1].ReplacedNs) - took
		if inUse > retryWithin || foreign && !series[i].Foreign {
			return i
		}
	}
	return 0
}

// revertHint returns `volume revert` with the flags, for the volume that look has found.
func (t *transfer) revertHint(flags ...string) string {
	flags = append(flags, t.scope...)
	return "`wardenctl volume revert " + strings.Join(append(flags, "--node", shellword.Quote(t.node), shellword.Quote(t.place.Volume)), " ") + "`"
}
