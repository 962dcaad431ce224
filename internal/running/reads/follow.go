package reads

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"time"

	"warden"
	"warden/executor"
)

// retryPause is the time between two attempts to watch a task again, or to save its note.
const retryPause = 10 * time.Second

// noteFile is the file among a task's notes that holds the note in JSON.
const noteFile = "reads.json"

// Report holds the findings about a task. The zero value means that there are none.
type Report struct {
	SVID        []byte // the newest SVID that the task has read, if it has left a newer one unread
	OnlyCompany bool   // whether the task has read only the company certificate that came with SVID
	Bundle      bool   // whether the newest bundle that the task has read lacks a CA
	Unwatched   string // why the node cannot tell
}

// Follow calls tell with the task's report, at once and whenever the report may have changed. It
// calls again when Unsure has become true. It returns when ctx ends, or if the task has no
// identity.
func (t *Task) Follow(ctx context.Context, task executor.Visitable, tell func(Report), again func()) {
	for {
		next, err := t.Look(ctx, task, tell, again)
		if warden.CodeOf(err) == warden.CodeNotFound {
			return
		}
		var due <-chan time.Time
		if !next.IsZero() {
			due = time.After(time.Until(next))
		}
		select {
		case <-t.news:
		case <-due:
		case <-ctx.Done():
			return
		}
	}
}

// Look is one round of Follow. It returns when the next round is due, or the zero time.
func (t *Task) Look(ctx context.Context, task executor.Visitable, tell func(Report), again func()) (next time.Time, err error) {
	t.w.mu.Lock()
	blind := t.blind
	t.w.mu.Unlock()
	if blind {
		if err = task.VisitIdentity(ctx, t.resume); err == nil && t.Unsure() {
			again()
		}
	}
	report, unsaved, next := t.review(time.Now())
	if err == nil && unsaved != nil {
		err = task.VisitIdentity(ctx, func(_ executor.IdentityVersion, notes string) error { return t.save(notes, unsaved) })
	}
	isMissed, nextCheck := t.checkSignal(time.Now())
	if isMissed {
		again()
	}
	if !nextCheck.IsZero() {
		next = earlier(next, nextCheck)
	}
	tell(report) // after the save, so that a restarted daemon does not take a finding back
	if err != nil {
		next = earlier(next, time.Now().Add(retryPause))
	}
	return next, err
}

// resume watches the current version after a gap.
func (t *Task) resume(current executor.IdentityVersion, notes string) error {
	t.w.mu.Lock()
	defer t.w.mu.Unlock()
	if t.adopted {
		t.adopted = false
		t.saved, _ = os.ReadFile(filepath.Join(notes, noteFile))
		if json.Unmarshal(t.saved, &t.note) != nil {
			// The daemon that started the task has seen no read, or was too old to watch.
			t.note = note{}
		}
	}
	t.trouble = t.watch(current)
	t.blind, t.current, t.gap, t.offered = t.trouble != nil, t.newest, t.newest.number, nil
	t.repeat.at = time.Time{}
	for k := range kinds {
		t.Read[k].Overdue, t.Read[k].due = t.Read[k].Overdue && t.lacks(k, t.current), time.Time{}
	}
	sawNothing := t.Guessed || (t.Read[svid].Content == nil && t.Read[bundle].Content == nil)
	if sawNothing && !t.Read[svid].Overdue {
		t.Guessed, t.Read[svid].Content = true, current.SVID
	}
	return t.trouble
}

// review returns the report, the encoded note if it differs from the saved one, and the time at
// which the next review is due.
func (t *Task) review(now time.Time) (report Report, unsaved []byte, next time.Time) {
	t.w.mu.Lock()
	defer t.w.mu.Unlock()
	if t.blind {
		next = now.Add(retryPause)
	}
	for k := range t.Read {
		switch r := &t.Read[k]; {
		case t.blind || r.due.IsZero():
		case now.Before(r.due):
			next = earlier(next, r.due)
		default:
			r.Overdue = true
		}
	}
	switch overdue := t.Read[svid].Overdue; {
	case t.trouble != nil:
		report.Unwatched = t.trouble.Error()
	case overdue && t.Guessed:
		report.Unwatched = "the task has left its new SVID unread, and may have read an older one while the node did not watch"
	case overdue:
		report.SVID, report.OnlyCompany = t.Read[svid].Content, t.Read[svid].OnlyCompany
	}
	report.Bundle = t.trouble == nil && t.Read[bundle].Overdue
	if text, _ := json.Marshal(t.note); !t.adopted && !bytes.Equal(text, t.saved) {
		unsaved = text
	}
	return report, unsaved, next
}

// save replaces the note in the directory notes.
func (t *Task) save(notes string, text []byte) error {
	path := filepath.Join(notes, noteFile)
	if err := os.WriteFile(path+".new", text, 0o600); err != nil {
		return err
	}
	if err := os.Rename(path+".new", path); err != nil {
		return err
	}
	t.w.mu.Lock()
	defer t.w.mu.Unlock()
	t.saved = text
	return nil
}

// earlier returns the earlier of two times. a may be zero for none.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}
