package state

import (
	"cmp"
	"errors"
	"slices"
	"strconv"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/internal/keys/firstfiles"
	"warden/policy"
	"warden/store/state/internal/describe"
)

// This file decides which commands get a record in the audit log, and audit_fields.go decides what
// a record says about an object. All replicas hash the records, so a change to either file needs a
// new apply version.

// auditLog is what the state knows of the audit log. Each view has a copy.
type auditLog struct {
	tree audit.SharedTree
	age  *api.AuditAge // never modified; nil until the first WitnessTime
}

// readAuditLog returns the audit log of a snapshot. Errors: CodeCorrupt.
func readAuditLog(h *api.SnapshotHeader) (auditLog, error) {
	tree, err := audit.TreeOf(h.GetAudit())
	if err != nil {
		return auditLog{}, err
	}
	return auditLog{audit.Share(tree), h.GetAuditAge()}, checkAuditAge(h.GetAuditAge(), tree.Size())
}

// AuditTree returns the tree over all records of the audit log, including the pruned ones.
func (v *View) AuditTree() audit.Tree { return v.log.tree.Tree() }

// Audited returns the lines, without line feeds, that the last Apply added to the audit log. The
// next Apply overwrites them.
func (s *State) Audited() [][]byte { return s.audited }

// record numbers the records, encodes them and adds them to the tree. The records are invalid
// afterwards.
func (s *State) record(records []*api.AuditRecord) {
	text := s.lines[:0]
	for _, whole := range records {
		for _, r := range audit.Split(whole) {
			r.Number, r.Previous = s.log.tree.Size()+1, s.log.tree.Last()
			start := len(text)
			text = audit.AppendRecord(text, r)
			s.log.tree.Append(text[start:])
			s.audited = append(s.audited, slices.Clip(text[start:]))
		}
	}
	if cap(text) <= audit.LineMax {
		s.lines = text
	}
	s.scratch.Reset()
}

// newRecord returns a record of the command without objects.
func (x *tx) newRecord(a *api.Actor, action string) *api.AuditRecord {
	r := x.s.scratch.Record()
	r.Index, r.TimeNs, r.Via, r.RequestId, r.Action = x.index, x.now, x.cmd.GetActor().GetVia(), x.cmd.GetRequestId(), action
	r.ActorKind, r.ActorName, r.ActorId, r.KeyId, r.Address = a.GetKind(), a.GetName(), a.GetId(), a.GetKeyId(), a.GetAddress()
	if x.version() >= warden.OIDCVersion {
		r.Person = a.GetPerson()
	}
	return r
}

// changeRecords returns the records of a command that succeeded. A command that names its action
// gets one record for all objects. Otherwise each object gets the action that its change suggests,
// and there is one record for each such action.
func (x *tx) changeRecords() []*api.AuditRecord {
	if x.version() < warden.AuditVersion {
		return nil
	}
	keys := make([]Key, 0, 8) // on the stack
	tasks := 0
	for k := range x.written {
		switch k.Kind {
		case api.Kind_KIND_TASK:
			tasks++
		case api.Kind_KIND_ADDRESS_BLOCK, api.Kind_KIND_CHARTER_ITEM:
		default:
			// A change through mark gets no record. Examples are the end of Volume.Fresh and a
			// change of Service.Counts.
			hasBookkeeping := k.Kind == api.Kind_KIND_VOLUME || k.Kind == api.Kind_KIND_SERVICE
			if !hasBookkeeping || !x.quiet[k] {
				keys = append(keys, k)
			}
		}
	}
	slices.SortFunc(keys, Key.Compare)
	var records []*api.AuditRecord
	add := func(action string, o *api.AuditObject) {
		action = cmp.Or(x.cmd.GetAction(), action)
		i := slices.IndexFunc(records, func(r *api.AuditRecord) bool { return r.Action == action })
		if i < 0 {
			i, records = len(records), append(records, x.newRecord(x.cmd.GetActor(), action))
		}
		records[i].Objects = append(records[i].Objects, o)
	}
	asked := map[Key]string{}
	if len(keys) > 0 {
		x.askedActions(asked)
	}
	if slices.ContainsFunc(x.cmd.GetOperations(), func(o *api.Operation) bool { return o.GetResetTime() != nil }) {
		add("reset time", x.clusterObject("old_time", describe.TimeText(x.s.time)))
	}
	for _, k := range keys {
		old, next := x.before(k), x.written[k]
		if asked[k] == reports && x.formerName(old, next) != "" {
			asked[k] = "rename node"
		}
		if action := actionOn(k.Kind, old, next, asked[k]); action != "" {
			add(action, x.describe(k, old, next))
		}
	}
	if t := x.maker; t != nil {
		hostname, zone := x.nodeNamed(t.GetNodeId())
		add("finish round", &api.AuditObject{Kind: api.Kind_KIND_TASK, Id: t.GetId(), Name: t.Name(), Zones: []string{zone},
			Fields: []*api.AuditField{{Name: "node", Values: []string{t.GetNodeId()}}, {Name: "hostname", Values: []string{hostname}}}})
	}
	// The orchestrator and the reports of nodes name no action.
	if t := x.removedTask(); t != nil {
		add("", &api.AuditObject{Kind: api.Kind_KIND_TASK, Id: t.GetId(), Name: t.Name(), Zones: []string{t.GetSpec().GetZone()}, Change: changeOf(t, nil), Version: t.GetMeta().GetVersion()})
	} else if tasks > 0 && x.cmd.GetAction() != "" {
		add("", &api.AuditObject{Kind: api.Kind_KIND_TASK, Fields: []*api.AuditField{{Name: "count", Values: []string{strconv.Itoa(tasks)}}}})
	}
	return append(records, x.noted...)
}

