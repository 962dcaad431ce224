package cluster

import (
	"bytes"
	"context"
	"io"
	"time"

	"warden"
	"warden/api"
	"warden/backup"
	"warden/control/internal/core"
	"warden/policy"
)

// A backup in progress keeps an old view of the state in memory. These limits bound the age of
// that view.
const (
	// backupStall is how long a client may take to accept a piece, or to store the file.
	backupStall  = 2 * time.Minute
	backupWithin = 2 * time.Hour
)

// CreateBackup streams a backup from this manager, and records it when the client has stored it.
func CreateBackup(s *core.Call, client api.Control_CreateBackupServer) error {
	const op = "creating a backup"
	share := &s.Limits.SocketBackups
	if s.Actor.Kind == policy.KindOperator {
		share = &s.Limits.Backups
	}
	done, room := share.Try(s.Who(), 1)
	if !room {
		return warden.Hint(warden.Errorf(warden.CodeLimited, op, "this manager is already sending at least %d backups", share.Each),
			"try again when one of them has ended")
	}
	defer done()
	ctx, cancel := context.WithTimeout(client.Context(), backupWithin)
	defer cancel()
	r, err := awaitClient(client.Recv)
	if err == nil {
		err = beginBackup(ctx, s, r)
	}
	if err == nil {
		err = sendBackup(ctx, s, r, backupSender{client})
	}
	return warden.Wrap(op, err)
}

// beginBackup checks the request, records the read, and brings this replica up to date.
func beginBackup(ctx context.Context, s *core.Call, r *api.BackupInput) error {
	switch {
	case r.AuditAgeNs < 0:
		return warden.Errorf(warden.CodeInvalid, "", "the age of the audit records is negative")
	case r.Local && s.Actor.Kind == policy.KindOperator:
		return core.Denied(warden.Hint(warden.Errorf(warden.CodeDenied, "", "only a user at the manager's own socket may use --local"),
			"run the command on the manager, or add `--host ssh://NODE`"))
	case !r.Local:
		if err := awaitLeadersState(ctx, s); err != nil {
			return warden.Hint(err, "to back up this manager's own copy, which may be behind, add --local at its socket")
		}
	}
	if err := s.Seen().Whole().Cluster().CheckBackupReady(); err != nil {
		return err
	}
	return s.NoteRead(ctx, s.Rule.Action)
}

// awaitLeadersState waits until this replica has every change that was acknowledged before the
// call. It outlasts an election.
func awaitLeadersState(ctx context.Context, s *core.Call) error {
	if s.Audit.CatchUp == nil {
		_, err := s.Fresh(ctx)
		return err
	}
	for stop := time.Now().Add(core.ForwardFor); ; {
		if err := s.Audit.CatchUp(ctx); err == nil || time.Now().After(stop) || !warden.Sleep(ctx, 100*time.Millisecond) {
			return err
		}
	}
}

func sendBackup(ctx context.Context, s *core.Call, r *api.BackupInput, to backupSender) error {
	// The caller may see nothing of the state, and gets it only encrypted.
	summary, err := backup.Write(ctx, to, backup.Source{
		NodeID: s.NodeID, View: s.Seen().Whole(), Log: s.Store.Audit(), Local: r.Local, AuditAge: time.Duration(r.AuditAgeNs),
	})
	if err != nil {
		return err
	}
	if err := to.send(&api.BackupOutput{Summary: summary}); err != nil {
		return err
	}
	stored, err := awaitClient(to.client.Recv)
	if err != nil {
		return err
	}
	if !bytes.Equal(stored.StoredSha256, summary.Sha256) {
		return warden.Errorf(warden.CodeCorrupt, "", "the file that the client has stored differs from the one that the manager has sent")
	}
	return s.CommitNote(ctx, summary.Note(s.ClusterID, r.Local))
}

// backupSender sends the pieces of a file.
type backupSender struct {
	client api.Control_CreateBackupServer
}

func (b backupSender) Write(p []byte) (int, error) {
	return len(p), b.send(&api.BackupOutput{Data: bytes.Clone(p)})
}

func (b backupSender) send(m *api.BackupOutput) error {
	_, err := awaitClient(func() (*api.BackupInput, error) { return nil, b.client.Send(m) })
	return err
}

// awaitClient runs a Send or a Recv, and gives up after backupStall. Neither can be cancelled, so
// the goroutine then ends when the call returns.
func awaitClient(step func() (*api.BackupInput, error)) (*api.BackupInput, error) {
	var in *api.BackupInput
	ended := make(chan error, 1)
	go func() {
		var err error
		in, err = step()
		ended <- err
	}()
	select {
	case err := <-ended:
		if err == io.EOF {
			return nil, warden.Errorf(warden.CodeInvalid, "", "the client has ended the call early")
		}
		return in, api.FromError(err)
	case <-time.After(backupStall):
		return nil, warden.Errorf(warden.CodeTimeout, "", "the client has made no progress for %s", backupStall)
	}
}
