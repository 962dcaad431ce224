package volumes

import (
	"context"
	"fmt"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/internal/namelist"
)

// This file finds out which data a volume has after Ctrl-C, or after the connection has broken.

const (
	// outcomeFor is how long an interrupted command waits to learn its outcome.
	outcomeFor    = 15 * time.Second
	outcomePeriod = 100 * time.Millisecond
	tasksRestart  = "stopped tasks start again by themselves"
)

var errInterrupted = warden.Errorf(warden.CodeUnavailable, "", "interrupted")

// interruptibly calls work. If an interrupt ends the command's context, or if the outcome is in
// doubt, the error says which data the volume has.
func (t *transfer) interruptibly(command context.Context, work func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(command))
	t.cancel = cancel
	defer context.AfterFunc(command, func() { t.interrupt(ctx) })()
	err := work(ctx)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	cancel(nil)
	t.sending.Wait()
	switch cli.Code(err) {
	case warden.CodeCorrupt, warden.CodeTooLarge: // The node has refused the archive.
		t.decisive.Store(false)
	}
	if err == nil || command.Err() == nil && !(t.decisive.Load() && cli.Lost(err)) {
		return err
	}
	asking, stop := context.WithTimeout(context.WithoutCancel(command), outcomeFor)
	defer stop()
	err = t.d.Explain(asking, err)
	text, hint := t.outcome(asking)
	return cli.Ongoing(warden.Hint(warden.Errorf(warden.CodeOf(err), "", "%w; %s", err, text), hint))
}

// interrupt ends the work that runs under ctx. If the node may already be swapping the data, it
// first waits for the node's receipt.
func (t *transfer) interrupt(ctx context.Context) {
	if t.decisive.Load() {
		t.progress.End()
		t.say("It is too late to cancel. Waiting up to %s for the node's result.", outcomeFor)
	}
	for stop := time.Now().Add(outcomeFor); t.decisive.Load() && time.Now().Before(stop); {
		if !warden.Sleep(ctx, outcomePeriod) {
			return
		}
	}
	t.cancel(errInterrupted)
}

// endWatcher is the stream of a restore or a revert. No data is swapped before the message End.
type endWatcher struct {
	api.Control_RestoreVolumeClient
	t *transfer
}

// Send sets t.decisive before it sends the end.
func (w endWatcher) Send(in *api.RestoreVolumeInput) error {
	if in.Input.GetEnd() && w.Context().Err() == nil {
		w.t.decisive.Store(true)
	}
	if err := w.Context().Err(); err != nil {
		return err
	}
	return w.Control_RestoreVolumeClient.Send(in)
}

// swapOutcome is the outcome of a restore or a revert that has got no receipt.
func (t *transfer) swapOutcome(context.Context) (text, hint string) {
	volume := "volume " + warden.Clip(t.request.References[0])
	if !t.decisive.Load() {
		if hint = tasksRestart; t.zone != nil && t.request.Replaced != nil {
			hint += "; if you have signed the revert, a manager can still carry it out until the signature expires"
		}
		return volume + " still has its old data", hint
	}
	hint = "look at the data before you repeat the command"
	if t.node != "" {
		hint = "run " + t.revertHint("--list") + "; if the newest copy has the time of this command, the data was replaced"
	}
	return "the node has not confirmed the result, so " + volume + " has either all of its old data or all of the new data", hint
}

// moveOutcome waits until the managers have ended the move, and says where the volumes are.
func (t *transfer) moveOutcome(ctx context.Context) (text, hint string) {
	const shown = 10
	hint = "no data is lost, and " + tasksRestart + "; repeat the command to finish the move"
	if t.zone != nil {
		hint += ", and delete nothing on host " + t.request.Node + " without a signed receipt"
	}
	names, filter := t.request.References, &api.Filter{Key: "name", Values: t.request.References}
	if len(names) == 0 {
		filter = &api.Filter{Key: "node", Values: []string{t.request.Node, t.request.To}}
	}
	for warden.Sleep(ctx, outcomePeriod) {
		lines, err := t.d.AllLines(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_VOLUME, Filters: []*api.Filter{filter}})
		var places []string
		held := false
		for _, line := range lines {
			if v := line.GetObject().GetVolume(); !v.GetRemoving() && (len(names) == 0 || slices.Contains(names, v.GetName())) {
				places = append(places, fmt.Sprintf("volume %s is on node %s", v.GetName(), line.Hostname))
				held = held || v.GetHold() != nil
			}
		}
		if err != nil || len(places) == 0 {
			break
		} else if !held {
			return namelist.Some(places, shown), hint
		}
	}
	return "each volume has all its data on the old or the new node, and `wardenctl volume ls` names that node", hint
}