// formerName returns the old host name if the records are those of a node that has changed its
// name, and otherwise "".
func (x *tx) formerName(old, next Record) string {
	was, is := as[*api.Node](old), as[*api.Node](next)
	if x.version() < warden.RenamesVersion || is == nil || was.GetHostname() == is.GetHostname() {
		return ""
	}
	return was.GetHostname()
}

// removedTask returns the task whose removal is all that a command with an action asks for, or nil.
func (x *tx) removedTask() *api.Task {
	ops := x.cmd.GetOperations()
	removesOneTask := len(ops) == 1 && ops[0].GetDelete().GetKind() == api.Kind_KIND_TASK
	if x.version() < warden.RunVersion || x.cmd.GetAction() == "" || !removesOneTask {
		return nil
	}
	return as[*api.Task](x.before(Key{api.Kind_KIND_TASK, ops[0].GetDelete().GetId()}))
}

// before returns the record as it was before the command, or nil.
func (x *tx) before(k Key) Record {
	if k.Kind <= api.Kind_KIND_UNSPECIFIED || k.Kind > api.Kind_KIND_OPERATOR || k.ID == "" {
		return nil
	}
	return first[Record](x.base, k.Kind, byID, k.ID)
}

// plainActions has actions such as "update service", by kind and change.
var plainActions = func() map[api.Kind]map[string]string {
	actions := map[api.Kind]map[string]string{}
	for _, kind := range kinds {
		actions[kind] = map[string]string{"create": "create " + Noun(kind), "update": "update " + Noun(kind), "remove": "remove " + Noun(kind)}
	}
	return actions
}()

// Two results of target stand for operations that usually get no record.
const (
	reports  = "report"  // DescribeNode and CountNodes
	advances = "advance" // AdvanceUpdate
)

