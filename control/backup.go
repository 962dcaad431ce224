package control

import (
	"bytes"
	"context"
	"io"
	"time"

	"warden"
	"warden/api"
	"warden/backup"
	"warden/policy"
)

// A backup in progress keeps an old view of the state in memory, so these limits bound the number
// of such views and their age.
const (
	// backupsAtOnce applies to operators and to the local socket separately, so that no operator
	// can keep the socket from taking a backup.
	backupsAtOnce = 2
	// backupStall is how long a client may take to accept a piece, or to store the file.
	backupStall  = 2 * time.Minute
	backupWithin = 2 * time.Hour
)

// createBackup streams a backup from this manager, and records it when the client has stored it.
func (s *call) createBackup(client api.Control_CreateBackupServer) error {
	const op = "creating a backup"
	share := &s.shares.socketBackups
	if s.actor.Kind == policy.KindOperator {
		share = &s.shares.backups
	}
	done, room := share.Try(s.who(), 1)
	if !room {
		return warden.Hint(warden.Errorf(warden.CodeLimited, op, "this manager is already sending at least %d backups", backupsAtOnce),
			"try again when one of them has ended")
	}
	defer done()
	ctx, cancel := context.WithTimeout(client.Context(), backupWithin)
	defer cancel()
	r, err := awaitClient(client.Recv)
	if err == nil {
		err = s.beginBackup(ctx, r)
	}
	if err == nil {
		err = s.sendBackup(ctx, r, backupSender{client})
	}
	return warden.Wrap(op, err)
}

// beginBackup checks the request, records the read, and brings this replica up to date.
func (s *call) beginBackup(ctx context.Context, r *api.BackupInput) error {
	switch {
	case r.AuditAgeNs < 0:
		return warden.Errorf(warden.CodeInvalid, "", "the age of the audit records is negative")
	case r.Local && s.actor.Kind == policy.KindOperator:
		return denied(warden.Hint(warden.Errorf(warden.CodeDenied, "", "only a user at the manager's own socket may use --local"), "run the command on the manager, or add `--host ssh://NODE`"))
	case !r.Local:
		if err := s.awaitLeadersState(ctx); err != nil {
			return warden.Hint(err, "to back up this manager's own copy, which may be behind, add --local at its socket")
		}
	}
	if err := s.view().Whole().Cluster().CheckBackupReady(); err != nil {
		return err
	}
	return s.note(ctx, "create backup")
}

// awaitLeadersState waits until this replica has every change that was acknowledged before the
// call. It outlasts an election.
func (s *call) awaitLeadersState(ctx context.Context) error {
	if s.cfg.Audit.CatchUp == nil {
		_, err := s.fresh(ctx)
		return err
	}
	for stop := time.Now().Add(forwardFor); ; {
		if err := s.cfg.Audit.CatchUp(ctx); err == nil || time.Now().After(stop) || !warden.Sleep(ctx, 100*time.Millisecond) {
			return err
		}
	}
}

func (s *call) sendBackup(ctx context.Context, r *api.BackupInput, to backupSender) error {
	// The caller may see nothing of the state, and gets it only encrypted.
	summary, err := backup.Write(ctx, to, backup.Source{
		NodeID: s.cfg.NodeID, View: s.view().Whole(), Log: s.cfg.Store.Audit(), Local: r.Local, AuditAge: time.Duration(r.AuditAgeNs),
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
	return s.commitNote(ctx, summary.Note(s.cfg.ClusterID, r.Local))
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
