package state

import (
	"warden"
	"warden/api"
	"warden/store/state/internal/intern"
)

// tx is the transaction that applies one command. Its methods read and write records and cache sums
// over them. The rules are functions that take a tx.
type tx struct {
	s        *State
	base     *db // the state before the command
	txn      *db // the state with the changes so far
	index    uint64
	now      int64 // time of the command, never before the time of the state
	cmd      *api.Command
	versions []uint64
	written  map[Key]Record    // the records that changed; a nil value means removed
	added    map[api.Kind]int  // records created minus records removed
	after    []func(*tx) error // checks that run once all operations are done
	// uses counts, by token ID, the uses that the command takes and that no new node has claimed
	// yet.
	uses    map[string]int
	loads   map[string]load // cache: the load of each node before the command
	shifts  map[string]load // the command's change to the load of each node
	genesis bool            // no cluster existed before this command
	rules   uint32          // the apply version in force
	quiet   map[Key]bool    // keys in written that watchers are not told about
	holders map[Key]*holder // cache: the addresses of nodes and networks
	usedUp  bool            // the pools have no free address block
	company company         // cache for the checks of affinities and of replicas per node
	moments intern.Moments  // state times that the command's tasks share
	meta    *api.Meta       // of the last stored record; a task may share it
	maker   *api.Task       // the task whose values the command stores, or nil
	cursors

	age   *api.AuditAge      // replaces the value in the state if the command succeeds
	noted []*api.AuditRecord // the records that operations ask for, apart from changed objects
}

// load is the number of tasks that a node holds, and the sum of their reservations.
type load struct {
	tasks                 int
	nanoCPUs, memoryBytes int64
}

// plus returns l with the task added if sign is 1, or subtracted if sign is -1.
func (l load) plus(t *api.Task, sign int) load {
	l.tasks += sign
	l.nanoCPUs += int64(sign) * t.GetSpec().GetResources().GetReserveNanoCpus()
	l.memoryBytes += int64(sign) * t.GetSpec().GetResources().GetReserveMemoryBytes()
	return l
}

// load returns the current load of the node. The first call for a node in a command scans the
// node's tasks.
func (x *tx) load(nodeID string) load {
	l, ok := x.loads[nodeID]
	if !ok {
		for _, t := range list[*api.Task](x.base, api.Kind_KIND_TASK, byNode, nodeID) {
			if t.Holds() {
				l = l.plus(t, 1)
			}
		}
		x.loads[nodeID] = l
	}
	d := x.shifts[nodeID]
	return load{l.tasks + d.tasks, l.nanoCPUs + d.nanoCPUs, l.memoryBytes + d.memoryBytes}
}

// shift updates the cached sums for a task that changes from old to next. Either may be nil.
func (x *tx) shift(old, next *api.Task) {
	if old.GetNodeId() != "" && old.Holds() {
		x.shifts[old.GetNodeId()] = x.shifts[old.GetNodeId()].plus(old, -1)
	}
	if next.GetNodeId() != "" && next.Holds() {
		x.shifts[next.GetNodeId()] = x.shifts[next.GetNodeId()].plus(next, 1)
	}
	x.company.shift(old, next)
}

func newTx(s *State, txn *db, index uint64, now int64, cmd *api.Command) *tx {
	x := &tx{s: s, base: s.db, txn: txn, index: index, now: now, cmd: cmd, written: make(map[Key]Record, len(cmd.GetOperations())),
		added: map[api.Kind]int{}, uses: map[string]int{}, loads: map[string]load{}, shifts: map[string]load{},
		quiet: map[Key]bool{}, holders: map[Key]*holder{}, moments: intern.Moments{}, cursors: s.cursors}
	x.age = s.log.age
	x.genesis, x.rules = x.cluster() == nil, x.cluster().GetApplyVersion()
	for _, o := range cmd.GetOperations() {
		if u := o.GetUseToken(); u != nil {
			x.uses[u.GetTokenId()]++
		}
	}
	return x
}

