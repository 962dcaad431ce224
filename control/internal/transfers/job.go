// Package transfers handles the calls that copy the data of volumes: backup, restore, revert and
// move.
//
// The manager that gets the call does the work. It puts a hold on the volumes (api.VolumeHold),
// waits until their tasks have ended, and passes an encrypted archive between a node and the
// operator, or between two nodes. It keeps no data.
//
// Invariants:
//   - Tasks never stay stopped for a call that has ended. The call releases its hold, or else the
//     leader does; see ExpireHolds.
//   - A move deletes the old copy only after the new one is on disk and the move is committed.
package transfers

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/guarded"
	"warden/control/internal/lookup"
	"warden/guard"
	"warden/internal/placing/volumehint"
	"warden/internal/placing/volumerule"
	"warden/policy"
	"warden/store"
)

const (
	pollPeriod = 50 * time.Millisecond
	// reachFor is how long a call waits for a node that is between two sessions.
	reachFor = 10 * time.Second
)

// job is one call.
type job struct {
	*core.Call
	request *api.VolumeTransferRequest
	purpose string // see api.VolumeHold
	action  string // for the audit log

	ctx    context.Context
	cancel context.CancelCauseFunc
	out    chan *api.TransferOutput // to the operator
	copied atomic.Uint64
	zone   atomic.Pointer[string] // set by allow
	// decisive is true from the moment at which a node may swap a volume's data until the result is
	// committed.
	decisive atomic.Bool
}

// run calls work, and sends its messages to the operator.
func run(ctx context.Context, s *core.Call, purpose string, r *api.VolumeTransferRequest, send func(*api.TransferOutput) error,
	work func(*job) error) error {
	if s.OpenTransfer == nil {
		return core.ErrNoRelay
	}
	done, room := s.Limits.Transfers.Try(s.Who(), 1)
	if !room {
		return warden.Hint(warden.Errorf(warden.CodeLimited, "", "too many volumes are being copied through this manager; "+
			"the limit is %d for one caller, and %d for all", s.Limits.Transfers.Each, s.Limits.Transfers.Total), "try again later")
	}
	defer done()
	j := &job{Call: s, request: r, purpose: purpose, action: s.Rule.Action, out: make(chan *api.TransferOutput)}
	j.ctx, j.cancel = context.WithCancelCause(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, func() { j.leave(context.Cause(ctx)) })()
	var watching sync.WaitGroup
	defer watching.Wait()
	defer j.cancel(nil)
	watching.Go(j.watchZone)
	// An operator who stops reading must not keep tasks stopped. send has no time limit, so it runs
	// in a separate goroutine.
	sent := make(chan struct{})
	go func() { // ends with out, or with the call
		defer close(sent)
		j.forward(send)
	}()
	// An old replica may not know that the zone has forbidden exec.
	err := s.CatchUp(j.ctx)
	if err == nil {
		// After the first message, a client does not repeat the call by itself.
		err = j.send(&api.TransferOutput{})
	}
	if err == nil && !r.Saved {
		err = j.awaitOtherHolds()
	}
	if err == nil {
		j.awaitNewNodes()
		err = work(j)
	}
	close(j.out)
	select {
	case <-sent:
	case <-j.ctx.Done():
	case <-time.After(api.TransferSilence):
		j.cancel(errStalled)
	}
	if err != nil && j.ctx.Err() != nil {
		return context.Cause(j.ctx)
	}
	return err
}

// awaitNewNodes waits up to reachFor for the description of each node that the request names. A
// join ends just before the description is stored, and a node without one seems unable to run
// anything.
func (j *job) awaitNewNodes() {
	for _, ref := range []string{j.request.Node, j.request.To} {
		j.poll(reachFor, func(v *store.View) bool {
			node, _ := lookup.NodeOf(v, ref) // The handler reports errors.
			return node == nil || node.Description != nil
		})
	}
}

// leave ends the job because its operator has left. It first waits a while for a decisive step, so
// that a swap of data is recorded and the makers run.
func (j *job) leave(why error) {
	for stop := time.Now().Add(api.TransferSilence); j.decisive.Load() && time.Now().Before(stop); {
		if !warden.Sleep(j.ctx, pollPeriod) {
			return
		}
	}
	j.cancel(why)
}

var errStalled = warden.Errorf(warden.CodeTimeout, "", "the client has neither sent nor read data for %s", api.TransferSilence)

// forward sends the messages from j.out, and reports the progress once a second.
func (j *job) forward(send func(*api.TransferOutput) error) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		var out *api.TransferOutput
		select {
		case out = <-j.out:
		case <-tick.C:
			out = &api.TransferOutput{Copied: j.copied.Swap(0)}
		}
		if out == nil {
			return
		}
		if err := send(out); err != nil {
			j.leave(err)
			return
		}
	}
}

// send hands a message to forward, and ends the job if the operator has stopped reading. When send
// succeeds, all earlier messages have been sent, as api.ReuseTransferData requires.
func (j *job) send(out *api.TransferOutput) error {
	select {
	case j.out <- out:
		return nil
	case <-time.After(api.TransferSilence):
		j.cancel(errStalled)
	case <-j.ctx.Done():
	}
	return context.Cause(j.ctx)
}

func (j *job) warn(text string) { _ = j.send(&api.TransferOutput{Warning: text}) }

