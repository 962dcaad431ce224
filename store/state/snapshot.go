package state

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"
	"iter"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/store/state/internal/intern"
)

// snapshotFormat is the lowest format number of a snapshot. A state with a higher apply version
// writes that version as its format, so that a manager that does not know the version refuses the
// snapshot.
const snapshotFormat = 1

// recordMax is the largest message in a snapshot, in bytes. A record is no larger than the command
// that wrote it, except that the rules add a few fields, and a service also keeps its previous
// spec.
const recordMax = 2*warden.CommandBytes + 64<<10

// mountsReadMax is far more mounts than the rules let a task have.
const mountsReadMax = 1024

// WriteSnapshot writes a snapshot at index 1 that holds the objects, without applying any rules to
// them. Tests use it to seed a store. It returns CodeCorrupt for an object that is empty or listed
// twice, or the error of w.
func WriteSnapshot(w io.Writer, objects ...*api.Object) error {
	s := New()
	s.index = 1
	to := newRestorer(s)
	for _, o := range objects {
		if err := to.object(api.Clone(o)); err != nil {
			return err
		}
		_, r := Unwrap(o)
		s.time = max(s.time, r.GetMeta().GetUpdatedNs())
	}
	s.db = to.txn.commit()
	return s.View().Write(w)
}

// Write writes a snapshot of the whole state as length-delimited messages: a header, the records
// ordered by kind and ID, and the stored results from oldest to newest. Equal states produce equal
// bytes. Write walks the tables twice, first to count, and holds only one message in memory.
func (v *View) Write(w io.Writer) error {
	tree := v.AuditTree()
	header := &api.SnapshotHeader{Format: max(snapshotFormat, v.ApplyVersion()), Index: v.index, TimeNs: v.time,
		NextBlock: v.nextBlock, NextNodeNumber: v.nextNode, NextPort: v.nextPort,
		Audit: tree.Message(), AuditAge: v.log.age, LastBackupNs: v.lastBackup}
	for range v.everyRecord {
		header.Objects++
	}
	for range v.everyResult {
		header.Results++
	}
	buf := bufio.NewWriterSize(w, 64<<10)
	var body []byte
	put := func(m proto.Message) (err error) {
		body, err = proto.MarshalOptions{Deterministic: true}.MarshalAppend(body[:0], m)
		if err != nil {
			return err
		}
		// If this write fails, the next one returns the same error.
		buf.Write(binary.AppendUvarint(buf.AvailableBuffer(), uint64(len(body))))
		_, err = buf.Write(body)
		return err
	}
	if err := put(header); err != nil {
		return err
	}
	for r := range v.everyRecord {
		if err := put(Wrap(r)); err != nil {
			return err
		}
	}
	for r := range v.everyResult {
		if err := put(r); err != nil {
			return err
		}
	}
	return buf.Flush()
}

// everyRecord yields the records, ordered by kind and ID.
func (v *View) everyRecord(yield func(Record) bool) {
	for _, k := range kinds {
		for r := range every[Record](v.txn(), k) {
			if !yield(r) {
				return
			}
		}
	}
}

// everyResult yields the stored results from oldest to newest.
func (v *View) everyResult(yield func(*api.StoredResult) bool) {
	selected[*api.StoredResult](v.txn(), onwards(requests, bySeq, ""))(yield)
}

