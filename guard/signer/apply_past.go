package signer

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"warden/api"
	"warden/guard"
	"warden/guard/internal/records"
)

// periodicDelay is the restart delay from which a service may well have no task between two runs.
const periodicDelay = 10 * time.Second

// past is what a plan knows of the events that no charter records: scaling, the end of a job, and
// automatic rollbacks. The managers' records show them, unless the managers were restored or are
// new. During the hold, the nodes still run what they ran when the managers were lost.
//
// These facts only decide which listed order and how many replicas a service gets. A manager can
// choose both anyway, so a manager gains nothing by lying about them.
type past struct {
	// signed has, for each service, the last entry that signed its newest order.
	signed map[string]*api.CharterEntry
	// nodes is the number of the zone's nodes. silent names those without a usable statement.
	nodes  int
	silent []string
	// forgotten is true if the managers may lack events that have happened.
	forgotten bool
	// busy has the services of which a node has a task, with or without a listed order.
	busy map[string]bool

	// The next two fields are set only during the hold. runs has the newest order that a task of
	// each service runs. All nodes have the entries up to seen, which is 0 if a node is silent.
	runs map[string]*guard.Order
	seen uint64
}

func (p *Plan) readPast(ctx context.Context) (*past, error) {
	s := &past{signed: map[string]*api.CharterEntry{}, runs: map[string]*guard.Order{}, busy: map[string]bool{}}
	for _, signed := range p.zone.entries {
		e := guard.EntryOf(signed)
		for _, o := range e.Add.GetOrders() {
			s.signed[o.Service] = e
		}
	}
	verdicts, err := p.zone.Verify(ctx, p.control, nil)
	if err != nil && !isNotFound(err) {
		return nil, err
	}
	s.nodes, s.forgotten = len(verdicts), p.Held || len(verdicts) == 0
	seen := uint64(math.MaxUint64)
	var ahead []string
	for _, v := range verdicts {
		if v.State == Ahead {
			ahead = append(ahead, v.Host)
		}
		if v.State != Current && v.State != Behind {
			s.silent, seen = append(s.silent, v.Host), 0
			continue
		}
		length := v.Statement.Report.GetLength()
		s.forgotten, seen = s.forgotten || length > p.has, min(seen, length)
		for _, t := range v.Statement.Tasks {
			s.busy[t.Order.GetService()] = true
			if o := p.charter.Order(guard.HashOf(t.Order.GetHash())); p.Held && o != nil && p.charter.Newer(o, s.runs[o.Service]) {
				s.runs[o.Service] = o
			}
		}
	}
	// If nothing runs at all, a reboot or the offline limit has stopped the tasks.
	if len(s.runs) > 0 {
		s.seen = seen
	}
	if p.Held && len(s.silent) > 0 {
		p.warn("the push cannot tell what these nodes run, and `wardenctl swarm resume` cannot ask a node that is not approved. "+
			"Approve or remove them first: %s", strings.Join(s.silent, ", "))
	}
	if len(ahead) > 0 {
		p.warn("these nodes have more entries than the folder, so update the folder from version control first: %s",
			strings.Join(ahead, ", "))
	}
	return s, nil
}

// witnessed reports whether all nodes have said what they run, and had the service's newest order.
func (s *past) witnessed(service string) bool { return s.signed[service].GetNumber() <= s.seen }

// order returns the order that a service is to have: the newest, unless that one was rolled back.
// has is the order of the stored service. Both may be nil.
func (s *past) order(ctx context.Context, p *Plan, stored *api.Service, has *guard.Order, name string) (*guard.Order, error) {
	last, runs := newest(p.charter, name), s.runs[name]
	if runs == last || last.Err != nil {
		return last, nil
	}
	nodesRunOlder := runs != nil && runs.Err == nil
	if nodesRunOlder && s.witnessed(name) {
		p.warnOfOlder(runs, "the nodes run only that order, as after a rollback")
		return runs, nil
	}
	managersHaveOlder := has != nil && has != last
	// If the nodes run a later order than the managers have, the managers' order does not come from
	// a rollback.
	nodesAreAhead := p.charter.Newer(runs, has)
	if !managersHaveOlder || nodesAreAhead {
		return last, nil
	}
	why, err := s.whyOlder(ctx, p, stored, last)
	if err != nil {
		return nil, err
	}
	if why == "" {
		return last, nil
	}
	p.warnOfOlder(has, why)
	return has, nil
}