// poll calls done until it returns true, for at most limit, and reports whether it did.
func (j *job) poll(limit time.Duration, done func(v *store.View) bool) bool {
	for stop := time.Now().Add(limit); !done(j.Seen()); {
		if time.Now().After(stop) || !warden.Sleep(j.ctx, pollPeriod) {
			return false
		}
	}
	return true
}

// checkZone refuses a zone that forbids exec. In a guarded zone, the signers decide instead.
func checkZone(v *store.View, zone string) error {
	if err := v.Zone(zone).GetTaskPolicy().CheckExec(zone); err != nil && guarded.FirstGuarded(v, zone) == "" {
		return core.AsDenial(warden.Hint(warden.Errorf(warden.CodeWrongZone, "",
			"zone %q forbids exec, and with it all access to volumes", zone),
			"let a job of the zone copy the data, or let operators reach the data and the secrets of the zone's tasks: "+
				"`wardenctl zone update --exec allow "+zone+"`"))
	}
	return nil
}

// watchZone ends the job when its zone forbids exec.
func (j *job) watchZone() {
	for warden.Sleep(j.ctx, time.Second) {
		if zone := j.zone.Load(); zone != nil {
			if err := checkZone(j.Seen(), *zone); err != nil {
				j.cancel(err)
			}
		}
	}
}

// allow returns why the caller cannot copy volumes from or to the node.
func (j *job) allow(v *store.View, node *api.Node) error {
	if err := j.Require(policy.Deploy, node.Zone); err != nil {
		return err
	}
	if err := checkZone(v, node.Zone); err != nil {
		return err
	}
	j.zone.Store(&node.Zone)
	if v.Held() {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, "",
			"the cluster is held after a restore, so no task can be stopped or started"),
			"an admin can end the hold with `wardenctl swarm resume`")
	}
	if err := core.CheckUpgraded(node); err != nil {
		return err
	}
	var states []*api.NodeState
	var err error
	j.poll(reachFor, func(*store.View) bool { // A new leader has not heard from all nodes yet.
		states, err = j.StatesOf(j.ctx, []string{node.Id})
		return err == nil && states[0].GetLiveness() != api.Liveness_LIVENESS_UNKNOWN
	})
	if err == nil && states[0].GetLiveness() != api.Liveness_LIVENESS_READY {
		hint := "start the node; if it is lost, remove it with `wardenctl node rm`, and restore its volumes on another node with --node"
		if volumerule.Autolocks(v.Whole().Cluster(), node) {
			hint = volumehint.Unlock
		}
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "node %s does not answer", node.Hostname), hint)
	}
	return err
}

// signed refuses a transfer in a guarded zone unless the charter has a line for it. to is as in
// guard.Charter.Volume. The nodes check the rest.
func (j *job) signed(v *store.View, zone, volume, to string) error {
	return core.Denied(j.Guards().Signed(v, zone, "volume "+j.purpose, func(c *guard.Charter) bool {
		line := c.Volume(volume, to)
		return line != nil && proto.Equal(line.Replaced, j.request.Replaced) && len(j.request.Nonce) == guard.NonceBytes
	}))
}

// note records the call in the audit log. Call it before the first byte is copied.
func (j *job) note(node *api.Node, volumes []string, details ...*api.AuditField) error {
	details = append([]*api.AuditField{field("node", node.Id), field("hostname", node.Hostname)}, details...)
	var objects []*api.AuditObject
	for _, name := range volumes {
		objects = append(objects,
			&api.AuditObject{Kind: api.Kind_KIND_VOLUME, Id: store.VolumeID(node.Id, name), Name: name, Zones: []string{node.Zone},
				Fields: details})
	}
	return j.NoteRead(j.ctx, j.action, objects...)
}

func field(name string, values ...string) *api.AuditField {
	return &api.AuditField{Name: name, Values: values}
}

// open asks the node for a transfer. The caller must close the call.
func (j *job) open(node *api.Node, start *api.TransferStart) (call *api.TransferCall, err error) {
	start.NodeId, start.Nonce, start.Caller = node.Id, j.request.Nonce, j.Actor
	j.poll(reachFor, func(*store.View) bool {
		call, err = j.OpenTransfer(j.ctx, start)
		return warden.CodeOf(err) != warden.CodeUnavailable
	})
	return call, onNode(node, err)
}

func onNode(node *api.Node, err error) error { return warden.Wrap("on node "+node.Hostname, err) }

// await returns the node's message with the receipt of the step. It passes each piece of data
// before that message to take, which may be nil.
func await(node *api.Node, call *api.TransferCall, step api.VolumeReceipt_Step, take func([]byte) error) (*api.TransferOutput, error) {
	for {
		out, err := call.Recv()
		switch {
		case err != nil:
			return nil, onNode(node, api.Unfinished(err))
		case out.Receipt.GetStep() == step:
			return receipt(out), nil
		case len(out.Data) > 0 && take != nil:
			if err := take(out.Data); err != nil {
				return nil, err
			}
		}
	}
}

// receipt returns the fields of a node's message that make up its receipt.
func receipt(out *api.TransferOutput) *api.TransferOutput {
	return &api.TransferOutput{Receipt: out.Receipt, Statement: out.Statement}
}
