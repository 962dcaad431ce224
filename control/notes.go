package control

import (
	"context"
	"time"

	"warden"
	"warden/api"
	"warden/store"
)

// localNoteFor is how long a call that can go on without a commit waits for its note.
const localNoteFor = 2 * time.Second

// note records a sensitive read in the audit log. Call it before the first byte of the answer, on
// any manager. If the note cannot be committed, an operator's read must fail with the returned
// error. A read at the local socket goes on, and SendNotes commits its note later. Below
// warden.AuditVersion, note does nothing.
func (s *call) note(ctx context.Context, action string, objects ...*api.AuditObject) error {
	return s.commitNote(ctx, &api.AuditNote{Action: action, Objects: objects})
}

// commitNote is like note, for a note that the caller has built.
func (s *call) commitNote(ctx context.Context, n *api.AuditNote) error {
	return s.sendNote(ctx, n, s.actor.GetKind() == "uid")
}

// sendNote commits the note. If that fails and mayQueue is set, it queues the note for SendNotes,
// and returns an error only if the leader has refused the operator.
func (s *call) sendNote(ctx context.Context, n *api.AuditNote, mayQueue bool) error {
	if s.cfg.Store.View().ApplyVersion() < warden.AuditVersion {
		return nil
	}
	patience := forwardFor
	if mayQueue {
		if patience = localNoteFor; s.cfg.Store.Leader() == "" {
			s.Note(s.actor, n)
			return nil
		}
	}
	// The request ID is never the caller's, who could otherwise read again without a record.
	cmd := store.Command(s.actor, noteOperation(n))
	err := s.propose(ctx, cmd, patience)
	switch code := warden.CodeOf(err); {
	case err == nil:
		return nil
	case s.actor.GetKind() != "uid" && (code == warden.CodeDenied || code == warden.CodeEvicted):
		return err
	case !mayQueue:
		return warden.Hint(warden.Wrap("recording the read in the audit log", err),
			"nothing was read. Try again when `wardenctl status` shows a leader, or run the command on a manager")
	}
	// The command may have been committed, so a retry keeps its request ID. Note shortens a note
	// that is too large for a command.
	n = api.Clone(n)
	n.OccurredNs = time.Now().UnixNano()
	if warden.CodeOf(err) == warden.CodeTooLarge || !s.notes.retry(&api.Command{Actor: s.actor, RequestId: cmd.RequestId, Operations: []*api.Operation{noteOperation(n)}}) {
		s.Note(s.actor, n)
	}
	return nil
}

// refused records that the call was refused with err. It does not wait; see Server.Note.
func (s *call) refused(action string, err error, objects ...*api.AuditObject) {
	s.NoteRefusal(s.actor, action, err, objects...)
}

// NoteRefusal queues the note that the actor was refused with err. See Note.
func (s *Server) NoteRefusal(actor *api.Actor, action string, err error, objects ...*api.AuditObject) {
	s.Note(actor, &api.AuditNote{Action: action, Code: string(warden.CodeOf(err)), Objects: objects})
}

// Note queues a note about the actor for the audit log and returns at once. SendNotes commits the
// note, usually within a second. Equal notes are counted, and the notes about one actor have a
// budget, so a flood costs a bounded amount of memory and disk. The caller must have authenticated
// the actor. Queued notes are lost if the daemon is killed, or stops without a leader.
func (s *Server) Note(actor *api.Actor, n *api.AuditNote) { s.notes.add(time.Now(), actor, n) }

// SendNotes commits the queued notes, in at most one command a second. When ctx ends, it spends up
// to a second on the notes that are left, and returns nil.
func (s *Server) SendNotes(ctx context.Context) error {
	sender := store.System("audit", s.cfg.NodeID)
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
	for now := time.Now(); s.cfg.Store.Leader() != "" && (cmd == nil || s.sendNotes(ctx, cmd)); {
		now = now.Add(notesBurst * noteRefill)
		if cmd, _ = s.notes.next(now, sender); cmd == nil {
			break
		}
	}
	return nil
}

// sendNotes tries to commit the command, and reports false if the caller should try again.
func (s *Server) sendNotes(ctx context.Context, cmd *api.Command) bool {
	// A replica that has just started does not know the version yet.
	if s.cfg.Store.View().ApplyVersion() < warden.AuditVersion {
		ctx, cancel := context.WithTimeout(ctx, forwardFor)
		defer cancel()
		if s.cfg.Store.Leader() == "" || s.cfg.Store.WaitApplied(ctx, max(1, s.cfg.Store.CommitIndex())) != nil {
			return false
		}
		if version := s.cfg.Store.View().ApplyVersion(); version < warden.AuditVersion {
			return version != 0
		}
	}
	switch err := s.propose(ctx, cmd, forwardFor); warden.CodeOf(err) {
	case "":
	case warden.CodeInvalid, warden.CodeTooLarge, warden.CodeDenied, warden.CodeEvicted:
		s.cfg.Logger.Error("failed to add notes to the audit log", "notes", len(cmd.Operations), "error", err)
	default:
		return false
	}
	return true
}

// propose commits the command through the leader, and gives up after patience.
func (s *Server) propose(ctx context.Context, cmd *api.Command, patience time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	propose := s.cfg.Propose
	if propose == nil {
		propose = s.cfg.Store.Propose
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