// warnOfOlder says why a service does not get its newest order.
func (p *Plan) warnOfOlder(older *guard.Order, why string) {
	p.warn("service %[1]s stays at the older order %[2]s, because %[3]s. "+
		"`wardenctl service rollback --order %[2]s %[1]s` signs that choice, and `wardenctl service update %[1]s` deploys the newest order",
		older.Service, older.Hash.Short(), why)
}

// whyOlder says why a stored service keeps its older order instead of getting last, the newest one.
// It returns "" if the service should get last, because that update seems to have been interrupted.
func (s *past) whyOlder(ctx context.Context, p *Plan, stored *api.Service, last *guard.Order) (string, error) {
	entry := s.signed[last.Service]
	// The managers cannot have tried an order that they lack. The first entry of a chain is an
	// exception, because the managers may know its orders from the previous chain.
	if entry.Number > max(p.has, 1) {
		return "", nil
	}
	arrival, err := p.arrival(ctx, entry)
	if err != nil {
		return "", err
	}
	switch undone, err := p.rolledBack(ctx, stored, last, arrival.StoredNs); {
	case err != nil:
		return "", err
	case undone:
		return "the newest order was rolled back", nil
	case arrival.BeforeResume:
		// Only the nodes knew of such a rollback, and the resume has replaced their tasks.
		return "the newest order may have been rolled back before the cluster was restored", nil
	case stored.UpdateStatus.GetStartedNs() > arrival.StoredNs:
		p.warn("service %[1]s gets its newest order, but the managers may have forgotten a rollback of that order. "+
			"To keep an older order, take its hash from `wardenctl zone charter %[2]s`, "+
			"and run `wardenctl service rollback --order HASH %[1]s`",
			last.Service, p.zone.Name())
	}
	return "", nil
}

// arrival asks the managers when they got the orders of an entry. If they cannot say, arrival uses
// the time at which the entry was signed, or 0 for a first entry.
func (p *Plan) arrival(ctx context.Context, entry *api.CharterEntry) (*api.EntryArrival, error) {
	reply, err := p.control.ReadCharter(ctx, &api.ReadCharterRequest{Zone: p.zone.Name(), After: math.MaxUint64, ArrivalOf: entry.Number})
	switch {
	case err != nil && !isNotFound(err):
		return nil, err
	case reply.GetArrival() != nil:
		return reply.Arrival, nil
	case entry.Number == 1:
		return &api.EntryArrival{}, nil
	}
	return &api.EntryArrival{StoredNs: entry.TimeNs}, nil
}

// rolledBack reports whether the service was rolled back from the order last after sinceNs. The
// status of the service's update shows a rollback until the next rotation, and the ended tasks show
// it until they are pruned. Tasks from before sinceNs prove nothing, because an earlier release may
// have had the same task spec.
func (p *Plan) rolledBack(ctx context.Context, stored *api.Service, last *guard.Order, sinceNs int64) (bool, error) {
	status := stored.UpdateStatus
	if status.GetStartedNs() < sinceNs { // A rollback starts an update.
		return false, nil
	}
	// tried is true if a task of last was created after sinceNs. other is true if a task of the
	// service's previous spec does not match last. A rollback has then undone another order.
	var tried, other bool
	tasks := &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: []string{stored.Id}, Whole: true}
	err := records.Browse(ctx, p.control, tasks, func(o *api.Object) {
		if t := o.GetTask(); guard.Covers(last.Spec.Task, t.GetSpec()) {
			tried = tried || t.GetMeta().GetCreatedNs() >= sinceNs
		} else {
			other = other || t.GetSpecVersion()+1 == stored.SpecVersion
		}
	})
	back := []api.UpdateState{api.UpdateState_UPDATE_ROLLING_BACK, api.UpdateState_UPDATE_ROLLBACK_PAUSED, api.UpdateState_UPDATE_ROLLED_BACK}
	statusShowsIt := slices.Contains(back, status.GetState()) && !other
	tasksShowIt := tried && !guard.Covers(last.Spec.Task, stored.Spec.Task)
	return statusShowsIt || tasksShowIt, err
}

