package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/backup/backupkey"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/state/backupfile"
)

func createCommand(c *cli.Run) *cobra.Command {
	var quiet bool
	var auditDays uint16
	request := &api.BackupInput{}
	cmd := &cobra.Command{
		Use:   "create FILE|-",
		Short: "Write an encrypted backup of the cluster to a file",
		Long: `Write a backup of the cluster's state, keys and audit log to a file on this machine, or with - to standard output.
The cluster keeps working meanwhile. The data in volumes is not included.

The manager encrypts the backup to the cluster's recipients, so this command needs no key and sees no secret. The file gets its
name only when it is complete. "wardenctl backup verify" checks it.

The file replaces an earlier backup of the cluster. A backup of another cluster, from before a restore or recovery, or for a key
that has been removed is kept as FILE.kept-TIME, with a warning. The command refuses to replace any other file.

--timeout bounds each wait for the manager, not the whole backup.`,
		Example: "  wardenctl backup create cluster.age\n  wardenctl backup create --local last-copy.age",
		Args:    opt.Takes(1, 1),
		RunE: c.Reading(func(ctx context.Context, d *cli.Daemon, args []string) error {
			request.AuditAgeNs = int64(min(auditDays, 36500)) * int64(24*time.Hour)
			return createBackup(ctx, c, d, request, args[0], quiet)
		}),
	}
	f := cmd.Flags()
	f.BoolVar(&request.Local, "local", false, "back up this manager's own copy, which needs no leader but may be behind (only at its socket)")
	f.Uint16Var(&auditDays, "audit-days", 0, "include only the audit records of the last `NUMBER` days; 0, the default, includes all records")
	f.BoolVarP(&quiet, "quiet", "q", false, "print only warnings and errors")
	return cmd
}

func createBackup(ctx context.Context, c *cli.Run, d *cli.Daemon, request *api.BackupInput, path string, quiet bool) error {
	if err := CheckTarget(c, path, "a cluster", func(start string) bool { return start == backupkey.FileStart }); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	call := &backupCall{Daemon: d, ctx: ctx, cancel: cancel}
	progress := ui.NewByteProgress(c.Stderr, "Received", quiet)
	var summary *api.BackupSummary
	receive := func(w io.Writer) (err error) {
		defer progress.End()
		summary, err = call.receive(request, io.MultiWriter(w, progress))
		return err
	}
	var err error
	var replaced os.FileInfo
	result := io.Writer(c.Stdout)
	if path == "-" {
		path, result, err = "standard output", c.Stderr, receive(c.Stdout)
	} else {
		replaced, err = Save(c, path, receive, whyKeep)
	}
	if err != nil {
		return err
	}
	if replaced != nil && !quiet {
		c.Note("replaced the earlier backup in %s, which was written at %s", path, warden.FormatTime(replaced.ModTime()))
	}
	if _, err := call.exchange(&api.BackupInput{StoredSha256: summary.Sha256}); err != io.EOF {
		c.Warn("the backup is complete, but the cluster may not have recorded it: %v", api.FromError(err))
	}
	if request.Local {
		c.Warn("this manager's copy may be behind, especially after a restart without a leader; " +
			"`wardenctl backup verify` shows the time of its last change")
	}
	if summary.AuditIncomplete {
		c.Warn("this manager's copy of the audit log has a gap, so the backup has only the records after the gap; `wardenctl status` says more")
	}
	if !quiet {
		_, err = fmt.Fprintf(result, "Wrote %s to %s, encrypted to backup key %s.\nSHA-256: %x\n", ui.Amount(summary.Bytes), path,
			ui.Clean(strings.Join(summary.RecipientIds, ", ")), summary.Sha256)
	}
	return ui.WriteFailed(err)
}

