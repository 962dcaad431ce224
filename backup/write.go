package backup

import (
	"context"
	"crypto/sha256"
	"errors"
	"hash"
	"io"
	"time"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/internal/state/backupfile"
	"warden/store/auditlog"
	"warden/store/state"
)

// Source is what a manager puts into one backup.
type Source struct {
	NodeID string
	View   *state.View // must not be narrowed
	Log    *auditlog.Log
	// Local says that no leader has confirmed that View is up to date.
	Local bool
	// AuditAge leaves out the audit records that are older. 0 keeps them all.
	AuditAge time.Duration
}

// Write writes a backup to w. It holds no lock while it writes, and its memory does not depend on
// the size of the backup. Audit records that this manager cannot read cause no error: the file then
// has only the later records, and both the file and the summary say so.
func Write(ctx context.Context, w io.Writer, from Source) (*api.BackupSummary, error) {
	c, now := from.View.Cluster(), time.Now()
	file := &output{ctx: ctx, to: w, sum: sha256.New()}
	sealed, err := backupfile.Encrypt(file, c)
	if err != nil {
		return nil, err
	}
	frames := backupfile.NewFrameWriter(sealed)
	frames.Message(backupfile.FrameManifest,
		&api.BackupManifest{ClusterId: c.Id, NodeId: from.NodeID, TimeNs: now.UnixNano(), Local: from.Local})
	if err := from.View.Write(frames); err != nil {
		return nil, err
	}
	frames.Frame(backupfile.FrameState, nil)
	records := recordWriter{frames: frames, log: from.Log, end: from.View.AuditTree()}
	if from.AuditAge > 0 {
		records.sinceNs = now.Add(-from.AuditAge).UnixNano()
	}
	gap := records.write(ctx)
	if err := frames.End(gap); err != nil {
		return nil, err
	}
	if err := sealed.Close(); err != nil {
		return nil, err
	}
	return &api.BackupSummary{Bytes: file.size, Sha256: file.sum.Sum(nil), RecipientIds: c.BackupKeyIDs(), AuditIncomplete: gap != ""}, nil
}

// output counts and hashes the file, and fails once ctx has ended.
type output struct {
	ctx  context.Context
	to   io.Writer
	sum  hash.Hash
	size uint64
}

func (o *output) Write(p []byte) (int, error) {
	if err := o.ctx.Err(); err != nil {
		return 0, err
	}
	o.sum.Write(p)
	o.size += uint64(len(p))
	return o.to.Write(p)
}

// recordWriter writes the audit records of a backup.
type recordWriter struct {
	frames  *backupfile.FrameWriter
	log     *auditlog.Log
	end     audit.Tree // the tree of the state in the backup
	sinceNs int64
}

// write writes the newest contiguous records, and returns why earlier ones are missing, or "". The
// log finds damage only when it reads a record, and retention can overtake a slow backup, so a run
// may have to be given up for a later one.
func (w recordWriter) write(ctx context.Context) (gap string) {
	for from := w.log.First(); from <= w.end.Size(); {
		err := w.run(ctx, from)
		if err == nil {
			return gap
		}
		if g, ok := errors.AsType[auditlog.Gap](err); ok && g.To >= from {
			from, gap = g.To+1, g.Error()
		} else if first := w.log.First(); first > from {
			from = first
		} else {
			gap = err.Error()
			break
		}
	}
	w.frames.Message(backupfile.FrameTree, w.end.Message())
	return gap
}

// run writes one run, which begins at the first recent record whose number is at least from.
func (w recordWriter) run(ctx context.Context, from uint64) error {
	from, err := w.firstRecent(ctx, from)
	if err != nil {
		return err
	}
	tree, err := w.log.TreeAt(from - 1)
	if err != nil {
		return err
	}
	w.frames.Message(backupfile.FrameTree, tree.Message())
	err = w.log.Scan(ctx, auditlog.Range{From: from, To: w.end.Size()}, func(_ uint64, line []byte) error {
		tree.Append(line)
		w.frames.Frame(backupfile.FrameRecord, line)
		return w.frames.Err()
	})
	if err == nil && tree != w.end {
		return warden.Errorf(warden.CodeCorrupt, "", "the stored records do not match the audit tree of the replicated state")
	}
	return err
}

var errFound = errors.New("the record was found")

// firstRecent returns the number of the first record that is not older than sinceNs, or the number
// after the last record.
func (w recordWriter) firstRecent(ctx context.Context, from uint64) (uint64, error) {
	first := w.end.Size() + 1
	err := w.log.Scan(ctx, auditlog.Range{From: from, To: w.end.Size(), SinceNs: w.sinceNs}, func(number uint64, line []byte) error {
		if head, err := audit.Peek(line); err != nil || head.TimeNs < w.sinceNs {
			return err
		}
		first = number
		return errFound
	})
	if errors.Is(err, errFound) {
		err = nil
	}
	return first, err
}
