package state

import (
	"cmp"
	"strings"

	"warden"
	"warden/api"
	"warden/internal/access/tempaccess"
	"warden/policy"
)

// This file decides which operations an operator may commit, and rules_zoned.go has the rules for
// each kind of record. The apply checks every operation, so a call that races with the removal of a
// grant cannot slip through. Package control runs the same checks before it proposes a command.
// Whatever the two files do not allow is denied.

// Acting returns the record of the operator who is the actor. The actor's key must still exist, and
// must not have expired at the time of the state. A subject must still be bound. Errors:
// CodeDenied.
func (v *View) Acting(a *api.Actor) (*api.Operator, error) {
	o := first[*api.Operator](v.db, api.Kind_KIND_OPERATOR, byID, a.GetId())
	return o, checkActing(a, o, v.time)
}

// Authorise returns the denial that the apply would give the actor for these operations, or nil. It
// checks only the grants, and it sees all records even if the view is narrowed. Errors: CodeDenied.
func (v *View) Authorise(a *api.Actor, ops []*api.Operation) error {
	g := v.guard(a)
	if g == nil {
		return nil
	}
	// A later operation may depend on a record that the command creates, such as a secret's
	// version.
	stored, planned := g.find, map[Key]Record{}
	g.find = func(kind api.Kind, id string) Record {
		if r, ok := planned[Key{kind, id}]; ok {
			return r
		}
		return stored(kind, id)
	}
	for _, op := range ops {
		if err := g.operation(op); err != nil {
			return err
		}
		if kind, r := Unwrap(op.GetPut().GetObject()); r != nil {
			planned[Key{kind, r.GetId()}] = r
		} else if d := op.GetDelete(); d != nil {
			planned[Key{d.GetKind(), d.GetId()}] = nil
		}
	}
	return nil
}

// AuthoriseExec returns nil if the actor may run a command in the task. A command can do whatever
// an update of the service could do, so the actor must be allowed to write the whole spec of the
// task and of its service. Errors: CodeDenied.
func (v *View) AuthoriseExec(a *api.Actor, t *api.Task) error {
	return v.guard(a).ifLimited(func(g *guard) error {
		if err := g.task(t); err != nil {
			return err
		}
		if s := as[*api.Service](g.find(api.Kind_KIND_SERVICE, t.GetServiceId())); s != nil {
			return g.spec(s.GetSpec())
		}
		return nil
	})
}

// AuthorisePull returns nil if the actor may have the image pulled in the zone, with the login that
// the zone has for the image's registry. Errors: CodeDenied.
func (v *View) AuthorisePull(a *api.Actor, image, zone string) error {
	return v.guard(a).ifLimited(func(g *guard) error { return g.taskSpec(&api.TaskSpec{Image: image, Zone: zone}) })
}

// guard checks what one operator does. An actor who is not an operator has a nil guard, which
// allows everything.
type guard struct {
	operator *api.Operator   // as it was before the command, without the grants that have ended
	gone     error           // why the operator cannot act at all
	end      *tempaccess.End // nil if the access lasts
	txn      *db
	checking []string // the made secrets that have passed, or are being checked; see made
	find     func(kind api.Kind, id string) Record
}

func newGuard(a *api.Actor, now int64, txn *db, find func(api.Kind, string) Record) *guard {
	o := as[*api.Operator](find(api.Kind_KIND_OPERATOR, a.GetId())).KnownTo(txn.cluster().GetApplyVersion()).At(now)
	return &guard{operator: o, gone: checkActing(a, o, now), end: tempaccess.Of(o, a.GetKeyId()), txn: txn, find: find}
}

func (x *tx) guard() *guard {
	if x.cmd.GetActor().GetKind() != policy.KindOperator || x.version() < warden.OperatorsVersion {
		return nil
	}
	return newGuard(x.cmd.GetActor(), x.now, x.txn, x.find)
}

func (v *View) guard(a *api.Actor) *guard {
	if a.GetKind() != policy.KindOperator {
		return nil
	}
	txn := v.db
	return newGuard(a, v.time, txn, func(kind api.Kind, id string) Record {
		return first[Record](txn, kind, byID, id)
	})
}

