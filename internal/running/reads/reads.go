// Package reads finds the tasks that have read an earlier version of their identity's files, and
// have left a newer one unread. It watches the files with inotify, and speaks no protocol with a
// task. A read by any process of the task counts. The caller publishes the versions, tells the
// program about them, and reports the findings. A grace is the time that a task has to read a new
// version before that version counts as unread.
//
// Invariants:
//   - A version is watched before a task can open it, and each file costs at most one event.
//   - A finding rests only on a version that was watched all the time. After a gap in the watch,
//     the caller offers the present version again.
//   - If a program that has reloaded before misses its signal, the caller offers the version again.
//   - A finding ends only with a read, or while the node cannot watch. What the task has read is
//     kept in its tmpfs, for the next daemon.
//
// References: inotify(7).
package reads

import (
	"bytes"
	"time"

	"warden/executor"
	"warden/internal/chans"
)

const (
	// promptGrace is the time in which a program must read its files after a signal or a command.
	// A bundle always has this grace, because a change of the CA can be quick.
	promptGrace = 5 * time.Second
	// graceMax limits the grace of an SVID for a program that gets no signal and no command.
	graceMax = time.Minute
)

// kind says what a file holds.
type kind int

const (
	svid kind = iota
	bundle
	kinds
)

// Version is one version of a task's files. It never changes.
type Version struct {
	number  uint64 // rises with each version of the task, from 1
	content [kinds][]byte
}

// Task holds what one task has read. Safe for concurrent use.
type Task struct {
	w    *Watcher
	news chan struct{} // wakes Follow; capacity 1

	// The fields below are guarded by Watcher.mu.
	note
	newest, current *Version // the last version that was watched, and the last that was published
	offered         *Version // the last version that the program could have found, or nil
	grace           time.Duration
	prompted        bool // whether the program got a signal or a command for offered
	repeat          repeat

	adopted bool   // the note of an earlier daemon has yet to be loaded
	blind   bool   // reads can go unseen until the current version is watched again
	gap     uint64 // the number of the last version whose reads may have gone unseen
	trouble error  // why a watch could not be added
	saved   []byte // the note as it is in the tmpfs
}

// note is the part of a Task that outlasts the daemon.
type note struct {
	Read [kinds]read
	// Guessed is true if no read was seen, but the first one may have fallen into a gap. Read then
	// has the SVID that the task had at the end of the gap.
	Guessed bool
}

// read describes the newest version of one kind that a task has read.
type read struct {
	Content  []byte // nil if the task has read none
	Overdue  bool   // whether the task has left a newer version unread for its grace
	Reloaded bool   // whether the task has read more than one version
	// OnlyCompany is true if the task has read the company certificate that came with the SVID in
	// Content, and not that SVID.
	OnlyCompany bool `json:",omitzero"`

	number uint64    // 0 if an earlier daemon has seen the read
	due    time.Time // when the grace ends; zero if no newer version was offered
}

// Watch starts to watch a version that the task cannot open yet. It is the function for
// executor.IdentityFiles.Watch.
func (t *Task) Watch(v executor.IdentityVersion) {
	t.w.mu.Lock()
	defer t.w.mu.Unlock()
	if err := t.watch(v); err != nil {
		t.blind, t.trouble = true, err
		chans.Notify(t.news)
	}
}

func (t *Task) watch(v executor.IdentityVersion) error {
	number := uint64(1)
	if t.newest != nil {
		number += t.newest.number
	}
	t.newest = &Version{number, [kinds][]byte{v.SVID, v.Bundle}}
	return t.w.add(t, t.newest, v.Dir)
}

// Published records that the version last passed to Watch is in place, and returns that version.
func (t *Task) Published() *Version {
	t.w.mu.Lock()
	defer t.w.mu.Unlock()
	if t.current != nil && t.current != t.newest {
		t.w.remove(t, t.current.number) // A slow reader may still have the previous version open.
	}
	t.current, t.repeat.isOwed = t.newest, false
	return t.current
}

// Prompted starts the grace of a version for which the program has got its signal or its command.
func (t *Task) Prompted(v *Version) { t.offer(v, promptGrace, true) }

// Left starts the grace of a version that the program must find by itself. lifetime is that of the
// SVID.
func (t *Task) Left(v *Version, lifetime time.Duration) {
	t.offer(v, min(graceMax, lifetime/10), false)
}

func (t *Task) offer(v *Version, grace time.Duration, prompted bool) {
	t.w.mu.Lock()
	defer t.w.mu.Unlock()
	if v == nil || v.number <= t.gap {
		return
	}
	t.offered, t.grace, t.prompted = v, grace, prompted
	t.repeat.at = time.Time{}
	t.startGraces()
}

// startGraces starts the grace of each kind that the task has yet to read. A further version does
// not prolong a grace.
func (t *Task) startGraces() {
	defer chans.Notify(t.news)
	// A task that is never told about its files may not use them at all.
	if t.offered == nil || (t.Guessed && !t.prompted) {
		return
	}
	for k, grace := range [kinds]time.Duration{t.grace, promptGrace} {
		switch r := &t.Read[k]; {
		case !t.lacks(kind(k), t.offered):
			r.Overdue, r.due = false, time.Time{}
		case r.due.IsZero():
			r.due = time.Now().Add(grace)
		}
	}
}

// lacks reports whether the task's last read was of a version before v, and that version lacks a
// certificate of v. An earlier bundle that has all CAs of v is thus as good as v.
func (t *Task) lacks(k kind, v *Version) bool {
	r := t.Read[k]
	if r.Content == nil || r.number >= v.number {
		return false
	}
	for cert := range bytes.SplitAfterSeq(v.content[k], []byte("-----END CERTIFICATE-----\n")) {
		if !bytes.Contains(r.Content, cert) {
			return true
		}
	}
	return false
}

// saw records a read. company says that the file has the company certificate.
func (t *Task) saw(k kind, v *Version, company bool) {
	if t.Guessed {
		t.note = note{}
	}
	r := &t.Read[k]
	if v.number > r.number {
		hasReadBefore := r.Content != nil
		if !bytes.Equal(r.Content, v.content[k]) {
			*r = read{Content: v.content[k], OnlyCompany: company}
		}
		r.number, r.Reloaded = v.number, hasReadBefore
		t.startGraces()
	}
	if r.OnlyCompany && !company && bytes.Equal(r.Content, v.content[k]) {
		r.OnlyCompany = false
		chans.Notify(t.news)
	}
}

// Unsure reports whether the task may have read its present files unseen, or has missed its signal.
// The caller must then publish the files again, so that the program reads them.
func (t *Task) Unsure() bool {
	t.w.mu.Lock()
	defer t.w.mu.Unlock()
	if t.repeat.isOwed {
		return true
	}
	v := t.current
	return v != nil && v.number == t.gap && !t.Guessed && (t.lacks(svid, v) || t.lacks(bundle, v))
}

// Close ends the watch of the task. A later Follow resumes it.
func (t *Task) Close() {
	t.w.mu.Lock()
	defer t.w.mu.Unlock()
	t.blind = true
	t.w.forget(t)
}