// Read reads a snapshot that View.Write wrote, and consumes r to its end. It returns CodeCorrupt
// for damaged data, and CodeUnsupported for an unknown format.
func Read(r io.Reader) (*State, error) {
	const op = "restoring the state from a snapshot"
	corrupt := func(format string, args ...any) (*State, error) {
		return nil, warden.Errorf(warden.CodeCorrupt, op, format, args...)
	}
	buf := bufio.NewReaderSize(r, 64<<10)
	next := func(m proto.Message) error {
		return protodelim.UnmarshalOptions{MaxSize: recordMax}.UnmarshalFrom(buf, m)
	}

	h := &api.SnapshotHeader{}
	if err := next(h); err != nil {
		return corrupt("reading the header: %w", err)
	}
	if h.GetFormat() < snapshotFormat || h.GetFormat() > warden.ApplyVersion {
		return nil, warden.Hint(warden.Errorf(warden.CodeUnsupported, op, "the snapshot has format %d; this version of Warden reads up to %d", h.GetFormat(), warden.ApplyVersion),
			"upgrade this manager")
	}
	if h.GetResults() > warden.RequestsKept {
		return corrupt("the header announces %d stored results; the limit is %d", h.GetResults(), warden.RequestsKept)
	}
	s := New()
	s.index, s.time, s.stored = h.GetIndex(), h.GetTimeNs(), int(h.GetResults())
	s.cursors = cursors{h.GetNextBlock(), h.GetNextNodeNumber(), h.GetNextPort(), h.GetLastBackupNs()}
	var err error
	s.log, err = readAuditLog(h)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	to := newRestorer(s)
	requestIDs, indexes := map[string]bool{}, map[uint64]bool{}
	for batch := range decoded(buf, h.GetObjects()) {
		for _, o := range batch.objects {
			if err := to.object(o); err != nil {
				return nil, warden.Wrap(op, err)
			}
		}
		if batch.err != nil {
			return corrupt("reading object %d of %d: %w", to.records+1, h.GetObjects(), batch.err)
		}
	}
	for i := range h.GetResults() {
		sr := &api.StoredResult{}
		if err := next(sr); err != nil {
			return corrupt("reading result %d of %d: %w", i+1, h.GetResults(), err)
		}
		if sr.GetRequestId() == "" || sr.GetResult().GetIndex() == 0 {
			return corrupt("result %d of %d has no request ID or no index", i+1, h.GetResults())
		}
		if requestIDs[sr.GetRequestId()] {
			return corrupt("there are two results for request %q", warden.Clip(sr.GetRequestId()))
		}
		if indexes[sr.GetResult().GetIndex()] {
			return corrupt("there are two results for index %d", sr.GetResult().GetIndex())
		}
		requestIDs[sr.GetRequestId()], indexes[sr.GetResult().GetIndex()] = true, true
		to.txn.put(requests, sr)
	}
	if _, err := buf.ReadByte(); !errors.Is(err, io.EOF) {
		return corrupt("there is data after the last result")
	}
	s.db = to.txn.commit()
	return s, nil
}

// objects is a batch of decoded objects. err is set if decoding failed after the last of them.
type objects struct {
	objects []*api.Object
	err     error
}

// decoded reads n objects and yields them in batches. A goroutine decodes the next
// batch while the caller inserts the previous batch into the tables. The goroutine ends when the
// caller's loop ends.
func decoded(r *bufio.Reader, n uint64) iter.Seq[objects] {
	return func(yield func(objects) bool) {
		parts, stop, done := make(chan objects, 4), make(chan struct{}), make(chan struct{})
		go func() {
			defer close(done)
			defer close(parts)
			next := intern.Objects(r, recordMax)
			for left := n; left > 0; {
				var p objects
				for range min(left, 256) {
					o, err := next()
					if err != nil {
						p.err = err
						break
					}
					p.objects = append(p.objects, o)
					left--
				}
				select {
				case parts <- p:
				case <-stop:
					return
				}
				if p.err != nil {
					return
				}
			}
		}()
		// Wait for the goroutine, so that the caller can use the reader again.
		defer func() { close(stop); <-done }()
		for p := range parts {
			if !yield(p) {
				return
			}
		}
	}
}

// restorer inserts records into an empty state without applying any rules.
type restorer struct {
	s       *State
	txn     *db
	records int
	moments intern.Moments
}

func newRestorer(s *State) *restorer {
	return &restorer{s: s, txn: s.db.edit(), moments: intern.Moments{}}
}

// object inserts one record. It returns CodeCorrupt if the record has no ID, was already
// inserted, or is a task that no rule would accept for its size.
func (r *restorer) object(o *api.Object) error {
	const op = "restoring an object"
	kind, rec := Unwrap(o)
	if rec == nil || rec.GetId() == "" {
		return warden.Errorf(warden.CodeCorrupt, op, "a %s has no ID", Noun(kind))
	}
	if first[Record](r.txn, kind, byID, rec.GetId()) != nil {
		return warden.Errorf(warden.CodeCorrupt, op, "there are two records for %s %s", Noun(kind), warden.Clip(rec.GetId()))
	}
	r.records++
	if rec.GetMeta() == nil {
		setMeta(rec, &api.Meta{Version: 1, Index: 1})
	}
	if t, ok := rec.(*api.Task); ok {
		// The index of volumes repeats the two names for each mount, so a forged task could take
		// memory out of all proportion to its size.
		if max(len(t.NodeId), len(t.ServiceName)) > warden.NameMax || len(t.GetSpec().GetMounts()) > mountsReadMax {
			return warden.Errorf(warden.CodeCorrupt, op, "task %s is too large", warden.Clip(t.Id))
		}
		r.s.specs.Intern(nil, t)
		r.moments.Intern(t)
	}
	r.s.counts[kind]++
	r.txn.put(kind, rec)
	return nil
}
