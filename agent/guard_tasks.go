package agent

import (
	"cmp"
	"time"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/guard/ledger"
	"warden/internal/sensitive"
	"warden/taskspec"
)

// On a guarded node, no record of a manager reaches a task. The node builds its own record from a
// signed order, and takes from the manager only the fields that api/*.proto marks as checked or
// obeyed.

// putGuarded is like put, on a guarded node. It rejects a task that the charter does not cover.
// self describes this node. The caller holds mu.
func (a *Agent) putGuarded(claimed *api.Task, self *api.NodeDescription) {
	t := a.tasks[claimed.GetId()]
	var record *api.Task
	var err error
	if t == nil {
		record, err = a.vet(claimed, self)
	} else {
		record, err = t.amend(claimed)
	}
	record.Meta, record.DesiredState = &api.Meta{Index: claimed.GetMeta().GetIndex()}, claimed.GetDesiredState()
	record.ExpectedVolumes = claimed.GetExpectedVolumes()
	record.NextImage = claimed.GetNextImage() // See checkNextImage.
	record.Status = &api.TaskStatus{State: claimed.GetStatus().GetState(), Ready: claimed.GetStatus().GetReady()}
	// The record of an old task comes only for the sake of its log, and its order may be gone.
	// Restored managers also send tasks that have run and are gone. The function put reports those
	// tasks as lost.
	mayRun := t == nil && record.Status.State < api.TaskState_TASK_STARTING || t != nil && !t.stopping && !t.status.GetState().Ended()
	if err != nil && record.DesiredState == api.TaskState_TASK_RUNNING && !record.Status.State.Ended() && mayRun {
		a.refuse(err, "task_id", record.Id)
		if t == nil {
			t = newTask(a, record.Id, record)
			t.status = &api.TaskStatus{State: api.TaskState_TASK_REJECTED, Message: "rejected", Error: reportable(err.Error()), TimeNs: time.Now().UnixNano()}
			a.tasks[t.id] = t
		}
	}
	a.put(record)
}

// vet returns the record of a new task. After an error, the record has no spec.
func (a *Agent) vet(claimed *api.Task, self *api.NodeDescription) (*api.Task, error) {
	record := &api.Task{Id: claimed.GetId(), NodeId: a.cfg.NodeID}
	charter := a.cfg.Guard.Charter()
	spec, orders, err := charter.Match(claimed.GetServiceName(), claimed.GetSpec())
	if err := cmp.Or(a.cfg.Guard.Trouble(), err); err != nil {
		return record, err
	}
	if spec.OwnNetwork() {
		if !charter.InPools(claimed.GetAddress()) {
			return record, invalid("the task's address %q is outside the address pools that the owners of zone %s have signed", warden.Clip(claimed.GetAddress()), charter.Zone())
		}
		record.Address = claimed.GetAddress()
	}
	record.ServiceId, record.Slot, record.Refreshes = claimed.GetServiceId(), claimed.GetSlot(), claimed.GetRefreshes()
	record.ServiceName, record.Spec = orders[0].Service, spec
	record.Node = &api.TaskNode{Hostname: self.GetHostname(), Os: self.GetOs(), Arch: self.GetArch()}
	// The node holds secrets only as the manager sent them, so a login can reveal nothing.
	record.Login = claimed.GetLogin()
	if spec.GetTimeoutNs() != 0 { // The ledger keeps this time, so no manager can prolong the task.
		record.RunningNs = time.Now().UnixNano()
	}
	if orders[0].Spec.Mode.Global() {
		record.OnlyNode = a.cfg.NodeID
	}
	return record, nil
}

// amend returns the next record of a task that the node knows. Only the grace period and the
// versions of files that are replaced in place can change. After an error, nothing changes. The
// caller holds Agent.mu.
func (t *task) amend(claimed *api.Task) (*api.Task, error) {
	record := api.Shallow(cmp.Or(t.record, t.signed.Task, &api.Task{Id: t.id}))
	charter := t.a.cfg.Guard.Charter()
	spec, _, err := charter.Match(record.ServiceName, claimed.GetSpec())
	if err != nil {
		return record, err
	}
	// Changed compares the IDs of files, which the manager chooses, so Covers compares their names.
	if api.Changed(spec, record.Spec) || !guard.Covers(spec, api.Refreshed(spec, record.Spec)) || !api.MayRefresh(record.Spec, api.Refreshed(spec, record.Spec)) {
		return record, invalid("task %s has started with another spec", t.id)
	}
	record.Spec, record.Refreshes = api.Shallow(api.Refreshed(spec, record.Spec)), claimed.GetRefreshes()
	record.Spec.StopGraceNs = spec.StopGraceNs
	return record, nil
}

