package store

import (
	"fmt"

	"github.com/hashicorp/go-memdb"

	"warden"
	"warden/api"
)

// tx is the application of one command.
type tx struct {
	s        *State
	base     *memdb.Txn // the state before the command; reading it costs less than reading txn, which copies what it wrote then
	txn      *memdb.Txn
	index    uint64
	now      int64 // effective command time
	cmd      *api.Command
	versions []uint64
	written  map[Key]Record            // the records that changed; nil: removed
	added    map[api.Kind]int          // records that came, less those that went
	after    []func() error            // checks of the whole, run once all operations are done
	uses     map[string]int            // uses of tokens that the command takes and no new node has claimed yet
	loads    map[string]load           // of the nodes that the command places tasks on, before it
	shifts   map[string]load           // what the command has changed of the load of nodes
	spread   map[string]map[string]int // by service, then by node: see copies
	genesis  bool                      // no cluster existed before this command
	rules    uint32                    // see version
	quiet    map[Key]bool              // records of written whose change concerns nobody
	holders  map[Key]*holder           // nodes and networks that the command gives addresses of
	usedUp   bool                      // no further block of addresses is free
	company  company                   // see separate
	moments  moments                   // at which tasks of the command come to states
	cursors
}

// load is what the tasks that a node holds add up to.
type load struct {
	tasks                 int
	nanoCPUs, memoryBytes int64
}

// plus returns l with the task counted in, or out with sign -1.
func (l load) plus(t *api.Task, sign int) load {
	l.tasks += sign
	l.nanoCPUs += int64(sign) * t.GetSpec().GetResources().GetReserveNanoCpus()
	l.memoryBytes += int64(sign) * t.GetSpec().GetResources().GetReserveMemoryBytes()
	return l
}

// load returns what the node holds now, which costs a pass over its tasks once per command.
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

// shift notes that a task changes from old to next; either may be nil.
func (x *tx) shift(old, next *api.Task) {
	if old.GetNodeId() != "" && old.Holds() {
		x.shifts[old.GetNodeId()] = x.shifts[old.GetNodeId()].plus(old, -1)
	}
	if next.GetNodeId() != "" && next.Holds() {
		x.shifts[next.GetNodeId()] = x.shifts[next.GetNodeId()].plus(next, 1)
	}
	x.company.shift(old, next)
	if len(x.spread) == 0 {
		return
	}
	if on := x.spread[old.GetServiceId()]; on != nil && old.Holds() {
		on[old.GetNodeId()]--
	}
	if on := x.spread[next.GetServiceId()]; on != nil && next.Holds() {
		on[next.GetNodeId()]++
	}
}

// copies returns how many tasks of the service the nodes hold now, which costs a pass over its tasks once per command.
func (x *tx) copies(serviceID string) map[string]int {
	on := x.spread[serviceID]
	if on != nil {
		return on
	}
	on = make(map[string]int)
	for t := range each[*api.Task](x.txn, api.Kind_KIND_TASK, byService+"_prefix", serviceID) {
		if t.Holds() {
			on[t.GetNodeId()]++
		}
	}
	x.spread[serviceID] = on
	return on
}

func newTx(s *State, txn *memdb.Txn, index uint64, now int64, cmd *api.Command) *tx {
	x := &tx{s: s, base: s.db.Txn(false), txn: txn, index: index, now: now, cmd: cmd, written: map[Key]Record{}, added: map[api.Kind]int{},
		uses: map[string]int{}, loads: map[string]load{}, shifts: map[string]load{}, spread: map[string]map[string]int{}, quiet: map[Key]bool{}, holders: map[Key]*holder{}, moments: moments{}, cursors: s.cursors}
	x.genesis, x.rules = x.cluster() == nil, x.cluster().GetApplyVersion()
	for _, o := range cmd.GetOperations() {
		if u := o.GetUseToken(); u != nil {
			x.uses[u.GetTokenId()]++
		}
	}
	return x
}

