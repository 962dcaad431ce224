package core

import (
	"context"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// localNoteFor is how long a call that can go on without a commit waits for its note.
const localNoteFor = 2 * time.Second

// NoteRead records a sensitive read in the audit log. Call it before the first byte of the answer,
// on any manager. If the note cannot be committed, an operator's read must fail with the returned
// error. A read at the local socket goes on, and SendNotes commits its note later.
func (s *Call) NoteRead(ctx context.Context, action string, objects ...*api.AuditObject) error {
	return s.CommitNote(ctx, &api.AuditNote{Action: action, Objects: objects})
}

// CommitNote is like NoteRead, for a note that the caller has built.
func (s *Call) CommitNote(ctx context.Context, n *api.AuditNote) error {
	return s.SendNote(ctx, n, s.Actor.GetKind() == "uid")
}

// SendNote commits the note. If that fails and mayQueue is set, it queues the note for SendNotes,
// and returns an error only if the leader has refused the operator.
func (s *Call) SendNote(ctx context.Context, n *api.AuditNote, mayQueue bool) error {
	patience := ForwardFor
	if mayQueue {
		if patience = localNoteFor; s.Store.Leader() == "" {
			s.Note(s.Actor, n)
			return nil
		}
	}
	// The request ID is never the caller's, who could otherwise read again without a record.
	cmd := store.Command(s.Actor, noteOperation(n))
	err := s.propose(ctx, cmd, patience)
	switch code := warden.CodeOf(err); {
	case err == nil:
		return nil
	case s.Actor.GetKind() != "uid" && (code == warden.CodeDenied || code == warden.CodeEvicted):
		return err
	case !mayQueue:
		return warden.Hint(warden.Wrap("recording the read in the audit log", err),
			"nothing was read. Try again when `wardenctl status` shows a leader, or run the command on a manager")
	}
	// The command may have been committed, so a retry keeps its request ID. Note shortens a note
	// that is too large for a command.
	n = api.Clone(n)
	n.OccurredNs = time.Now().UnixNano()
	if warden.CodeOf(err) == warden.CodeTooLarge ||
		!s.notes.retry(&api.Command{Actor: s.Actor, RequestId: cmd.RequestId, Operations: []*api.Operation{noteOperation(n)}}) {
		s.Note(s.Actor, n)
	}
	return nil
}

// Refused records that the call was refused with err. It does not wait; see Server.Note.
func (s *Call) Refused(action string, err error, objects ...*api.AuditObject) {
	s.NoteRefusal(s.Actor, action, err, objects...)
}

// NoteRefusal queues the note that the actor was refused with err. See Note.
func (s *Server) NoteRefusal(actor *api.Actor, action string, err error, objects ...*api.AuditObject) {
	s.Note(actor, &api.AuditNote{Action: action, Code: string(warden.CodeOf(err)), Objects: objects})
}

// Note queues a note about the actor and returns at once; see control.Server.Note.
func (s *Server) Note(actor *api.Actor, n *api.AuditNote) { s.notes.add(time.Now(), actor, n) }

// SendNotes commits the queued notes until ctx ends; see control.Server.SendNotes.
func (s *Server) SendNotes(ctx context.Context) error {
	sender := store.System("audit", s.NodeID)
	var cmd *api.Command // taken from the queue and not yet committed
	for ctx.Err() == nil {
		waiting := true
		if cmd == nil {
			cmd, waiting = s.notes.next(time.Now(), sender)
		}
		if cmd == nil && !waiting {
			select {
			case <-ctx.Done():
			case <-s.notes.wake:
			}
			continue
		}
		if cmd != nil && s.sendNotes(ctx, cmd) {
			cmd = nil
		}
		warden.Sleep(ctx, notesEvery)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	// The budgets do not apply any longer: each round sees them refilled.
	for now := time.Now(); s.Store.Leader() != "" && (cmd == nil || s.sendNotes(ctx, cmd)); {
		now = now.Add(notesBurst * noteRefill)
		if cmd, _ = s.notes.next(now, sender); cmd == nil {
			break
		}
	}
	return nil
}

// sendNotes tries to commit the command, and reports false if the caller should try again.
func (s *Server) sendNotes(ctx context.Context, cmd *api.Command) bool {
	switch err := s.propose(ctx, cmd, ForwardFor); warden.CodeOf(err) {
	case "":
	case warden.CodeInvalid, warden.CodeTooLarge, warden.CodeDenied, warden.CodeEvicted:
		s.Logger.Error("failed to add notes to the audit log", "notes", len(cmd.Operations), "error", err)
	default:
		return false
	}
	return true
}

// Submit commits the command through the leader, from any manager.
func (s *Server) Submit(ctx context.Context, cmd *api.Command) error {
	return s.propose(ctx, cmd, ForwardFor)
}

// propose commits the command through the leader, and gives up after patience.
func (s *Server) propose(ctx context.Context, cmd *api.Command, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	propose := s.Propose
	if propose == nil {
		propose = s.Store.Propose
	}
	for {
		_, err := propose(ctx, cmd)
		// A timeout before the deadline means that the leader has changed.
		if warden.CodeOf(err) != warden.CodeTimeout || !warden.Sleep(ctx, 50*time.Millisecond) {
			return err
		}
	}
}

func noteOperation(n *api.AuditNote) *api.Operation {
	return &api.Operation{Of: &api.Operation_Note{Note: n}}
}