// checkSigned checks the record once more, right before the task starts. From then on the task
// counts as running the record. The caller holds Agent.mu.
func (t *task) checkSigned(record *api.Task) error {
	l := t.a.cfg.Guard
	if l == nil {
		return nil
	}
	// An allowance must come from the same charter as the order, and obeyCharter may lag behind.
	charter := l.Charter()
	t.a.takeRules(charter.Rules())
	orders, err := t.binding(record).Covered(charter)
	if err = cmp.Or(l.Trouble(), err); err == nil {
		_, err = t.checkRoom(orders[0].Spec)
	}
	if err != nil {
		t.a.refuse(err, "task_id", t.id)
		return warden.Recode(warden.CodeInvalid, "", err)
	}
	return t.bind(record)
}

// binding returns the record together with the values that spec has just opened for the record.
func (t *task) binding(record *api.Task) ledger.Binding {
	return ledger.Binding{Task: record, Values: guard.Sum(t.opened)}
}

// bind notes that the task runs the record. The caller holds Agent.mu.
func (t *task) bind(record *api.Task) error {
	if t.a.cfg.Guard == nil {
		return nil
	}
	t.signed = t.binding(record)
	t.obey(t.a.cfg.Guard.Charter()) // An entry may have arrived during a refresh.
	return warden.Wrap("recording the task's order", t.a.cfg.Guard.Bind(t.signed))
}

// checkRoom enforces the order's limit of tasks on one node. soon reports that a task which counts
// towards the limit is stopping. The caller holds Agent.mu.
func (t *task) checkRoom(order *api.ServiceSpec) (soon bool, err error) {
	limit, others := order.Placement.GetReplicasMaxPerNode(), uint32(0)
	if limit == 0 {
		return false, nil
	}
	for _, other := range t.a.tasks {
		if other != t && other.signed.GetServiceName() == order.Name && !other.status.GetState().Ended() {
			others++
			soon = soon || other.stopping
		}
	}
	if order.AnyOrderStartsFirst() {
		others /= 2 // Each task may run beside its successor.
	}
	if others >= limit {
		return soon, invalid("the signers have limited the tasks of service %s to %d on each node", order.Name, limit)
	}
	return soon, nil
}

// waitsForRoom reports whether the task's service has a limit for each node, and a task here that
// is still stopping. The caller holds Agent.mu.
func (t *task) waitsForRoom() (waits bool) {
	if l := t.a.cfg.Guard; l != nil {
		if _, orders, err := l.Charter().Match(t.record.GetServiceName(), t.record.GetSpec()); err == nil {
			waits, _ = t.checkRoom(orders[0].Spec)
		}
	}
	return waits
}

// obeyCharter takes the zone's rules from the charter, and stops the tasks that the charter does
// not cover. A node that waits for a charter keeps the tasks that it has started.
func (a *Agent) obeyCharter() {
	charter := a.cfg.Guard.Charter()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.takeRules(charter.Rules())
	a.logs.Rule(charter.Zone(), a.taskPolicy)
	for _, t := range a.tasks {
		t.obey(charter)
	}
}

// obey stops the task unless the charter covers it. The caller holds Agent.mu.
func (t *task) obey(charter *guard.Charter) {
	started := t.signed.Task != nil
	if t.stopping || t.status.GetState().Ended() || started && charter.Length() == 0 {
		return
	}
	_, err := t.signed.Covered(charter)
	if !started {
		_, _, err = charter.Match(t.record.GetServiceName(), t.record.GetSpec())
	}
	if err != nil {
		t.a.cfg.Logger.Info("stopping a task that the charter does not cover", "task_id", t.id, "reason", err)
		t.order(false)
	}
}

// open returns the value of a secret or config, given the bytes that a manager has sent for it. The
// name and the version come from a signed order. open wipes sent. Errors: CodeInvalid.
func (t *task) open(config bool, ref *api.SecretReference, sent sensitive.Bytes) (value sensitive.Bytes, err error) {
	defer sent.Wipe()
	l := t.a.cfg.Guard
	line := l.Charter().Value(config, ref.GetSecretName(), ref.GetVersion())
	if line == nil {
		return value, invalid("the charter does not list version %d of %s %s", ref.GetVersion(), guard.Noun(config), ref.GetSecretName())
	}
	t.opened = append(t.opened, line.Hash...)
	err = sent.Use(func(stored []byte) (err error) {
		value, err = l.Keys().Open(line, stored)
		return err
	})
	if err == nil && ref.GetTemplated() {
		err = value.Use(func(text []byte) error { return taskspec.CheckNoIDs(text, true) })
	}
	if err != nil {
		value.Wipe()
		t.a.refuse(err, "task_id", t.id)
	}
	return value, warden.Recode(warden.CodeInvalid, "", err)
}