// run applies the operations in order. It refuses a command that a manager forwarded just before
// its eviction and that follows the eviction in the log. Otherwise a token that this manager minted
// could survive the revocation of all tokens.
func (x *tx) run() error {
	if via := x.cmd.GetActor().GetVia(); via != "" && x.find(api.Kind_KIND_TOMBSTONE, via) != nil {
		return warden.Errorf(warden.CodeEvicted, "applying a command", "it came through node %s, which was removed", warden.Clip(via))
	}
	if x.version() >= warden.AuditVersion {
		if err := checkAuthor(x.cmd.GetActor(), x.cmd.GetAction()); err != nil {
			return err
		}
	}
	markStraysOfRecovery(x)
	guard := x.guard()
	for _, o := range x.cmd.GetOperations() {
		if err := guard.operation(o); err != nil {
			return err
		}
		var version uint64
		var err error
		switch of := o.GetOf().(type) {
		case *api.Operation_Put:
			version, err = x.put(of.Put)
		case *api.Operation_Delete:
			err = x.delete(of.Delete)
		case *api.Operation_UseToken:
			err = useToken(x, of.UseToken.GetTokenId())
		case *api.Operation_ReportTask:
			reportTask(x, of.ReportTask)
		case *api.Operation_DescribeNode:
			describeNode(x, of.DescribeNode)
		case *api.Operation_AdvanceUpdate:
			if x.version() < warden.UpdatesVersion {
				return errUnknownOperation
			}
			err = advanceUpdate(x, of.AdvanceUpdate)
		case *api.Operation_RollBack:
			if x.version() < warden.RollbackVersion {
				return errUnknownOperation
			}
			version, err = rollBack(x, of.RollBack)
		case *api.Operation_Rebalance:
			if x.version() < warden.ContainersVersion {
				return errUnknownOperation
			}
			version, err = rebalance(x, of.Rebalance)
		case *api.Operation_NoteRepost:
			err = noteRepost(x, of.NoteRepost)
		case *api.Operation_MarkDeploy:
			err = markDeploy(x, of.MarkDeploy)
		case *api.Operation_AnswerExposure:
			err = answerExposure(x, of.AnswerExposure)
		case *api.Operation_RetryTasks:
			err = retryTasks(x, of.RetryTasks)
		case *api.Operation_ClearNode:
			err = clearNode(x, of.ClearNode)
		case *api.Operation_EndTheft:
			err = endTheft(x, of.EndTheft)
		case *api.Operation_SetFingerprint:
			err = setFingerprint(x, of.SetFingerprint)
		case *api.Operation_RepeatTheft:
			err = repeatTheft(x, of.RepeatTheft)
		case *api.Operation_DecideVolumes:
			if x.version() < warden.LostVolumesVersion {
				return errUnknownOperation
			}
			version, err = decideVolumes(x, of.DecideVolumes)
		case *api.Operation_HoldVolume:
			if x.version() < warden.VolumeTransferVersion {
				return errUnknownOperation
			}
			err = holdVolume(x, of.HoldVolume)
		case *api.Operation_RequestRound, *api.Operation_BeginRound, *api.Operation_EndRound:
			if x.version() < warden.RoundsVersion {
				return errUnknownOperation
			}
			err = stepRound(x, o)
		case *api.Operation_CountNodes:
			if x.version() < warden.ModesVersion {
				return errUnknownOperation
			}
			countNodes(x, of.CountNodes)
		case *api.Operation_WithdrawJoin:
			if x.version() < warden.WithdrawVersion {
				return errUnknownOperation
			}
			err = withdrawJoin(x, of.WithdrawJoin.GetNodeId())
		case *api.Operation_ResetTime:
			if x.version() < warden.ResetTimeVersion {
				return errUnknownOperation
			}
			err = resetTime(x)
		case *api.Operation_AcceptInvitation:
			if x.version() < warden.OperatorsVersion {
				return errUnknownOperation
			}
			err = acceptInvitation(x, of.AcceptInvitation)
		case *api.Operation_RenewKey:
			if x.version() < warden.OperatorsVersion {
				return errUnknownOperation
			}
			err = renewKey(x, of.RenewKey)
		case *api.Operation_ExportKey:
			if x.version() < warden.DockerTLSVersion {
				return errUnknownOperation
			}
			err = exportKey(x, of.ExportKey)
		case *api.Operation_AcceptIdToken:
			if x.version() < warden.OIDCVersion {
				return errUnknownOperation
			}
			err = acceptIDToken(x, of.AcceptIdToken)
		case *api.Operation_Note:
			if x.version() < warden.AuditVersion {
				return errUnknownOperation
			}
			err = addNote(x, of.Note)
		case *api.Operation_WitnessTime:
			if x.version() < warden.AuditVersion {
				return errUnknownOperation
			}
			err = witnessTime(x, of.WitnessTime)
		case *api.Operation_PruneAudit:
			if x.version() < warden.AuditVersion {
				return errUnknownOperation
			}
			err = pruneAudit(x, of.PruneAudit.GetFirst())
		default:
			return errUnknownOperation
		}
		if err != nil {
			return err
		}
		x.versions = append(x.versions, version)
	}
	for _, check := range x.after {
		if err := check(x); err != nil {
			return err
		}
	}
	guard.dropRollbacks(x)
	if err := checkQuotas(x); err != nil {
		return err
	}
	return guard.keepLogins(x)
}

