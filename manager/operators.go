package manager

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"time"

	"golang.org/x/time/rate"

	"warden"
	"warden/api"
	"warden/control"
	"warden/dockertls"
	"warden/door"
	"warden/internal/state/allowance"
	"warden/liveness"
	"warden/policy"
	"warden/store"
)

// Limits on what refused keys can cause.
const (
	// However many unknown keys arrive, a manager asks the leader catchUpBurst times at once, and
	// then once per catchUpEvery.
	catchUpEvery = 250 * time.Millisecond
	catchUpBurst = 4
	// catchUpWait is how long a client with an unknown key waits for the leader's answer.
	catchUpWait = 2 * time.Second
	// An expired or replaced key gets loggedBurst log lines at once, and then one per loggedEvery.
	loggedBurst = 4
	loggedEvery = time.Minute
)

// replacedGrace is how long a connection takes new calls after its key was replaced. It lets a
// command finish while another command renews the key.
const replacedGrace = 10 * time.Minute

// operatorDoor decides who may use the operators' door. Safe for concurrent use.
type operatorDoor struct {
	nodeID  string
	store   *store.Store
	lease   *liveness.Lease
	alarms  *liveness.Alarms
	report  func()                      // asks for a report to the leader
	catchUp func(context.Context) error // see liveness.Reporter.CatchUp
	control *control.Server             // notes refusals in the audit log
	// adds this manager's obstacle to an error
	explain func(error) error
	files   *dockertls.Files // of the user's own CA, or nil
	logger  *slog.Logger

	asking chan struct{} // held by the one handshake that asks the leader
	pace   *rate.Limiter
	logged allowance.Allowance // by key ID
}

func (m *Manager) newOperatorDoor() *operatorDoor {
	return &operatorDoor{
		nodeID: m.cfg.NodeID, store: m.store, lease: &m.lease, alarms: &m.alarms, report: m.reporter.Ask, catchUp: m.reporter.CatchUp,
		control: m.control, explain: m.explain, files: m.cfg.Docker.Files, logger: m.logger,
		asking: make(chan struct{}, 1), pace: rate.NewLimiter(rate.Every(catchUpEvery), catchUpBurst),
		logged: allowance.Allowance{Burst: loggedBurst, Period: loggedEvery},
	}
}

// admit implements door.Operators.Admit. The replica may not have a fresh login or renewal yet, so
// admit catches up with the leader before it calls a key unknown or expired.
//
// Errors: CodeUnavailable if another manager may admit the key; otherwise as for judgeKey.
func (d *operatorDoor) admit(ctx context.Context, keyHash [32]byte, remote netip.Addr) (door.Operator, error) {
	return d.admitBy(ctx, remote, func(v *store.View, now time.Time) (door.Operator, error) { return judgeKey(v, keyHash, now) })
}

// admitBy admits the client whose key or subject judge looks up.
func (d *operatorDoor) admitBy(ctx context.Context, remote netip.Addr, judge func(*store.View, time.Time) (door.Operator, error)) (door.Operator, error) {
	arrived := time.Now()
	o, err := judge(d.store.View(), arrived)
	if lost := d.leased(); lost != nil {
		if err == nil { // A stranger is not told about this host's problems.
			lost = d.explain(lost)
		}
		return o, lost
	}
	if code := warden.CodeOf(err); code == warden.CodeDenied || code == warden.CodeExpired {
		if d.awaitLeader(ctx, arrived) != nil {
			return o, warden.Hint(warden.Errorf(warden.CodeUnavailable, "checking the key", "this manager does not accept the key, but may be out of date, because no leader answers"), leaderlessHint)
		}
		o, err = judge(d.store.View(), time.Now())
	}
	if err == nil || o.ID == "" {
		return o, err
	}
	replaced := warden.CodeOf(err) == warden.CodeWrongKey
	if replaced {
		d.alarms.ReplacedKey(o.KeyID, remote, time.Now())
	}
	d.control.NoteRefusal(actorOf(o, d.nodeID, remote), "connect", err)
	if ok, _ := d.logged.Spend(o.KeyID, "", time.Now()); ok {
		d.logger.Warn("refused the key of an operator", "operator", o.Name, "key_id", o.KeyID, "remote", remote.String(), "code", warden.CodeOf(err), "reason", err)
		if replaced {
			d.report()
		}
	}
	return o, err
}

// awaitLeader waits until the replica has everything that the leader had committed at the time
// since. All waiting handshakes share one paced question to the leader. So a flood of strangers
// does not load the leader, and only delays a fresh login instead of locking it out.
func (d *operatorDoor) awaitLeader(ctx context.Context, since time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpWait)
	defer cancel()
	select {
	case d.asking <- struct{}{}:
		defer func() { <-d.asking }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if d.lease.CaughtUpSince(since) {
		return nil
	}
	if err := d.pace.Wait(ctx); err != nil {
		return err
	}
	return d.catchUp(ctx)
}

// refusedInvitation notes that the holder of an invitation was refused at a login or a join. actor
// is nil if the invitation has been removed meanwhile.
func (d *operatorDoor) refusedInvitation(actor *api.Actor, login bool, err error) {
	switch {
	case actor == nil:
	case login:
		d.control.NoteRefusal(actor, "log in", err)
	default:
		d.control.NoteRefusal(actor, "join node", err)
	}
}

// keep implements door.Operators.Keep.
func (d *operatorDoor) keep(o door.Operator) (time.Time, error) {
	until, err := judgeConnection(d.store.View(), o, time.Now())
	if err == nil && o.Voucher.Subject != "" && !d.files.Trusts(o.Voucher) {
		err = errAnchorRemoved
	}
	if err == nil {
		err = d.explain(d.leased())
	}
	return until, err
}