func checkActing(a *api.Actor, o *api.Operator, now int64) error {
	hint := "ask an admin for a new invitation: `wardenctl operator invite NAME`"
	if a.GetPerson() != "" { // An invitation would outlast the person's account at the provider.
		hint = "log in again with `wardenctl login --oidc ISSUER`"
	}
	switch key := o.Key(a.GetKeyId()); {
	case o == nil:
		return warden.Hint(warden.Errorf(warden.CodeDenied, "", "operator %s was removed", warden.Clip(a.GetName())), hint)
	case o.HasSubject(a.GetKeyId()):
		return nil // The manager that received the call has checked the certificate.
	case key == nil && strings.Contains(a.GetKeyId(), "="):
		return warden.Errorf(warden.CodeDenied, "", "the certificate's subject is not bound to operator %s", o.GetName())
	case key == nil:
		return warden.Hint(warden.Errorf(warden.CodeDenied, "", "this key of operator %s was removed", o.GetName()), hint)
	case key.GetExpiresNs() <= now:
		return warden.Hint(warden.Errorf(warden.CodeDenied, "", "this key of operator %s has expired", o.GetName()), hint)
	}
	return nil
}

// limited reports whether the actor is an operator who is not an admin.
func (g *guard) limited() bool {
	return g != nil && !policy.Holds(g.operator.GetGrants(), policy.Administer, "")
}

// ifLimited refuses an operator who cannot act, and runs check if the operator is limited.
func (g *guard) ifLimited(check func(*guard) error) error {
	switch {
	case g != nil && g.gone != nil:
		return g.gone
	case g.limited():
		return check(g)
	}
	return nil
}

// operation checks one operation against the state before that operation. An operation on a record
// that does not exist, or that has another version, passes, because the operation's own rule
// refuses it.
func (g *guard) operation(op *api.Operation) error {
	if g == nil || g.hasOwnKeyRule(op) {
		return nil
	}
	// The note of a refusal changes nothing, and the missing key may be the reason for the refusal.
	if op.GetNote().GetCode() != "" {
		return nil
	}
	if err := g.lasting(op); err != nil {
		return err
	}
	return g.ifLimited(func(g *guard) error {
		switch of := op.GetOf().(type) {
		case *api.Operation_Note:
			return nil
		case *api.Operation_Put:
			if kind, next := Unwrap(of.Put.GetObject()); next != nil {
				old := g.find(kind, next.GetId())
				if old != nil && old.GetMeta().GetVersion() != of.Put.GetExpect() {
					return nil
				}
				return g.write(old, next)
			}
		case *api.Operation_Delete:
			return g.write(g.find(of.Delete.GetKind(), of.Delete.GetId()), nil)
		case *api.Operation_Rebalance:
			s := g.find(api.Kind_KIND_SERVICE, of.Rebalance.GetServiceId())
			return g.write(s, s)
		case *api.Operation_RequestRound, *api.Operation_NoteRepost:
			id := cmp.Or(op.GetRequestRound().GetServiceId(), op.GetNoteRepost().GetServiceId())
			if s := g.find(api.Kind_KIND_SERVICE, id); g.version() >= max(warden.RoundsVersion, warden.AsPostedVersion) {
				return g.write(s, s)
			}
		case *api.Operation_EndTheft:
			return g.endTheft(of.EndTheft)
		case *api.Operation_RepeatTheft:
			return g.repeatTheft(of.RepeatTheft)
		case *api.Operation_DecideVolumes:
			if g.version() >= warden.LostVolumesVersion {
				return g.service(as[*api.Service](g.find(api.Kind_KIND_SERVICE, of.DecideVolumes.GetServiceId())), nil)
			}
		case *api.Operation_AnswerExposure:
			if g.version() >= warden.ReloadVersion {
				return g.service(as[*api.Service](g.find(api.Kind_KIND_SERVICE, of.AnswerExposure.GetServiceId())), nil)
			}
		case *api.Operation_RetryTasks:
			if g.version() >= warden.RetryTasksVersion {
				return g.service(as[*api.Service](g.find(api.Kind_KIND_SERVICE, of.RetryTasks.GetServiceId())), nil)
			}
		case *api.Operation_MarkDeploy:
			if g.version() >= warden.DeployMarksVersion {
				return g.service(as[*api.Service](g.find(api.Kind_KIND_SERVICE, of.MarkDeploy.GetServiceId())), nil)
			}
		case *api.Operation_HoldVolume:
			if h := of.HoldVolume; g.version() >= warden.VolumeTransferVersion {
				stored := as[*api.Volume](g.find(api.Kind_KIND_VOLUME, VolumeID(h.GetNodeId(), h.GetName())))
				return g.volume(&api.Volume{NodeId: h.GetNodeId(), Name: h.GetName(), Zone: stored.GetZone()})
			}
		case *api.Operation_RollBack:
			s := as[*api.Service](g.find(api.Kind_KIND_SERVICE, of.RollBack.GetServiceId()))
			if s == nil {
				return nil
			}
			if err := g.service(s, nil); err != nil || s.GetPrevious() == nil {
				return err
			}
			return warden.Wrap("its previous version", g.spec(s.GetPrevious().GetSpec()))
		}
		return g.require(policy.Administer, "")
	})
}