// wasIdle reports whether a service should get no replicas, because it was scaled to 0 or is a job
// that may have finished. Starting a task later is easy, but nothing undoes a second run of a job.
func (s *past) wasIdle(p *Plan, o *guard.Order, created bool, replicas uint64) bool {
	name, mode := o.Service, o.Spec.Mode
	switch {
	case s.runs[name] != nil || !s.forgotten || mode.Global():
		return false
	case mode.Job():
		p.warn("job %[1]s gets 0 replicas, because it may have run already. To run it: `wardenctl service scale %[1]s=%[2]d`", name, replicas)
	case created && s.witnessed(name) && o.Spec.Task.RestartDelayNs < int64(periodicDelay):
		p.warn("service %[1]s gets 0 replicas, because no node runs it. To start it: `wardenctl service scale %[1]s=%[2]d`", name, replicas)
	default:
		return false
	}
	return true
}

// warnOfGlobalJob warns of a global job that may have finished. It has no replicas that could be 0.
func (s *past) warnOfGlobalJob(p *Plan, o *guard.Order) {
	if mode := o.Spec.Mode; mode.Job() && mode.Global() && s.forgotten {
		p.warn("global job %[1]s runs on each node, even if it has run already. "+
			"To prevent that, delete the job with `wardenctl service rm %[1]s` %[2]s", o.Service, s.inTime(p))
	}
}

// warnOfStopped names the services of the backup that no node runs, and that the resume will start.
// They keep their replicas, because their tasks may have been on a host that was lost or rebooted.
func (s *past) warnOfStopped(p *Plan, steps []serviceStep) {
	if !p.Held || s.nodes == 0 || len(s.silent) > 0 {
		return
	}
	for _, step := range steps {
		name, mode := step.order.Service, step.order.Spec.GetMode()
		if _, chosen := p.Scale[name]; chosen || mode.Global() || mode.Job() {
			continue
		}
		hasReplicasInBackup := step.stored != nil && step.replicas > 0
		if hasReplicasInBackup && !s.busy[name] {
			p.warn("no node runs service %[1]s, but it has replicas in the backup, so it starts at the resume. "+
				"If it was scaled to 0, push with `--scale %[1]s=0`", name)
		}
	}
}

// inTime says when a user can correct the result of the push before any task starts.
func (s *past) inTime(p *Plan) string {
	switch {
	case p.Held:
		return "after the push and before `wardenctl swarm resume`"
	case s.nodes == 0:
		return "after the push and before a node joins"
	}
	return "after the push. No task starts on a node that you have paused before the push"
}

// warnOfGaps warns if neither the managers nor the nodes can tell what has happened. It names the
// services for which that matters.
func (s *past) warnOfGaps(p *Plan, steps []serviceStep) {
	why := "the managers have missed changes"
	switch {
	case !s.forgotten || s.seen > 0:
		return
	case s.nodes == 0:
		why = "the zone has no nodes to ask"
	case p.Held && len(s.silent) > 0:
		why = "some nodes have not answered"
	}
	var started, newer []string
	for _, step := range steps {
		o := step.order
		unchanged := step.stored != nil && !step.updates
		if o.Err != nil || unchanged {
			continue
		}
		createdWithReplicas := step.stored == nil && step.replicas > 0 && !o.Spec.Mode.Global()
		if _, chosen := p.Scale[o.Service]; createdWithReplicas && !chosen {
			started = append(started, o.Service)
		}
		if orders := p.charter.Orders(o.Service); len(orders) > 1 && orders[0] == o {
			newer = append(newer, o.Service)
		}
	}
	if len(started) > 0 {
		p.warn("%s, so these services start even if they were scaled to 0: %s. "+
			"To keep one stopped, push with `--scale SERVICE=0`", why, strings.Join(started, ", "))
	}
	if len(newer) > 0 {
		p.warn("%s, so these services get their newest order even if it was rolled back automatically: %s. "+
			"To choose an older order from `wardenctl zone charter %s`, run `wardenctl service rollback --detach --order HASH SERVICE` %s",
			why, strings.Join(newer, ", "), p.zone.Name(), s.inTime(p))
	}
}
