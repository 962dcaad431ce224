package auditlog

import (
	"bytes"
	"context"
	"errors"
	"os"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/internal/chans"
)

// A gap is filled from its end, because this manager knows the tree there. Each answer of another
// manager is the tree at some earlier size and the records from there on. If these lead to the
// known tree, both are authentic, and the earlier tree vouches for the next answer.

// Source asks one other manager to run Serve, and passes the pieces to receive. It returns the
// error of Serve or of receive.
type Source func(ctx context.Context, req *api.FetchAuditRequest, receive func(*api.AuditPiece) error) error

// fetchBytesMax bounds one answer, which is at most one segment of the other manager.
const fetchBytesMax = 2 * segmentBytesDefault

// Serve sends the end of the requested range, as far as it is in one segment. The first piece has
// the tree before the records. Serve returns CodeNotFound if this manager lacks the last record of
// the range, and CodeUnavailable if it has not written that record yet.
func (l *Log) Serve(ctx context.Context, req *api.FetchAuditRequest, send func(*api.AuditPiece) error) error {
	from, to := req.GetFrom(), req.GetTo()
	op := "sending " + records(from, to) + " of the audit log"
	if from == 0 || from > to {
		return warden.Errorf(warden.CodeInvalid, op, "the range is empty")
	}
	if to > l.Size() {
		return warden.Errorf(warden.CodeUnavailable, op, "the manager has not caught up yet")
	}
	s, _, err := l.locate(to, Range{})
	if err == nil {
		err = l.serve(ctx, s, max(from, s.first), to, send)
	}
	if cause, ok := errors.AsType[unreadable](err); ok {
		err = l.explain(ctx, s, to, cause)
	}
	if _, lacks := errors.AsType[Gap](err); lacks {
		return warden.Errorf(warden.CodeNotFound, op, "the manager lacks the record %d too", to)
	}
	return warden.Wrap(op, err)
}

func (l *Log) serve(ctx context.Context, s *segment, from, to uint64, send func(*api.AuditPiece) error) error {
	start, err := l.treeIn(ctx, s, from-1)
	if err != nil {
		return err
	}
	piece := &api.AuditPiece{Start: start.Message()}
	return l.blocks(ctx, s, from, to, func(b *block) error {
		return b.each(from, to, func(number uint64, line []byte) error {
			piece.Lines = append(append(piece.Lines, line...), '\n')
			if len(piece.Lines) < blockBytes && number < to {
				return nil
			}
			full := piece
			piece = &api.AuditPiece{}
			return send(full)
		})
	})
}

// Fetch asks source for the end of the gap g, and stores the answer as a segment. It returns
// CodeUnauthentic if the answer does not lead to this manager's tree, and otherwise the error of
// source or of the disk. After an error the log is unchanged.
func (l *Log) Fetch(ctx context.Context, g Gap, source Source) (err error) {
	const tmp = "fetch" + tmpSuffix
	l.fetching.Lock()
	defer l.fetching.Unlock()
	in := &intake{gap: g, offset: headerBytes, open: func() (File, error) {
		return l.cfg.Files.Open(tmp, os.O_RDWR|os.O_CREATE|os.O_TRUNC)
	}}
	defer func() {
		if in.file == nil {
			return
		}
		in.file.Close()
		_ = l.remove(tmp) // The file is gone after a success, and a sweep removes what remains.
	}()
	if err := source(ctx, &api.FetchAuditRequest{From: g.From, To: g.To}, in.receive); err != nil {
		return err
	}
	if in.tree.Size() != g.To || in.file == nil {
		return unauthentic("the answer ends before the record %d", g.To)
	}
	// The blocks are synced before the lock is taken, because the writer needs the lock.
	if err := errors.Join(in.flush(), in.file.Sync()); err != nil {
		return err
	}
	l.disk.Lock()
	defer l.disk.Unlock()
	s := in.segment
	want, known := l.knownTree(g.To)
	switch {
	case !l.anchored:
		return errClosed("")
	case !known || g.To > l.floor.Size() || l.holder(g.To) != nil || l.holder(s.first) != nil:
		return warden.Errorf(warden.CodeConflict, "", "the gap has changed meanwhile")
	case in.tree != want:
		return unauthentic("the records do not lead to this manager's tree")
	}
	if err := l.remove(segmentName(s.first)); err != nil { // A damaged file may have the name.
		return err
	}
	if err := l.publish(in.file, tmp, s.first, s.header); err != nil {
		return err
	}
	l.put(s)
	l.changes++
	l.sweepDue = true
	l.report()
	chans.Notify(l.wake)
	return nil
}

func unauthentic(why string, args ...any) error {
	return warden.Errorf(warden.CodeUnauthentic, "", why, args...)
}

// intake writes the answer of another manager into a temporary file. Nothing in the answer is
// trusted before its tree has been compared.
type intake struct {
	gap     Gap
	open    func() (File, error)
	file    File // nil before the first piece
	offset  int64
	segment *segment
	tree    audit.Tree // ends with the last record that was received
	block   block      // the records that are not written yet
}

func (in *intake) receive(piece *api.AuditPiece) (err error) {
	if in.file == nil {
		if in.tree, err = audit.TreeOf(piece.GetStart()); err != nil || in.tree.Size() < in.gap.From-1 || in.tree.Size() >= in.gap.To {
			return unauthentic("the answer does not start within the range")
		}
		if in.segment, err = newSegment(&in.tree); err != nil {
			return err
		}
		if in.file, err = in.open(); err != nil {
			return err
		}
	}
	if !bytes.HasSuffix(piece.GetLines(), []byte{'\n'}) {
		return unauthentic("a piece of the answer does not end with a whole record")
	}
	if in.offset+int64(len(piece.GetLines())) > fetchBytesMax {
		return unauthentic("the answer has more than %d bytes", fetchBytesMax)
	}
	for line := range bytes.Lines(piece.GetLines()) {
		line = line[:len(line)-1]
		// The root does not cover the leaf hash in the first tree, but the next record does.
		head, err := audit.Peek(line)
		if err != nil || len(line) > audit.LineMax || head.Number != in.tree.Size()+1 || head.Number > in.gap.To || head.Previous != in.tree.Last() {
			return unauthentic("the answer does not continue with the record %d", in.tree.Size()+1)
		}
		if len(in.block.lines) >= blockBytes {
			if err := in.flush(); err != nil {
				return err
			}
		}
		if in.block.count == 0 {
			in.block.first = head.Number
		}
		in.block.add(line, head.TimeNs)
		in.tree.Append(line)
	}
	return nil
}

func (in *intake) flush() (err error) {
	in.offset, err = in.segment.write(in.file, in.offset, &in.block)
	in.block = in.block.emptied()
	return err
}