// target returns the object that the operation names, and the action that the operation stands for.
// The key is zero for an operation that names no object.
func (x *tx) target(o *api.Operation) (Key, string) {
	switch of := o.GetOf().(type) {
	case *api.Operation_Put:
		kind, r := Unwrap(of.Put.GetObject())
		switch {
		case r == nil || kind == api.Kind_KIND_TASK || kind == api.Kind_KIND_CHARTER_ITEM:
		case of.Put.GetExpect() == 0:
			return Key{kind, r.GetId()}, plainActions[kind]["create"]
		default:
			return Key{kind, r.GetId()}, plainActions[kind]["update"]
		}
	case *api.Operation_Delete:
		if kind := of.Delete.GetKind(); kind != api.Kind_KIND_TASK && kind > 0 && kind <= api.Kind_KIND_OPERATOR {
			return Key{kind, of.Delete.GetId()}, plainActions[kind]["remove"]
		}
	case *api.Operation_UseToken:
		return Key{api.Kind_KIND_TOKEN, of.UseToken.GetTokenId()}, "use token"
	case *api.Operation_RollBack:
		return Key{api.Kind_KIND_SERVICE, of.RollBack.GetServiceId()}, "roll back service"
	case *api.Operation_Rebalance:
		return Key{api.Kind_KIND_SERVICE, of.Rebalance.GetServiceId()}, "rebalance service"
	case *api.Operation_DecideVolumes:
		if x.version() >= warden.LostVolumesVersion && of.DecideVolumes.GetHold() {
			return Key{api.Kind_KIND_SERVICE, of.DecideVolumes.GetServiceId()}, "hold volumes"
		} else if x.version() >= warden.LostVolumesVersion {
			return Key{api.Kind_KIND_SERVICE, of.DecideVolumes.GetServiceId()}, "accept empty volumes"
		}
	case *api.Operation_RequestRound, *api.Operation_BeginRound, *api.Operation_EndRound:
		if x.version() >= warden.RoundsVersion {
			return Key{api.Kind_KIND_SERVICE, roundService(o)}, x.roundAction(o)
		}
	case *api.Operation_EndTheft:
		if kind := of.EndTheft.GetKind(); x.version() >= warden.StolenValuesVersion && canBeStolen(kind) {
			return Key{kind, of.EndTheft.GetId()}, "confirm revocation"
		}
	case *api.Operation_AnswerExposure:
		if x.version() >= warden.ReloadVersion {
			return Key{api.Kind_KIND_SERVICE, of.AnswerExposure.GetServiceId()}, firstfiles.AuditAction(of.AnswerExposure)
		}
	case *api.Operation_RetryTasks:
		if x.version() >= warden.RetryTasksVersion {
			return Key{api.Kind_KIND_SERVICE, of.RetryTasks.GetServiceId()}, "retry tasks"
		}
	case *api.Operation_ClearNode:
		if x.version() >= warden.ExclusiveVersion {
			return clearedTarget(x, of.ClearNode)
		}
	case *api.Operation_WithdrawJoin:
		return Key{api.Kind_KIND_NODE, of.WithdrawJoin.GetNodeId()}, "withdraw join"
	case *api.Operation_AcceptInvitation:
		return Key{api.Kind_KIND_TOKEN, of.AcceptInvitation.GetTokenId()}, "log in"
	case *api.Operation_RenewKey:
		return Key{api.Kind_KIND_OPERATOR, x.cmd.GetActor().GetId()}, "renew key"
	case *api.Operation_ExportKey:
		if x.version() >= warden.DockerTLSVersion {
			return Key{api.Kind_KIND_OPERATOR, x.cmd.GetActor().GetId()}, "export key"
		}
	case *api.Operation_AcceptIdToken:
		if x.version() >= warden.OIDCVersion {
			return Key{api.Kind_KIND_OPERATOR, x.cmd.GetActor().GetId()}, "log in"
		}
	case *api.Operation_ResetTime:
		return Key{api.Kind_KIND_CLUSTER, x.oldCluster().GetId()}, "reset time"
	case *api.Operation_PruneAudit:
		return Key{api.Kind_KIND_CLUSTER, x.oldCluster().GetId()}, "prune audit log"
	case *api.Operation_DescribeNode:
		return Key{api.Kind_KIND_NODE, of.DescribeNode.GetNodeId()}, reports
	case *api.Operation_CountNodes:
		return Key{api.Kind_KIND_SERVICE, of.CountNodes.GetServiceId()}, reports
	case *api.Operation_AdvanceUpdate:
		return Key{api.Kind_KIND_SERVICE, of.AdvanceUpdate.GetServiceId()}, advances
	}
	return Key{}, ""
}

// roundAction returns the action of a step of a round. The scheduled rounds of a job that makes no
// secrets get no record, because they may come every minute.
func (x *tx) roundAction(o *api.Operation) string {
	switch {
	case o.GetRequestRound() != nil:
		return "request round"
	case x.service(roundService(o)).GetSpec().GetTask().GetMakes() == nil:
		return reports
	case o.GetBeginRound() != nil:
		return "begin round"
	case o.GetEndRound().GetFailed():
		return "fail round"
	}
	return "finish round"
}

// askedActions sets the action of each object that an operation names. A report cannot hide another
// operation on the same object.
func (x *tx) askedActions(asked map[Key]string) {
	for _, o := range x.cmd.GetOperations() {
		k, action := x.target(o)
		switch asked[k] {
		case "", reports:
			asked[k] = action
		case advances:
			if action != reports {
				asked[k] = action
			}
		}
	}
}