var errUnknownOperation = warden.Errorf(warden.CodeInvalid, "applying a command", "an operation has an unknown kind")

func (x *tx) put(p *api.Put) (uint64, error) {
	kind, next := Unwrap(p.GetObject())
	if next == nil || x.unknown(kind) {
		return 0, warden.Errorf(warden.CodeInvalid, "putting an object", "it is empty")
	}
	old := x.find(kind, next.GetId())
	switch {
	case old != nil && p.GetExpect() == 0:
		return 0, refusePut(kind, next.GetId(), warden.Errorf(warden.CodeExists, "", "it exists already"))
	case old == nil && p.GetExpect() != 0:
		return 0, refusePut(kind, next.GetId(), warden.Errorf(warden.CodeConflict, "", "it was removed; version %d was expected", p.GetExpect()))
	case old != nil && old.GetMeta().GetVersion() != p.GetExpect():
		return 0, refusePut(kind, next.GetId(), warden.Errorf(warden.CodeConflict, "", "it has version %d; version %d was expected", old.GetMeta().GetVersion(), p.GetExpect()))
	}
	if err := rulePut(x, kind, old, next); err != nil {
		return 0, refusePut(kind, next.GetId(), err)
	}
	setAuthor(x, old, next)
	return x.store(kind, old, next), nil
}

func (x *tx) delete(d *api.Delete) error {
	old := x.find(d.GetKind(), d.GetId())
	switch {
	case old == nil:
		return refuseDelete(x, d.GetKind(), d.GetId(), warden.Errorf(warden.CodeNotFound, "", "it does not exist"))
	case old.GetMeta().GetVersion() != d.GetExpect():
		return refuseDelete(x, d.GetKind(), d.GetId(), warden.Errorf(warden.CodeConflict, "", "it has version %d; version %d was expected", old.GetMeta().GetVersion(), d.GetExpect()))
	}
	if err := ruleDelete(x, d.GetKind(), old); err != nil {
		return refuseDelete(x, d.GetKind(), d.GetId(), err)
	}
	x.remove(d.GetKind(), old)
	return nil
}

// unknown reports whether the kind is newer than the apply version in force. Older managers refuse
// such a kind, and all managers must give the same result.
func (x *tx) unknown(kind api.Kind) bool {
	switch {
	case kind > api.Kind_KIND_OPERATOR:
		return x.version() < warden.GuardVersion
	case kind > api.Kind_KIND_VOLUME:
		return x.version() < warden.OperatorsVersion
	case kind > api.Kind_KIND_ADDRESS_BLOCK:
		return x.version() < warden.ContainersVersion
	case kind > api.Kind_KIND_EXPOSURE:
		return x.version() < warden.NetworksVersion
	}
	return false
}