// run applies the operations in their order. What a manager passed on a moment before its eviction, and comes after that in the
// log, is refused: a token that it minted there would outlive the revocation of all.
func (x *tx) run() error {
	if via := x.cmd.GetActor().GetVia(); via != "" && x.find(api.Kind_KIND_TOMBSTONE, via) != nil {
		return warden.Errorf(warden.CodeEvicted, "applying a command", "it came through node %s, which was removed", warden.Clip(via))
	}
	for _, o := range x.cmd.GetOperations() {
		var version uint64
		var err error
		switch of := o.GetOf().(type) {
		case *api.Operation_Put:
			version, err = x.put(of.Put)
		case *api.Operation_Delete:
			err = x.delete(of.Delete)
		case *api.Operation_UseToken:
			err = x.useToken(of.UseToken.GetTokenId())
		case *api.Operation_ReportTask:
			x.reportTask(of.ReportTask)
		case *api.Operation_DescribeNode:
			x.describeNode(of.DescribeNode)
		case *api.Operation_AdvanceUpdate:
			if x.version() < 2 {
				return errUnknownOperation
			}
			x.advanceUpdate(of.AdvanceUpdate)
		case *api.Operation_RollBack:
			if x.version() < 4 {
				return errUnknownOperation
			}
			version, err = x.rollBack(of.RollBack)
		case *api.Operation_Rebalance:
			if x.version() < 4 {
				return errUnknownOperation
			}
			version, err = x.rebalance(of.Rebalance)
		case *api.Operation_CountNodes:
			if x.version() < 4 {
				return errUnknownOperation
			}
			x.countNodes(of.CountNodes)
		case *api.Operation_WithdrawJoin:
			if x.version() < 2 {
				return errUnknownOperation
			}
			err = x.withdrawJoin(of.WithdrawJoin.GetNodeId())
		case *api.Operation_ResetTime:
			if x.version() < warden.ResetTimeVersion {
				return errUnknownOperation
			}
			err = x.resetTime()
		default:
			return errUnknownOperation
		}
		if err != nil {
			return err
		}
		x.versions = append(x.versions, version)
	}
	for _, check := range x.after {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

var errUnknownOperation = warden.Errorf(warden.CodeInvalid, "applying a command", "an operation has an unknown kind")

func (x *tx) put(p *api.Put) (uint64, error) {
	kind, next := Unwrap(p.GetObject())
	if next == nil || x.unknown(kind) {
		return 0, warden.Errorf(warden.CodeInvalid, "putting an object", "it is empty")
	}
	op := "putting " + Noun(kind) + " " + warden.Clip(next.GetId())
	old := x.find(kind, next.GetId())
	switch {
	case old != nil && p.GetExpect() == 0:
		return 0, warden.Errorf(warden.CodeExists, op, "it exists already")
	case old == nil && p.GetExpect() != 0:
		return 0, warden.Errorf(warden.CodeConflict, op, "it was removed; version %d was expected", p.GetExpect())
	case old != nil && old.GetMeta().GetVersion() != p.GetExpect():
		return 0, warden.Errorf(warden.CodeConflict, op, "it has version %d; version %d was expected", old.GetMeta().GetVersion(), p.GetExpect())
	}
	if err := x.rule(kind, old, next); err != nil {
		return 0, warden.Wrap(op, err)
	}
	return x.store(kind, old, next), nil
}

func (x *tx) delete(d *api.Delete) error {
	noun := Noun(d.GetKind())
	if x.unknown(d.GetKind()) {
		noun = fmt.Sprint(int(d.GetKind()))
	}
	op := "removing " + noun + " " + warden.Clip(d.GetId())
	old := x.find(d.GetKind(), d.GetId())
	switch {
	case old == nil:
		return warden.Errorf(warden.CodeNotFound, op, "it does not exist")
	case old.GetMeta().GetVersion() != d.GetExpect():
		return warden.Errorf(warden.CodeConflict, op, "it has version %d; version %d was expected", old.GetMeta().GetVersion(), d.GetExpect())
	}
	if err := x.ruleDelete(d.GetKind(), old); err != nil {
		return warden.Wrap(op, err)
	}
	x.remove(d.GetKind(), old)
	return nil
}

// unknown reports whether the rules in force do not know the kind. Managers of older versions do not either, and all must give one answer.
func (x *tx) unknown(kind api.Kind) bool {
	return kind > api.Kind_KIND_EXPOSURE && x.version() < 3 || kind > api.Kind_KIND_ADDRESS_BLOCK && x.version() < 4
}

// find returns the record, or nil.
func (x *tx) find(kind api.Kind, id string) Record {
	if kind <= api.Kind_KIND_UNSPECIFIED || kind > kinds[len(kinds)-1] || id == "" {
		return nil
	}
	if r, ok := x.written[Key{kind, id}]; ok {
		return r
	}
	raw, err := x.base.First(table(kind), byID, id)
	must(err)
	if raw == nil {
		return nil
	}
	return raw.(Record)
}

// store writes next, which nobody shares, over old, and returns its version.
func (x *tx) store(kind api.Kind, old, next Record) uint64 {
	m := &api.Meta{Version: 1, Index: x.index, CreatedNs: x.now, UpdatedNs: x.now}
	if old == nil {
		x.added[kind]++
	} else {
		m.Version, m.CreatedNs = old.GetMeta().GetVersion()+1, old.GetMeta().GetCreatedNs()
	}
	setMeta(next, m)
	if c := as[*api.Cluster](next); c != nil {
		x.rules = c.GetApplyVersion()
	}
	if kind == api.Kind_KIND_TASK {
		x.s.specs.share(as[*api.Task](old), next.(*api.Task))
		x.shift(as[*api.Task](old), next.(*api.Task))
	}
	must(x.txn.Insert(table(kind), next))
	x.written[Key{kind, next.GetId()}] = next
	return m.Version
}

// amend writes next in the place of the record with its ID. Its meta stays: what the cluster notes by itself is no change that an operator's
// has to be made anew for.
func (x *tx) amend(kind api.Kind, next Record) {
	must(x.txn.Insert(table(kind), next))
	x.written[Key{kind, next.GetId()}] = next
}

// mark is amend for what concerns the apply alone: no watcher hears of it.
func (x *tx) mark(kind api.Kind, next Record) {
	key := Key{kind, next.GetId()}
	if _, told := x.written[key]; !told {
		x.quiet[key] = true
	}
	x.amend(kind, next)
}

func (x *tx) remove(kind api.Kind, old Record) {
	delete(x.quiet, Key{kind, old.GetId()})
	must(x.txn.Delete(table(kind), old))
	if kind == api.Kind_KIND_TASK {
		x.shift(as[*api.Task](old), nil)
		if id := old.(*api.Task).GetServiceId(); x.find(api.Kind_KIND_SERVICE, id) == nil {
			x.s.specs.forget(id)
		}
	}
	x.added[kind]--
	x.written[Key{kind, old.GetId()}] = nil
}

func (x *tx) cluster() *api.Cluster {
	return first[*api.Cluster](x.txn, api.Kind_KIND_CLUSTER, byID+"_prefix", "")
}

// version returns which rules are in force: see warden.ApplyVersion.
func (x *tx) version() uint32 { return x.rules }