const leaderlessHint = "if no manager answers, the cluster may have lost its majority: run `wardenctl status` on a manager, or with `--host ssh://MANAGER`"

var errNoLease = warden.Hint(warden.Errorf(warden.CodeUnavailable, "serving operators", "this manager has had no answer from a leader for %s", warden.LeaseHold), leaderlessHint)

// leased returns an error while this manager has no lease, and so could have missed a removal.
func (d *operatorDoor) leased() error {
	switch {
	case !d.lease.Ready():
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, "serving operators", "this manager has not caught up with a leader since its start"), leaderlessHint)
	case d.lease.Age(time.Now()) > warden.LeaseHold:
		return errNoLease
	}
	return nil
}

var errUnknownKey = warden.Errorf(warden.CodeDenied, "checking the key", "no operator of this cluster has the key: the operator or the key may have been removed")

// judgeKey decides whether the holder of a key may connect. It returns the operator whenever the
// record knows the key, even with an error. Errors: CodeDenied for an unknown key, CodeWrongKey for
// a replaced one, CodeExpired. Pure.
func judgeKey(v *store.View, keyHash [32]byte, now time.Time) (door.Operator, error) {
	const op = "checking the key"
	record, key := v.OperatorByKey(keyHash[:])
	if key == nil {
		return door.Operator{}, warden.Hint(errUnknownKey, inviteHint("NAME"))
	}
	o := door.Operator{ID: record.Id, Name: record.Name, KeyID: key.Id, KeyHash: keyHash, Grants: grantsAt(record, now)}
	o.Person = key.Oidc.Person()
	if !key.Accepts(keyHash[:]) {
		return o, warden.Hint(warden.Errorf(warden.CodeWrongKey, op, "this key of operator %s was replaced, so another copy of the context is in use", o.Name),
			fmt.Sprintf("if you did not copy the context, the key was stolen: ask an admin to run `wardenctl operator update %s --key-rm %s`. Each machine needs its own login: `wardenctl operator invite %[1]s`", o.Name, key.Id))
	}
	_, err := judgeConnection(v, o, now)
	return o, err
}

// judgeConnection decides whether an admitted operator may keep a connection, and until when. The
// renewal of the key only extends that time, and the end of a grant shortens it.
//
// Errors: CodeDenied after a removal; CodeExpired; CodeUnavailable after a change of the grants,
// because a new connection will be admitted. Pure.
func judgeConnection(v *store.View, o door.Operator, now time.Time) (until time.Time, err error) {
	record := v.Operator(o.ID).At(now.UnixNano())
	if o.Voucher.Subject != "" {
		return record.NextEnd(o.Voucher.NotAfter), judgeBinding(record, o, now)
	}
	key := record.Key(o.KeyID)
	until = time.Unix(0, key.GetExpiresNs())
	switch {
	case record == nil:
		err = warden.Hint(warden.Errorf(warden.CodeDenied, "", "operator %s was removed", o.Name), inviteHint(o.Name))
	case key == nil:
		err = warden.Hint(warden.Errorf(warden.CodeDenied, "", "key %s of operator %s was removed", o.KeyID, o.Name), inviteHint(o.Name))
	case !now.Before(until) && key.ParentId != "":
		err = warden.Hint(warden.Errorf(warden.CodeExpired, "", "the exported key of operator %s expired at %s", o.Name, warden.FormatTime(until)), exportHint)
	case !now.Before(until):
		err = warden.Hint(warden.Errorf(warden.CodeExpired, "", "the key of operator %s expired at %s", o.Name, warden.FormatTime(until)), inviteHint(o.Name))
	default:
		return record.NextEnd(until), judgeGrants(record, o)
	}
	if o.Person != "" {
		err = warden.Hint(err, "log in again with `wardenctl login --oidc "+api.IssuerOf(o.Person)+"`; if this command had --context, add it there")
	}
	return until, err
}

const exportHint = "run `wardenctl context export --docker CONTEXT FOLDER` again"

// grantsAt returns the value of door.Operator.Grants.
func grantsAt(record *api.Operator, now time.Time) string {
	return api.GrantsText(record.At(now.UnixNano()).GetGrants())
}

// judgeGrants refuses a connection whose operator has other grants than at the handshake.
func judgeGrants(record *api.Operator, o door.Operator) error {
	if api.GrantsText(record.Grants) == o.Grants {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeUnavailable, "", "the grants of operator %s have changed", o.Name), "run the command again; `wardenctl whoami` shows the new grants")
}

// judgeCall decides whether a new call may begin on an open connection. A client whose key was
// replaced must connect again. The owner then presents the new key, and a thief raises the alarm.
// Calls in progress go on, so that a renewal interrupts no stream. Errors: CodeUnavailable. Pure.
func judgeCall(v *store.View, o door.Operator, now time.Time) error {
	key := v.Operator(o.ID).Key(o.KeyID)
	if key == nil || key.Accepts(o.KeyHash[:]) { // judgeConnection refuses a key that was removed.
		return nil
	}
	if n := len(key.Replaced); n > 0 && bytes.Equal(key.Replaced[n-1], o.KeyHash[:]) && now.Sub(time.Unix(0, key.IssuedNs)) < replacedGrace {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeUnavailable, "accepting the call", "the key of this connection was replaced"), "run the command again")
}

func inviteHint(name string) string {
	return "to log in again, ask an admin for an invitation: `wardenctl operator invite " + name + "`"
}

// actorOf returns the operator as the author of commands. via is the ID of this manager.
func actorOf(o door.Operator, via string, remote netip.Addr) *api.Actor {
	return &api.Actor{Kind: policy.KindOperator, Name: o.Name, Id: o.ID, KeyId: o.KeyID, KeyHash: o.KeyHash[:], Via: via, Address: remote.String(),
		Person: o.Person}
}