// find returns the record, or nil.
func (x *tx) find(kind api.Kind, id string) Record {
	// Do not read x.txn. It keeps the changes of a denied command, which refusalRecords must not
	// see.
	if r, ok := x.written[Key{kind, id}]; ok {
		return r
	}
	return first[Record](x.base, kind, byID, id)
}

func (x *tx) service(id string) *api.Service {
	return as[*api.Service](x.find(api.Kind_KIND_SERVICE, id))
}

func (x *tx) node(id string) *api.Node { return as[*api.Node](x.find(api.Kind_KIND_NODE, id)) }

func (x *tx) token(id string) *api.Token { return as[*api.Token](x.find(api.Kind_KIND_TOKEN, id)) }

func (x *tx) operator(id string) *api.Operator {
	return as[*api.Operator](x.find(api.Kind_KIND_OPERATOR, id))
}

func (x *tx) network(id string) *api.Network {
	return as[*api.Network](x.find(api.Kind_KIND_NETWORK, id))
}

func (x *tx) zoneNamed(name string) *api.Zone {
	return first[*api.Zone](x.txn, api.Kind_KIND_ZONE, byName, name)
}

// store replaces old with next, sets the metadata of next, and returns its new version. old is nil
// for a new record. next must not be shared yet.
func (x *tx) store(kind api.Kind, old, next Record) uint64 {
	version, created := uint64(1), x.now
	if old == nil {
		x.added[kind]++
	} else {
		version, created = old.GetMeta().GetVersion()+1, old.GetMeta().GetCreatedNs()
	}
	// Records are immutable, so the many tasks of one command can share their metadata.
	last := x.meta
	sameMeta := last != nil && last.Version == version && last.CreatedNs == created && last.UpdatedNs == x.now
	if kind != api.Kind_KIND_TASK || !sameMeta {
		x.meta = &api.Meta{Version: version, Index: x.index, CreatedNs: created, UpdatedNs: x.now}
	}
	setMeta(next, x.meta)
	if c := as[*api.Cluster](next); c != nil {
		x.rules = c.GetApplyVersion()
	}
	if kind == api.Kind_KIND_TASK {
		x.s.specs.Intern(as[*api.Task](old), next.(*api.Task))
		x.shift(as[*api.Task](old), next.(*api.Task))
	}
	x.txn.put(kind, next)
	x.written[Key{kind, next.GetId()}] = next
	return version
}

// amend replaces the stored record with next and keeps its metadata. It is for bookkeeping by the
// cluster. The version stays the same so that an operator's concurrent change does not fail with a
// conflict.
func (x *tx) amend(kind api.Kind, next Record) {
	x.txn.put(kind, next)
	x.written[Key{kind, next.GetId()}] = next
}

// mark is like amend, but does not notify watchers. It is for fields that no watcher needs.
func (x *tx) mark(kind api.Kind, next Record) {
	key := Key{kind, next.GetId()}
	if _, told := x.written[key]; !told {
		x.quiet[key] = true
	}
	x.amend(kind, next)
}

func (x *tx) remove(kind api.Kind, old Record) {
	delete(x.quiet, Key{kind, old.GetId()})
	x.txn.delete(kind, old.GetId())
	if kind == api.Kind_KIND_TASK {
		x.shift(as[*api.Task](old), nil)
		if id := old.(*api.Task).GetServiceId(); x.find(api.Kind_KIND_SERVICE, id) == nil {
			x.s.specs.Forget(id)
		}
	}
	x.added[kind]--
	x.written[Key{kind, old.GetId()}] = nil
}

func (x *tx) cluster() *api.Cluster {
	return x.txn.cluster()
}

// version returns the apply version in force. See warden.ApplyVersion.
func (x *tx) version() uint32 { return x.rules }