// actionOn returns the action that describes the change of an object from old to next, or "" if the
// change gets no record. asked is the action of the operation that names the object, if any.
func actionOn(kind api.Kind, old, next Record, asked string) string {
	switch {
	case old == nil && next == nil:
		return asked // The command created the object and removed it again.
	case kind == api.Kind_KIND_EXPOSURE && old == nil:
		return "expose secret"
	case kind == api.Kind_KIND_EXPOSURE && next != nil:
		return asked // A further task with the same version gets no record.
	case asked == reports || asked == advances:
		// Another operation of the command may have started an update as a side effect.
		was, is := as[*api.Service](old).GetUpdateStatus(), as[*api.Service](next).GetUpdateStatus()
		switch {
		case next == nil:
			return plainActions[kind]["remove"]
		case was.GetIndex() != is.GetIndex():
			return "update service"
		case was.GetState() == is.GetState():
			return ""
		case is.GetState().Paused():
			return "pause update"
		}
		return "finish update"
	case asked != "":
		return asked
	}
	return plainActions[kind][changeOf(old, next)]
}

func changeOf(old, next Record) string {
	switch {
	case next == nil:
		return "remove"
	case old == nil:
		return "create"
	}
	return "update"
}

// deniedCodes are the codes with which the rules refuse an actor or a credential. Other failures,
// such as conflicts and invalid values, get no record unless they are a boundError.
var deniedCodes = []warden.Code{warden.CodeDenied, warden.CodeEvicted, warden.CodeWrongZone, warden.CodeWrongKey, warden.CodeWrongRole,
	warden.CodeUnknownToken, warden.CodeRevoked, warden.CodeExpired, warden.CodeUsedUp}

// boundError marks a refusal at a bound that an admin has set, such as a quota. The refusal gets a
// record, although its code is that of an ordinary mistake.
type boundError struct {
	error
	bound string // for the record's field "refused"
}

func (e boundError) Unwrap() error { return e.error }

// refusalRecords returns the record of a command that the rules denied. The record lists the
// objects that the command names, without their facts, because no rule has vouched for their
// values.
func (x *tx) refusalRecords(cause error) []*api.AuditRecord {
	code := warden.CodeOf(cause)
	version := x.oldCluster().GetApplyVersion()
	met, atBound := errors.AsType[boundError](cause)
	// Warden repeats its own commands every few seconds, and would fill the log.
	atBound = atBound && version >= warden.AuditDetailsVersion && x.cmd.GetActor().GetKind() != policy.KindSystem
	getsRecord := slices.Contains(deniedCodes, code) || atBound
	if version < warden.AuditVersion || !getsRecord {
		return nil
	}
	r := x.newRecord(x.cmd.GetActor(), x.cmd.GetAction())
	r.Code, r.TimeNs = string(code), x.s.time
	x.written = nil // The command is undone, so find must return the old records.
	for _, op := range x.cmd.GetOperations() {
		k, action := x.target(op)
		if note := op.GetNote(); note != nil {
			r.Action = cmp.Or(r.Action, note.GetAction())
		}
		if action == "" || action == reports || action == advances {
			continue
		}
		old := x.before(k)
		_, wanted := Unwrap(op.GetPut().GetObject())
		o := x.identify(k, old, wanted)
		o.Version = metaOf(old).GetVersion()
		if atBound {
			o.Fields = []*api.AuditField{{Name: "refused", Values: []string{met.bound}}}
		}
		r.Action, r.Objects = cmp.Or(r.Action, action), append(r.Objects, o)
	}
	if r.Action == "" {
		return nil // The command has only tasks and reports.
	}
	return []*api.AuditRecord{r}
}

func metaOf(r Record) *api.Meta {
	if r == nil {
		return nil
	}
	return r.GetMeta()
}

// oldCluster returns the cluster record as it was before the command.
func (x *tx) oldCluster() *api.Cluster {
	return x.base.cluster()
}

// clusterObject returns the cluster as the object of a record, with one field.
func (x *tx) clusterObject(field, value string) *api.AuditObject {
	return &api.AuditObject{Kind: api.Kind_KIND_CLUSTER, Id: x.cluster().GetId(), Fields: []*api.AuditField{{Name: field, Values: []string{value}}}}
}
