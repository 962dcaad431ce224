package core

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/internal/chans"
	"warden/store"
)

const (
	notesEvery = time.Second // the least time between two commands with queued notes
	// An actor can cause notesBurst records at once, and then one record every noteRefill.
	notesBurst = 32
	noteRefill = 15 * time.Second
	// An actor has up to notesDetailed waiting notes with objects. Further notes are counted by
	// action and code, and beyond notesWaiting notes under the action "other".
	notesDetailed = 32
	notesWaiting  = 48
	// notedActorsMax actors have a queue each. Any further actors share one queue.
	notedActorsMax = 1024
	noteObjectsMax = 16        // objects of a queued note
	noteBytesMax   = 4 << 10   // bytes of the objects of a queued note
	notesBytesMax  = 256 << 10 // bytes of the notes in one command
	retriesMax     = 16        // commands whose outcome is unknown
)

// notes holds the notes for the audit log that wait to be committed. Each actor has a queue and a
// budget of its own, so that a flood by one actor delays no note about another.
type notes struct {
	wake chan struct{} // holds a token after something was queued

	mu      sync.Mutex // guards the fields below
	queues  []*noteQueue
	byActor map[string]*noteQueue
	retries []*api.Command
}

// noteQueue holds the waiting notes about one actor, oldest first.
type noteQueue struct {
	actor   string
	waiting []*api.AuditNote
	// rested is when the budget is full again. Each record moves it by noteRefill.
	rested time.Time
}

// spend takes one record from the budget, if there is one.
func (q *noteQueue) spend(now time.Time) bool {
	if q.rested.Before(now) {
		q.rested = now
	}
	if q.rested.Sub(now) > (notesBurst-1)*noteRefill {
		return false
	}
	q.rested = q.rested.Add(noteRefill)
	return true
}

// queueOf returns the actor's queue, and the actor to name in its notes. The caller holds b.mu.
func (b *notes) queueOf(a *api.Actor) (*noteQueue, *api.Actor) {
	key := a.GetKind() + ":" + cmp.Or(a.GetId(), a.GetName())
	if b.byActor[key] == nil && len(b.queues) >= notedActorsMax {
		key, a = "", &api.Actor{Kind: "system", Name: "others"}
	}
	if b.byActor[key] == nil {
		if b.byActor == nil {
			b.byActor = map[string]*noteQueue{}
		}
		b.byActor[key] = &noteQueue{actor: key}
		b.queues = append(b.queues, b.byActor[key])
	}
	return b.byActor[key], a
}

// add queues a copy of the note, or counts it with an equal one.
func (b *notes) add(now time.Time, actor *api.Actor, note *api.AuditNote) {
	n := &api.AuditNote{Action: noteText(note.GetAction()), Code: note.GetCode(), Objects: noteObjects(note.GetObjects()),
		Count: max(1, note.GetCount()), OccurredNs: cmp.Or(note.GetOccurredNs(), now.UnixNano()), BackupStored: note.GetBackupStored()}
	b.mu.Lock()
	defer b.mu.Unlock()
	q, a := b.queueOf(actor)
	n.Actor = &api.Actor{Kind: a.GetKind(), Name: a.GetName(), Id: a.GetId(), KeyId: a.GetKeyId(), Address: a.GetAddress(), Person: a.GetPerson()}
	counted := func() bool {
		for _, w := range q.waiting {
			if w.Action == n.Action && w.Code == n.Code && w.Actor.KeyId == n.Actor.KeyId && w.Actor.Address == n.Actor.Address &&
				w.Actor.Person == n.Actor.Person &&
				slices.EqualFunc(w.Objects, n.Objects, func(a, b *api.AuditObject) bool { return a.Name == b.Name && proto.Equal(a, b) }) {
				w.Count += n.Count
				return true
			}
		}
		return false
	}
	if counted() {
		return
	}
	if len(q.waiting) >= notesDetailed {
		if n.Objects = nil; counted() {
			return
		}
	}
	if len(q.waiting) >= notesWaiting {
		// The code stays, so that a read is never counted as a refusal. There are few codes.
		if n.Action, n.Actor.KeyId, n.Actor.Address, n.Actor.Person = "other", "", "", ""; counted() {
			return
		}
	}
	q.waiting = append(q.waiting, n)
	b.signal()
}

// noteText makes a text that a caller typed fit for a note. Protobuf refuses invalid UTF-8.
func noteText(s string) string {
	const most = 120
	if len(s) > most {
		s = s[:most] + "...[cut]"
	}
	return strings.Clone(strings.ToValidUTF8(s, "?"))
}

// noteObjects returns copies of the first objects, with names of bounded length.
func noteObjects(objects []*api.AuditObject) (copies []*api.AuditObject) {
	size := 0
	for i, o := range objects {
		c := api.Shallow(o)
		c.Id, c.Name = noteText(c.Id), noteText(c.Name)
		if proto.Size(c) > noteBytesMax/2 {
			c.Zones, c.Fields = nil, nil
		}
		if size += proto.Size(c); i == noteObjectsMax || size > noteBytesMax {
			return append(copies, &api.AuditObject{Kind: o.GetKind(),
				Fields: []*api.AuditField{{Name: "count", Values: []string{strconv.Itoa(len(objects) - i)}}}})
		}
		copies = append(copies, api.Clone(c))
	}
	return copies
}

// retry queues a command that may already be committed. It reports false if there is no room.
func (b *notes) retry(cmd *api.Command) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.retries) == retriesMax {
		return false
	}
	b.retries = append(b.retries, cmd)
	b.signal()
	return true
}

func (b *notes) signal() { chans.Notify(b.wake) }

// next removes the notes that the budgets allow and returns them as a command, or nil if there are
// none. The actors take turns. waiting reports whether notes are left.
func (b *notes) next(now time.Time, sender *api.Actor) (cmd *api.Command, waiting bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.retries) > 0 {
		cmd, b.retries = b.retries[0], b.retries[1:]
		return cmd, true
	}
	var ops []*api.Operation
	size := 0
	for before := -1; len(ops) > before; {
		before = len(ops)
		for _, q := range b.queues {
			if len(q.waiting) > 0 && size < notesBytesMax && len(ops) < warden.CommandOpsMax && q.spend(now) {
				size += proto.Size(q.waiting[0])
				ops, q.waiting = append(ops, noteOperation(q.waiting[0])), slices.Delete(q.waiting, 0, 1)
			}
		}
	}
	b.queues = slices.DeleteFunc(b.queues, func(q *noteQueue) bool {
		waiting = waiting || len(q.waiting) > 0
		idle := len(q.waiting) == 0 && !q.rested.After(now)
		if idle {
			delete(b.byActor, q.actor)
		}
		return idle
	})
	if len(ops) == 0 {
		return nil, waiting
	}
	return store.Command(sender, ops...), waiting
}