// whyKeep is the KeepRule for backups of the cluster.
func whyKeep(oldFile, nextFile io.ReadSeeker) string {
	old, _ := backupfile.ReadLabel(oldFile) // After an error, the label is empty.
	next, _ := backupfile.ReadLabel(nextFile)
	isRemoved := func(keyID string) bool { return !slices.Contains(next.KeyIDs, keyID) }
	switch {
	case old.ClusterID == "":
		return "its label cannot be read"
	case old.ClusterID != next.ClusterID:
		return "it is from cluster " + old.ClusterID
	case old.Epoch != next.Epoch:
		return "the cluster was restored or recovered between the two backups"
	case slices.ContainsFunc(old.KeyIDs, isRemoved):
		return "one of its keys does not open the new backup"
	}
	return ""
}

// CheckTarget keeps a mistyped path from replacing a key file or a device. isBackup gets the first
// bytes of an existing file, and reports whether that file is a backup of the subject, such as
// "a volume".
func CheckTarget(c *cli.Run, path, subject string, isBackup func(start string) bool) error {
	refuse := func(code warden.Code, format string, args ...any) error {
		return warden.Hint(warden.Errorf(code, "creating a backup", format, args...), "give the name of a new file, or - for a pipe")
	}
	if path == "-" {
		if ui.TerminalOf(c.Stdout.W) != nil {
			return refuse(warden.CodeUsage, "standard output is a terminal")
		}
		return nil
	}
	if _, err := os.Stat(filepath.Dir(path)); os.IsNotExist(err) {
		return refuse(warden.CodeNotFound, "there is no directory %s", filepath.Dir(path))
	}
	switch info, err := os.Lstat(filepath.Clean(path)); {
	case err != nil: // The file is new, or the write will name the cause.
	case !info.Mode().IsRegular():
		return refuse(warden.CodeExists, "%q is not a regular file", path)
	case info.Size() > 0 && !isBackup(string(startOf(path, len(backupkey.FileStart)))):
		return refuse(warden.CodeExists, "%s exists and is not a backup of %s", path, subject)
	}
	return nil
}

// startOf returns up to n bytes of a file, or as many as can be read.
func startOf(path string, n int) []byte {
	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer file.Close()
	start, _ := io.ReadAll(io.LimitReader(file, int64(n)))
	return start
}

// backupCall is one call of CreateBackup.
type backupCall struct {
	*cli.Daemon
	ctx    context.Context
	cancel context.CancelCauseFunc
	stream api.Control_CreateBackupClient // nil before the first exchange
}

// exchange sends in, unless it is nil, and returns the manager's next message.
func (b *backupCall) exchange(in *api.BackupInput) (out *api.BackupOutput, err error) {
	if b.Patience > 0 {
		defer time.AfterFunc(b.Patience, func() { b.cancel(b.Silence(b.Patience)) }).Stop()
	}
	if b.stream == nil {
		b.stream, err = b.Control.CreateBackup(b.ctx)
	}
	if err == nil {
		if in != nil {
			_ = b.stream.Send(in) // Recv returns the reason for a failure.
		}
		out, err = b.stream.Recv()
	}
	if err != nil && b.ctx.Err() != nil {
		err = context.Cause(b.ctx)
	}
	return out, err
}

// receive starts the backup and copies it to w. It succeeds only if w has got the whole file.
func (b *backupCall) receive(request *api.BackupInput, w io.Writer) (*api.BackupSummary, error) {
	const op = "receiving the backup"
	for sum := sha256.New(); ; request = nil {
		out, err := b.exchange(request)
		switch {
		case err == io.EOF:
			return nil, warden.Errorf(warden.CodeUnavailable, op, "the manager has stopped before the end of the file")
		case err != nil && request == nil:
			return nil, warden.Hint(warden.Wrap(op, api.FromError(err)), "no backup was made: run the command again")
		case err != nil:
			return nil, err
		case out.Summary != nil && !bytes.Equal(out.Summary.Sha256, sum.Sum(nil)):
			return nil, warden.Errorf(warden.CodeCorrupt, op, "the bytes differ from those that the manager has sent")
		case out.Summary != nil:
			return out.Summary, nil
		}
		sum.Write(out.Data)
		if _, err := w.Write(out.Data); err != nil {
			return nil, ui.WriteFailed(err)
		}
	}
}
