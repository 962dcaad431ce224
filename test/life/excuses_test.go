package life

import (
	"slices"

	"warden/test/bed"
)

// path is the way of packets from one host to another.
type path struct{ from, to *bed.Host }

func paths(from, to []*machine) (all []path) {
	for _, f := range from {
		for _, t := range to {
			if f != t {
				all = append(all, path{f.Host, t.Host})
			}
		}
	}
	return all
}

// excuses says what the events of one episode explain. An excuse lasts until the cluster has
// settled, so that no verdict depends on the speed of the machine. Excuses follow from the events
// and the manual, never from what the product reports.
type excuses struct {
	lost     map[*machine]bool // the host was switched off or removed, with its tasks
	joins    map[*machine]bool // the removed host ends its old tasks, and joins again
	silent   map[*machine]bool // the worker may have had no manager
	away     map[*machine]bool // the worker may have been silent while others of its zone were not
	full     map[*machine]bool
	reloaded map[*machine]bool // the host has lacked Warden's table for a moment
	apart    map[path]bool     // has both directions, even if only one was cut
	updated  map[*service]bool
	stopped  map[*service]bool // all tasks may have been stopped at once
	// backups and moves of the database's volume, which hinder each other
	copies int

	managers bool // something happened to a manager, so commands may fail
	visits   bool // the operator has work on workers, so commands may fail
	rows     bool // a command said that the database loses its volume
	oldData  bool // the target of a move may have the data of an earlier database
	restored bool // the cluster went back to a password that the server may have forgotten
	hurried  bool // an eviction or a jump of the time lets rounds begin without the silent nodes

	egress *bait // the egress list has allowed this forbidden port
}

func newExcuses() excuses {
	set := func() map[*machine]bool { return map[*machine]bool{} }
	return excuses{lost: set(), joins: set(), silent: set(), away: set(), full: set(), reloaded: set(), apart: map[path]bool{},
		updated: map[*service]bool{}, stopped: map[*service]bool{}}
}

// excuse adds the excuses that follow from the present state of the hosts and their paths.
func (s *story) excuse() {
	x := &s.excuses
	linked := func(a, b *machine) bool { return s.cuts[path{a.Host, b.Host}]+s.cuts[path{b.Host, a.Host}] == 0 }
	for _, a := range s.all {
		x.full[a] = x.full[a] || a.isFull
		for _, b := range s.all {
			if !linked(a, b) {
				x.apart[path{a.Host, b.Host}] = true
			}
		}
	}
	// A manager may serve nodes if it is part of a majority. It certainly serves them if it also
	// has disk space and a correct clock, and reaches each manager that may be the leader.
	running := filter(s.managers, func(m *machine) bool { return !m.isAbsent })
	mayServe := filter(running, func(m *machine) bool {
		return slices.ContainsFunc(running, func(o *machine) bool { return o != m && linked(m, o) })
	})
	serve := filter(mayServe, func(m *machine) bool {
		return !m.isFull && !m.isSkewed && !slices.ContainsFunc(mayServe, func(o *machine) bool { return !linked(m, o) })
	})
	x.managers = x.managers || len(serve) < len(s.managers)

	reaches := func(w *machine, managers []*machine) bool {
		return !w.isAbsent && slices.ContainsFunc(managers, func(m *machine) bool { return linked(w, m) })
	}
	for _, w := range s.workers {
		// A wrong clock can make a worker refuse the certificates of all managers.
		if w.isSkewed || !reaches(w, serve) {
			x.silent[w] = true
			x.away[w] = x.away[w] || slices.ContainsFunc(s.members(w.zone), func(o *machine) bool { return o != w && reaches(o, mayServe) })
		}
	}
}

// explainsEnd says whether the events explain that a task has ended.
func (s *story) explainsEnd(t task, f facts) bool {
	x := s.excuses
	switch {
	case x.lost[t.host], x.updated[t.service], x.joins[t.host] && !f.isNew[t]:
		return true
	case t.service.hasVolume:
		return x.full[t.host] // Redis exits if it cannot write.
	case !t.service.canMove():
		return false
	case x.away[t.host]:
		return true
	}
	// A replacement is stopped if the original task comes back.
	return f.isNew[t] && slices.ContainsFunc(s.workers, func(w *machine) bool { return x.away[w] && f.ranOn(t.service, w) })
}

// explainsFailedCopy says whether the events explain that a backup or a move has failed.
func (s *story) explainsFailedCopy() bool {
	x := s.excuses
	return x.managers || x.oldData || x.copies > 1 || slices.ContainsFunc(s.workers, func(w *machine) bool {
		isCut := slices.ContainsFunc(s.managers, func(m *machine) bool { return x.apart[path{w.Host, m.Host}] })
		return w.zone == db.zone && (isCut || x.silent[w] || x.full[w])
	})
}

// explainsFailure says whether the events explain that a call on a route has failed.
func (s *story) explainsFailure(r *route, f facts) bool {
	x := s.excuses
	if x.lost[r.via] || x.joins[r.via] || x.reloaded[r.via] || x.stopped[r.service] {
		return true
	}
	// A node without a manager does not learn that tasks have been replaced.
	if x.silent[r.via] && slices.ContainsFunc(f.ended, func(t task) bool { return t.service == r.service }) {
		return true
	}
	return slices.ContainsFunc(s.workers, func(w *machine) bool {
		return f.ranOn(r.service, w) && (x.lost[w] || x.reloaded[w] || x.apart[path{r.via.Host, w.Host}] || x.full[w] && r.service.hasVolume)
	})
}