// hasOwnKeyRule reports whether the operation is a login, a renewal or an export. The rule of such
// an operation checks the actor's key itself.
func (g *guard) hasOwnKeyRule(op *api.Operation) bool {
	if op.GetAcceptIdToken() != nil {
		return g.version() >= warden.OIDCVersion
	}
	return op.GetAcceptInvitation() != nil || op.GetRenewKey() != nil || op.GetExportKey() != nil
}

// lasting refuses an operation whose effect would outlast the actor's access.
func (g *guard) lasting(op *api.Operation) error {
	if g.gone != nil {
		return nil // The operator cannot act at all, so ifLimited refuses the operation.
	}
	accessEnds := g.end != nil
	kind, next := Unwrap(op.GetPut().GetObject())
	if !accessEnds || next == nil {
		return nil
	}
	old := g.find(kind, next.GetId())
	if metaOf(old).GetVersion() != op.GetPut().GetExpect() {
		return nil // The put fails with a conflict, and is planned again.
	}
	return cmp.Or(g.end.Write(old, next), g.lastingReach(old, next))
}

// dropRollbacks runs after the operations of a limited operator's command. If a service that the
// command wrote has a previous spec that the operator could not write, the service loses that spec.
// The operator could otherwise make an update fail, and the automatic rollback would restore the
// spec. A repost starts no update, and neither does a retry, the mark of a deploy or the answer to
// a theft.
func (g *guard) dropRollbacks(x *tx) {
	startsNoUpdate := false
	if ops := x.cmd.GetOperations(); len(ops) == 1 {
		switch ops[0].GetOf().(type) {
		case *api.Operation_NoteRepost, *api.Operation_AnswerExposure, *api.Operation_RetryTasks, *api.Operation_MarkDeploy:
			startsNoUpdate = true
		}
	}
	if !g.limited() || startsNoUpdate {
		return
	}
	for _, key := range sortedKeys(x.written) {
		if s := as[*api.Service](x.written[key]); s.GetPrevious() != nil && g.spec(s.GetPrevious().GetSpec()) != nil {
			next := api.Shallow(s)
			next.Previous, next.UpdateStatus = nil, x.confinedMessage(s, s.GetPrevious().GetSpec())
			x.amend(api.Kind_KIND_SERVICE, next)
		}
	}
}

// require refuses an operator who lacks the right in one of the zones.
func (g *guard) require(right policy.Right, zones ...string) error {
	for _, zone := range zones {
		if err := policy.Require(g.operator.GetName(), g.operator.GetGrants(), right, zone); err != nil {
			return err
		}
	}
	return nil
}

// adminOnly refuses something that no grant for a zone allows. what completes "alice may not …".
func (g *guard) adminOnly(what string) error {
	return policy.Refuse(g.operator.GetName(), what, policy.Administer, "")
}
