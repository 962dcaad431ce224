package backup_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden/audit"
	"warden/backup"
	"warden/store"
	"warden/store/auditlog"
	"warden/store/storetest"
	"warden/test/backuptest"
)

type writerFunc func([]byte) error

func (f writerFunc) Write(p []byte) (int, error) { return len(p), f(p) }

// history returns a state with one audit record for each of the last 40 days, and the files of a
// log that has a few records in each segment.
func history(t *testing.T, c *backuptest.Cluster) (backup.Source, auditlog.Files) {
	var snapshot bytes.Buffer
	record := proto.CloneOf(c.View().Cluster())
	record.Meta = nil
	check(t, store.WriteSnapshot(&snapshot, store.Wrap(record)))
	state, files := must(store.ReadState(&snapshot)), auditlog.Memory()
	log := auditlog.Open(auditlog.Config{ClusterID: c.ID, NodeID: c.NodeID, Files: files, SegmentBytes: 1500,
		Replay: func(context.Context, func([]byte) error) error { return nil }})
	t.Cleanup(log.Close)
	log.Reset(audit.Tree{}, 1)
	for day := range 40 {
		cmd := storetest.Command(store.Put(storetest.Zone(fmt.Sprint("z", day)), 0))
		cmd.TimeNs = time.Now().Add(time.Duration(day-40)*24*time.Hour + time.Hour).UnixNano()
		state.Apply(uint64(day+2), must(proto.Marshal(cmd)))
		log.Append(state.Audited(), 1)
		check(t, log.Sync(state.View().AuditTree()))
	}
	return backup.Source{NodeID: c.NodeID, View: state.View(), Log: log}, files
}

func TestAuditAgeLeavesOutOldRecords(t *testing.T) {
	c := backuptest.New(t)
	source, _ := history(t, c)
	for age, want := range map[time.Duration]uint64{0: 0, 30 * 24 * time.Hour: 10, time.Minute: 40} {
		source.AuditAge = age
		if f := open(t, write(t, source), c.Key); f.AuditStart.Size() != want || f.AuditGap != "" {
			t.Errorf("AuditAge %s leaves out %d records with the gap %q, want %d and none", age, f.AuditStart.Size(), f.AuditGap, want)
		}
	}
}

func TestGapInTheAuditLogStopsNoBackup(t *testing.T) {
	c := backuptest.New(t)
	source, files := history(t, c)
	names := must(files.List())
	check(t, files.Remove(names[2]))
	for range 2 { // The first backup finds the damage, and the second one knows of it.
		var file bytes.Buffer
		summary := must(backup.Write(t.Context(), &file, source))
		f, gap := open(t, file.Bytes(), c.Key), source.Log.Health().Gaps[0]
		if !summary.AuditIncomplete || f.AuditStart.Size() != gap.To || !strings.Contains(f.AuditGap, "lacks the record") {
			t.Errorf("Write = %v, and the records follow %d because of %q, want all after %+v", summary, f.AuditStart.Size(), f.AuditGap, gap)
		}
	}
	source.Log = c.Audit()
	if f := open(t, write(t, source), c.Key); f.AuditStart.Size() != 40 || f.AuditGap == "" {
		t.Errorf("with a log of other records, the records follow %d because of %q, want none and a reason", f.AuditStart.Size(), f.AuditGap)
	}
}

func TestChangesGoOnDuringABackup(t *testing.T) {
	c := backuptest.Filled(t, 0, 100)
	var file []byte
	must(backup.Write(t.Context(), writerFunc(func(p []byte) error {
		if file = append(file, p...); len(p) > 10000 {
			storetest.Propose(t, c.Store, store.Put(storetest.Zone(fmt.Sprint("z", len(file))), 0))
		}
		return nil
	}), c.Source()))
	if got, now := len(open(t, file, c.Key).State.View().Zones()), len(c.View().Zones()); got != 1 || now < 3 {
		t.Errorf("the backup has %d of %d zones, want only the first", got, now)
	}
}

func TestFailedWriteFailsTheBackup(t *testing.T) {
	c := backuptest.Filled(t, 0, 100)
	for room := len(write(t, c.Source())) - 1; room > 0; room -= 64 << 10 {
		left := room
		_, err := backup.Write(t.Context(), writerFunc(func(p []byte) error {
			if left -= len(p); left < 0 {
				return syscall.ENOSPC
			}
			return nil
		}), c.Source())
		if !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("Write with room for %d bytes = %v, want ENOSPC", room, err)
		}
	}
}
