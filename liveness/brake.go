package liveness

import (
	"maps"
	"time"

	"warden/api"
)

// If most workers of a zone fall silent together, the cause is more likely the network than the
// hosts. Replacing their tasks would end healthy tasks, and crowd the few nodes that still answer.
// The brake slows that down:
//
//   - The brake catches the silent workers of a zone if at least two have fallen silent within a
//     minute (see together), and they outnumber the workers that answer. It also catches the
//     workers of all zones if none of them answers.
//   - It holds the tasks of a caught worker for brakeTime, and then lets a few workers go in each
//     brakeStep. While no worker of the zone answers, it lets none go.
//   - When a caught worker returns, the others are awaited for returnTime, because they do not all
//     dial at once. After that, the brake opens if the caught workers are no majority any more.
//
// Managers do not count. They can answer while no worker reaches them.
const (
	together     = time.Minute
	brakeTime    = 5 * time.Minute
	brakeStep    = 10 * time.Second
	brakeDivisor = 100 // each step lets one in this many caught workers go, and at least one
	returnTime   = 30 * time.Second
)

// worker is what the brake knows about a worker at one moment.
type worker struct {
	id, zone string
	heard    time.Time // the last answer, or the start of the term
	silent   bool      // the worker has missed heartbeats, although it may not be down yet
	down     bool
}

// catch describes a worker that the brake has caught.
type catch struct {
	since    time.Time // when the worker fell silent, also under an earlier leader
	hasTasks bool
	absence  api.Absence
}

// brake decides which silent workers may have their tasks replaced. It reads no clock and does no
// I/O. The zero value is ready to use.
type brake struct {
	silent  map[string]bool      // the workers that were silent at the last call, by ID
	down    map[string]bool      // the same for the workers that were down
	caught  map[string]catch     // by ID
	awaited time.Time            // until when the caught workers are awaited
	stepped map[string]time.Time // by zone: when the brake last let workers go
}

// census counts the workers of a zone, or of the cluster.
type census struct {
	answering int
	newest    time.Time // when the last of the newly silent workers last answered
	recent    int       // silent workers that fell silent together with that worker
	caught    int
}

// fellWith reports whether w fell silent together with a worker that has just fallen silent.
func (c *census) fellWith(w worker) bool {
	return w.silent && !c.newest.IsZero() && c.newest.Sub(w.heard) <= together
}

// outnumber reports whether so many silent workers are a reason to brake.
func (c *census) outnumber(silent int) bool { return silent >= 2 && silent > c.answering }

// judge updates the verdicts, and reports whether one may have changed. released is the time of the
// last release by an admin. history returns a catch without a verdict for a worker. The cost is
// linear in the number of workers.
func (b *brake) judge(workers []worker, history func(worker) catch, released, now time.Time) (changed bool) {
	all, zones, silent := &census{}, map[string]*census{}, map[string]bool{}
	count := func(f func(worker, *census)) {
		for _, w := range workers {
			if zones[w.zone] == nil {
				zones[w.zone] = &census{}
			}
			f(w, all)
			f(w, zones[w.zone])
		}
	}
	count(func(w worker, c *census) {
		if !w.silent {
			c.answering++
		} else if silent[w.id] = true; !b.silent[w.id] {
			c.newest = later(c.newest, w.heard)
		}
	})
	count(func(w worker, c *census) {
		if c.fellWith(w) {
			c.recent++
		}
	})
	caught, down := map[string]catch{}, map[string]bool{}
	for _, w := range workers {
		if w.down {
			down[w.id] = true
		}
		old, was := b.caught[w.id]
		switch zone := zones[w.zone]; {
		case was && !w.silent:
			b.awaited = now.Add(returnTime)
		case was:
			caught[w.id] = old
		case zone.fellWith(w) && zone.outnumber(zone.recent), all.fellWith(w) && all.answering == 0 && all.outnumber(all.recent):
			c := history(w)
			if !b.down[w.id] { // A replacement that has begun goes on.
				c.absence = api.Absence_ABSENCE_BRAKED
			}
			caught[w.id] = c
		}
	}
	maps.DeleteFunc(caught, func(_ string, c catch) bool { return !c.since.After(released) })
	count(func(w worker, c *census) {
		if _, is := caught[w.id]; is {
			c.caught++
		}
	})
	b.decide(workers, caught, all, zones, now)
	changed = !maps.Equal(b.caught, caught) || !maps.Equal(b.silent, silent)
	b.silent, b.down, b.caught = silent, down, caught
	return changed
}

// decide gives each caught worker its verdict, and removes those for which the brake opens.
func (b *brake) decide(workers []worker, caught map[string]catch, all *census, zones map[string]*census, now time.Time) {
	maps.DeleteFunc(b.stepped, func(_ string, at time.Time) bool { return now.Sub(at) >= brakeStep })
	gone := map[string]int{} // by zone: the workers that this call has let go
	for _, w := range workers {
		c, is := caught[w.id]
		if !is {
			continue
		}
		zone := zones[w.zone]
		_, paused := b.stepped[w.zone]
		switch {
		case now.Before(b.awaited):
			if c.absence.Held() {
				c.absence = api.Absence_ABSENCE_AWAITED
			}
		case !zone.outnumber(zone.caught) && (all.answering > 0 || !all.outnumber(all.caught)):
			delete(caught, w.id)
			continue
		case !c.absence.Held(): // It was let go, and still counts against the workers that answer.
		case zone.answering > 0 && c.hasTasks && now.Sub(c.since) >= brakeTime && !paused && gone[w.zone] < max(1, zone.caught/brakeDivisor):
			c.absence = api.Absence_ABSENCE_UNSPECIFIED
			gone[w.zone]++
		default:
			c.absence = api.Absence_ABSENCE_BRAKED
		}
		caught[w.id] = c
	}
	for zone := range gone {
		if b.stepped == nil {
			b.stepped = map[string]time.Time{}
		}
		b.stepped[zone] = now
	}
}

// absence returns the verdict on a worker that is down. A worker that the brake has not seen silent
// yet is awaited until the next call of judge.
func (b *brake) absence(id string) api.Absence {
	if !b.silent[id] {
		return api.Absence_ABSENCE_AWAITED
	}
	return b.caught[id].absence
}
