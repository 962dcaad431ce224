package logforward

import (
	"slices"
	"time"
)

// Wipe drops the queued lines of removed tasks and the names of their services, in memory and on
// disk. The gaps stay: Troubles reports them, and each receiver is told which lines it lacks.
func (f *Forwarder) Wipe() {
	defer f.file.save(f.state)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cut = nil
	for destination, g := range f.gaps {
		f.gaps[destination] = gap{At: g.At}
	}
	if f.life == nil || !slices.ContainsFunc(f.removed, func(t *task) bool { return t.Wiped.IsZero() }) {
		return
	}
	for _, t := range f.removed {
		if !t.Wiped.IsZero() {
			continue
		}
		t.source = source{Task: t.Task, Zone: t.Zone, Own: t.Own, Facility: t.Facility, Reset: t.Reset, Wiped: time.Now()}
		if t.Reset.IsZero() {
			f.cfg.Logger.Warn("wiped a log before its end was forwarded", "task_id", t.Task)
		}
	}
	f.dropQueues()
}

// dropQueues ends all links, and so drops their lines. As after a restart of the daemon, each feed
// begins again after its last delivered line, and reports a gap if it has no log. The caller holds
// mu, and the Forwarder is started.
func (f *Forwarder) dropQueues() {
	for _, l := range f.links {
		l.cancel()
	}
	clear(f.links)
	for _, t := range f.all() {
		for destination, fd := range t.feeds {
			fd.cancel()
			f.startFeed(t, destination, *fd.delivered.Load())
		}
	}
}

// hasLeft reports whether the task was wiped, and the node is in another zone. No policy can
// withdraw the destinations of such a task, and the node may never reach them again. The caller
// holds mu.
func (f *Forwarder) hasLeft(t *task) bool {
	return !t.Wiped.IsZero() && f.zone != "" && f.zone != t.Zone
}

// expire gives up the gaps of an earlier zone that no receiver has taken within gapShown.
func (f *Forwarder) expire() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.removed = slices.DeleteFunc(f.removed, func(t *task) bool {
		if !f.hasLeft(t) || time.Since(t.Wiped) <= gapShown {
			return false
		}
		for _, fd := range t.feeds {
			fd.cancel()
		}
		return true
	})
}
