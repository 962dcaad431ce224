package backup

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"warden"
	"warden/api"
	"warden/internal/durable"
	"warden/store"
)

const (
	// scheduledAuditAge is how far back the audit records of a scheduled backup reach.
	scheduledAuditAge = 30 * 24 * time.Hour
	// settle is the pause before each pass, so that one backup covers a burst of changes.
	settle = 2 * time.Second
	// recheck is the longest time between two passes, and so the pause after a failure.
	recheck = 30 * time.Second
	// stuckAfter is the time after which a pass that has not ended counts as a failure.
	stuckAfter = 15 * time.Minute
)

// Plan says where and how often a manager writes backups. The zero value means never.
type Plan struct {
	Dir   string
	Every time.Duration
	Keep  int // at least 1
}

// Schedule writes the backups of one manager. All exported fields are required.
type Schedule struct {
	Plan
	ClusterID, NodeID string
	Store             *store.Store
	// CatchUp waits briefly until this replica has applied what the leader has committed.
	CatchUp func(context.Context) error
	// Note queues a note for the audit log.
	Note   func(*api.Actor, *api.AuditNote)
	Logger *slog.Logger

	trouble   atomic.Value // a string
	lackedKey atomic.Bool

	// written is the time of the last backup since the start, or zero. Retention counts back from
	// that backup, so no jump of the clock can make another file displace it.
	written time.Time

	// These fields are read from the folder only once, because a tool may move the files away.
	periodic time.Time // of the last periodic backup
	mark     string    // of the last backup
}

// Trouble says why the last pass has failed, or returns "". It is safe for concurrent use.
func (s *Schedule) Trouble() string {
	text, _ := s.trouble.Load().(string)
	return text
}

// LackedKey reports whether Trouble is about a missing backup key. It is safe for concurrent use.
func (s *Schedule) LackedKey() bool { return s.lackedKey.Load() }

// Run writes backups until ctx ends.
func (s *Schedule) Run(ctx context.Context) {
	if s.Dir == "" {
		return
	}
	ended := make(chan struct{})
	go func() { // ends after ctx, as soon as the file system answers
		defer close(ended)
		s.loop(ctx)
	}()
	<-ctx.Done()
	select {
	case <-ended:
	case <-time.After(settle): // A hung network share must not keep the manager from stopping.
	}
}

func (s *Schedule) loop(ctx context.Context) {
	watch := s.Store.Watch(markedKinds...)
	defer watch.Close()
	for warden.Sleep(ctx, settle) {
		// Without a leader, copies of a stale state would displace the older backups.
		if s.CatchUp(ctx) != nil {
			continue
		}
		watch.Take()
		stuck := time.AfterFunc(stuckAfter, func() {
			s.report(warden.Errorf(warden.CodeTimeout, "", "a backup to %s has not ended after %s", s.Dir, stuckAfter))
		})
		lacksKey := len(s.Store.View().Cluster().GetBackupRecipients()) == 0
		err := s.pass(ctx, time.Now())
		if stuck.Stop(); ctx.Err() != nil {
			return
		}
		s.report(err)
		s.lackedKey.Store(lacksKey)
		pause := recheck
		if err == nil {
			pause = min(pause, time.Until(s.periodic.Add(s.Every)))
		}
		wait, cancel := context.WithTimeout(ctx, pause-settle)
		_, _ = watch.Next(wait) // A change and the end of the pause both lead to the next pass.
		cancel()
	}
}

// report keeps the outcome of a pass for Trouble, and logs a new failure.
func (s *Schedule) report(err error) {
	var text string
	if err != nil {
		text = "its scheduled backups fail: " + strings.ToValidUTF8(err.Error(), "")
		if hint := warden.HintOf(err); hint != "" {
			text += " (" + strings.ToValidUTF8(hint, "") + ")"
		}
	}
	if s.trouble.Swap(text) != text && err != nil {
		s.Logger.Error("scheduled backups fail", "error", err)
	}
}

// pass writes a backup if one is due, and applies the retention.
func (s *Schedule) pass(ctx context.Context, now time.Time) error {
	v, f := s.Store.View(), folder{s.Dir, s.ClusterID, s.NodeID}
	if err := v.Cluster().CheckBackupReady(); err != nil {
		return err
	}
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return err
	}
	if s.mark == "" {
		entries, _, err := f.list(now)
		if err != nil {
			return err
		}
		for _, e := range entries {
			s.remember(e)
		}
	}
	age := now.Sub(s.periodic)
	e := entry{time: now.Truncate(time.Second), keyID: v.Cluster().BackupKeyIDs()[0], mark: markOf(v), change: age >= 0 && age < s.Every}
	var err error
	if !e.change || e.mark != s.mark {
		if err = s.write(ctx, v, filepath.Join(s.Dir, f.name(e))); err == nil {
			s.remember(e)
			s.written = e.time
		}
	}
	// A restored manager has the ID of an old manager. That manager's files must stay while the
	// admin may still choose another backup, and during a rehearsal beside the live cluster.
	if v.Held() {
		return err
	}
	// Pruning also follows a failure, because an unfinished file may be what fills the disk.
	if failure := f.prune(s.written, s.Keep); err == nil {
		err = warden.Wrap("removing old backups", failure)
	}
	return err
}

func (s *Schedule) remember(e entry) {
	if s.mark = e.mark; !e.change {
		s.periodic = e.time
	}
}

func (s *Schedule) write(ctx context.Context, v *store.View, path string) error {
	var summary *api.BackupSummary
	err := durable.WriteStream(path, func(w io.Writer) (err error) {
		summary, err = Write(ctx, w, Source{NodeID: s.NodeID, View: v, Log: s.Store.Audit(), AuditAge: scheduledAuditAge})
		return err
	})
	if cause, ok := errors.AsType[syscall.Errno](err); ok { // Omit the file's name, which varies.
		return warden.Wrap("writing to "+s.Dir, cause)
	} else if err != nil {
		return err
	}
	s.Logger.Info("wrote a backup", "file", path, "bytes", summary.Bytes, "audit_complete", !summary.AuditIncomplete)
	s.Note(store.System("backup", s.NodeID), summary.Note(s.ClusterID, false))
	return nil
}
