package audits

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/control/internal/core"
	"warden/store/auditlog"
)

const (
	// A piece of an export ends with a checkpoint, after exportRecords records or exportBytes
	// bytes.
	exportRecords = 1000
	exportBytes   = 256 << 10
	// exportSlack is room for a usual record and a checkpoint, so that a piece is rarely copied.
	exportSlack = 2 << 10
	// exportPause is the least time between two passes of an export that follows the log. It bounds
	// the number of signatures.
	exportPause = 100 * time.Millisecond
	// An idle export sends an empty piece after exportBeat, so that the client notices a hung
	// manager, and a checkpoint after exportIdle, so that a file shows how recent it is.
	exportBeat = 5 * time.Second
	exportIdle = time.Hour
)

// needsAudit refuses a call about the audit log while the cluster has none.
func needsAudit(s *core.Call, op string) error {
	switch {
	case s.Seen().ApplyVersion() == 0:
		return warden.Hint(warden.Errorf(warden.CodeUnavailable, op, "this manager has not received the cluster's state yet"),
			"try again in a moment")
	case s.Audit.Signer == nil:
		return warden.Errorf(warden.CodeUnsupported, op, "this manager has no audit key")
	}
	return nil
}

// ExportAudit streams this manager's copy of the log. It holds one piece in memory, and no lock
// while it sends.
func ExportAudit(ctx context.Context, s *core.Call, r *api.ExportAuditRequest, send func(*api.AuditLines) error) error {
	const op = "exporting the audit log"
	if err := needsAudit(s, op); err != nil {
		return err
	}
	if err := s.NoteRead(ctx, s.Rule.Action); err != nil {
		return err
	}
	// Without a leader, the local socket exports what this manager has.
	behind := s.Audit.CatchUp(ctx)
	log := s.Store.Audit()
	from := cmp.Or(r.From, log.First())
	if tree := s.Seen().AuditTree(); from-1 > tree.Size() {
		if behind != nil {
			return warden.Recode(warden.CodeUnavailable, fmt.Sprintf("%s: waiting for record %d", op, from-1), behind)
		}
		return warden.Hint(warden.Errorf(warden.CodeNotFound, op,
			"the log ends with record %d, so an export cannot begin with record %d", tree.Size(), from),
			"if the log once had more records, `warden recover` has lost them: export into a new file, without --from")
	}
	if first := log.First(); from < first {
		return warden.Hint(warden.Errorf(warden.CodeNotFound, op, "record %d is older than the retention and was pruned", from),
			fmt.Sprintf("begin with the oldest record that is kept: `wardenctl audit export --from %d`", first))
	}
	start, err := log.TreeAt(from - 1)
	if err == nil {
		err = (&exporter{Call: s, log: log, send: send, pay: s.AuditMeter(), tree: start}).run(ctx, r.Follow)
	}
	return warden.Wrap(fmt.Sprintf("%s of manager %s", op, s.Seen().Node(s.NodeID).GetHostname()), err)
}

// exporter is one running export.
type exporter struct {
	*core.Call
	log  *auditlog.Log
	send func(*api.AuditLines) error
	pay  func(context.Context, int) error

	tree   audit.Tree // up to the last record that was sent
	export *audit.Export
	key    string    // the newest audit key when export began
	signed time.Time // when the last checkpoint was sent
}

func (e *exporter) run(ctx context.Context, follow bool) error {
	for {
		if err := e.pass(ctx); err != nil || !follow {
			return err
		}
		if !warden.Sleep(ctx, exportPause) {
			return ctx.Err()
		}
		wait, cancel := context.WithTimeout(ctx, exportBeat)
		err := e.log.Await(wait, e.tree.Size()+1)
		idle := err != nil && wait.Err() != nil && ctx.Err() == nil
		if cancel(); idle {
			err = e.send(&api.AuditLines{})
		}
		if err != nil {
			return err
		}
	}
}

// pass sends the records that the newest view has. The key comes from the same view, so a
// replaced key never signs the record of its replacement or a later one.
func (e *exporter) pass(ctx context.Context) error {
	v := e.Seen()
	end, key := v.AuditTree(), ""
	if keys := v.Cluster().GetAuditKeys(); len(keys) > 0 {
		key = keys[len(keys)-1].GetVerifier()
	}
	begins := e.export == nil || key != e.key
	if begins {
		signer, err := e.Audit.Signer(v.Cluster())
		if err != nil {
			return err
		}
		e.export, e.key = audit.NewExport(signer, e.tree), key
	}
	if begins || time.Since(e.signed) >= exportIdle {
		if err := e.sign(nil, &end); err != nil {
			return err
		}
	}
	for e.tree.Size() < end.Size() {
		next := e.tree.Size() + 1
		piece := make([]byte, 0, min((end.Size()-e.tree.Size())*exportSlack, exportBytes)+exportSlack)
		err := e.log.Scan(ctx, auditlog.Range{From: next, To: min(end.Size(), next+exportRecords-1)}, func(_ uint64, line []byte) error {
			if piece = e.export.AppendRecord(piece, line); len(piece) >= exportBytes {
				return errPieceFull
			}
			return nil
		})
		if err != nil && !errors.Is(err, errPieceFull) {
			return err
		}
		if len(piece) == 0 {
			return warden.Errorf(warden.CodeUnavailable, "", "record %d is not stored yet", next)
		}
		if err := e.pay(ctx, len(piece)/core.SkimDiscount); err != nil {
			return err
		}
		e.tree = e.export.Tree()
		if err := e.sign(piece, &end); err != nil {
			return err
		}
	}
	return nil
}

var errPieceFull = errors.New("the piece is full")

// sign sends the lines, followed by a checkpoint. end is the tree of the replicated state.
func (e *exporter) sign(lines []byte, end *audit.Tree) error {
	if e.tree.Size() >= end.Size() && e.tree != *end {
		return warden.Hint(warden.Errorf(warden.CodeCorrupt, "", "the stored records do not give the tree that the replicated state has"),
			"export the log through another manager, and compare all managers with `wardenctl audit verify`")
	}
	e.signed = time.Now()
	return e.send(&api.AuditLines{Data: e.export.AppendCheckpoint(lines, end.Size(), e.signed)})
}

// CheckAudit collects what the managers report about their copies. The client compares the roots,
// because it has computed its own root from the records.
func CheckAudit(ctx context.Context, s *core.Call, r *api.CheckAuditRequest) (*api.CheckAuditReply, error) {
	const op = "checking the audit log"
	if err := needsAudit(s, op); err != nil {
		return nil, err
	}
	done, err := s.Turn(ctx, op, &s.Limits.AuditChecks)
	if err != nil {
		return nil, err
	}
	defer done()
	return &api.CheckAuditReply{Copies: s.Audit.Copies(ctx, r.Size)}, ctx.Err()
}
