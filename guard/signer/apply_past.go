package signer

import (
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"warden/api"
	"warden/guard"
	"warden/internal/records"
)

// periodicDelay is the restart delay from which a service may well have no task between two runs.
const periodicDelay = 10 * time.Second

// past is what a plan knows of the events that no charter records: scaling, the end of a job, and
// automatic rollbacks. The managers' records show them, unless the managers were restored or are
// new. During the hold, the nodes still run what they ran when the managers were lost.
//
// The past only chooses among listed orders and numbers of replicas. A manager can choose both
// anyway, so a lie gains nothing.
type past struct {
	// signed has the entry that has made each service's newest order the newest.
	signed map[string]*api.CharterEntry
	// nodes is the number of the zone's nodes. silent names those without a usable statement.
	nodes  int
	silent []string
	// forgotten is true if the managers may lack events that have happened.
	forgotten bool

	// The next two fields are set only during the hold. runs has the newest order that a task of
	// each service runs. All nodes have the entries up to seen, which is 0 if a node is silent.
	runs map[string]*guard.Order
	seen uint64
}

func (p *Plan) readPast(ctx context.Context) (*past, error) {
	s := &past{signed: map[string]*api.CharterEntry{}, runs: map[string]*guard.Order{}}
	for _, signed := range p.zone.entries {
		e := decode(signed)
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
			if o := p.charter.Order(guard.HashOf(t.Order.GetHash())); p.Held && o != nil && p.charter.Newer(o, s.runs[o.Service]) {
				s.runs[o.Service] = o
			}
		}
	}
	// If nothing runs at all, a reboot or the offline limit has stopped the tasks.
	if len(s.runs) > 0 {
		s.seen = seen
	}
	if len(ahead) > 0 {
		p.warn("these nodes have more entries than the folder, so update the folder from version control first: %s", strings.Join(ahead, ", "))
	}
	return s, nil
}

// witnessed reports whether all nodes have said what they run, and had the service's newest order.
func (s *past) witnessed(service string) bool { return s.signed[service].GetNumber() <= s.seen }

// order returns the order that a service is to have: the newest, unless that one was rolled back.
// has is the order of the stored service. Both may be nil.
func (s *past) order(ctx context.Context, p *Plan, stored *api.Service, has *guard.Order, name string) (*guard.Order, error) {
	last, runs := newest(p.charter, name), s.runs[name]
	var older *guard.Order
	var why string
	switch {
	case runs == last || has == last && runs == nil || last.Err != nil:
	case runs != nil && runs.Err == nil && s.witnessed(name):
		older, why = runs, "the nodes run only that order, as after a rollback"
	case has != last && has != nil && !p.charter.Newer(runs, has):
		undone, err := s.rolledBack(ctx, p, stored, last)
		if err != nil {
			return nil, err
		}
		if undone {
			older, why = has, "the newest order was rolled back"
		}
	}
	if older == nil {
		return last, nil
	}
	p.warn("service %[1]s is to keep the older order %[2]s, because %[3]s. `wardenctl service rollback --order %[2]s %[1]s` signs that choice, "+
		"and `wardenctl service update %[1]s` deploys the newest order", name, older.Hash.Short(), why)
	return older, nil
}

// rolledBack reports whether a service with an older order has already had its newest order. The
// status of its update says so until the next rotation, and its ended tasks say so until they are
// pruned. Otherwise the update to the newest order was interrupted.
func (s *past) rolledBack(ctx context.Context, p *Plan, stored *api.Service, last *guard.Order) (tried bool, err error) {
	entry, status := s.signed[last.Service], stored.UpdateStatus
	back := []api.UpdateState{api.UpdateState_UPDATE_ROLLING_BACK, api.UpdateState_UPDATE_ROLLBACK_PAUSED, api.UpdateState_UPDATE_ROLLED_BACK}
	if slices.Contains(back, status.GetState()) && entry.Number <= p.has && entry.TimeNs <= status.StartedNs {
		return true, nil
	}
	// A task of an order that was signed once more, as by `service rollback`, proves nothing.
	again := slices.ContainsFunc(entry.Remove.GetOrders(), func(o *api.OrderLine) bool { return guard.HashOf(o.Hash) == last.Hash })
	err = records.Browse(ctx, p.control, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Services: []string{stored.Id}, Whole: true}, func(o *api.Object) {
		t := o.GetTask()
		if again && t.GetMeta().GetCreatedNs() < entry.TimeNs {
			return
		}
		tried = tried || guard.Covers(last.Spec.Task, t.GetSpec()) && !guard.Covers(last.Spec.Task, stored.Spec.Task)
	})
	return tried, err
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

// warnOfGaps warns if neither the managers nor the nodes can tell what has happened.
func (s *past) warnOfGaps(p *Plan) {
	const gap = "a service that was scaled to 0 or rolled back automatically starts with its newest order"
	switch {
	case s.nodes == 0:
		p.warn("a charter records only signed changes, so " + gap + "; --scale SERVICE=0 keeps it stopped")
	case p.Held && len(s.silent) > 0:
		p.warn("these nodes did not say what they run, so "+gap+"; approve or remove them first: %s", strings.Join(s.silent, ", "))
	case s.forgotten && s.seen == 0:
		p.warn("the managers have missed changes, so " + gap + "; --scale SERVICE=0 keeps it stopped")
	}
}
