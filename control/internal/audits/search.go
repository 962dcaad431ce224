// Package audits handles the calls that search, export and verify the audit log, and the reports of
// refusals by Docker's API.
package audits

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/control/internal/core"
	"warden/policy"
	"warden/store"
	"warden/store/auditlog"
)

const (
	// idPrefixMin is the shortest start of an ID that selects an object. A shorter text is a name.
	idPrefixMin = 8
	// searchPulse is how often a search sends a piece, even an empty one.
	searchPulse = time.Second
	// searchTextMax bounds each text of a search. No record has a longer name.
	searchTextMax = 1024
)

// SearchAudit streams the matching records from this manager's copy of the log. The copy is at
// least as new as the call, unless r.Local is set. The search holds one piece in memory.
func SearchAudit(ctx context.Context, s *core.Call, r *api.SearchAuditRequest, send func(*api.SearchAuditReply) error) error {
	const op = "searching the audit log"
	for _, text := range []string{r.Operator, r.Object, r.Zone, r.Action} {
		if len(text) > searchTextMax {
			return warden.Errorf(warden.CodeTooLarge, op, "a filter has %d bytes; the limit is %d", len(text), searchTextMax)
		}
	}
	if !r.Local {
		if err := s.CatchUp(ctx); err != nil {
			return err
		}
	}
	kept, err := KeptRecords(ctx, s, op, s.Seen())
	if err != nil || kept.To < kept.From {
		return err
	}
	q := newSearch(r, s.Store.Audit(), func(piece *api.SearchAuditReply) error {
		piece.Hostnames = hostnamesOf(s.Seen(), piece.Records)
		return send(piece)
	})
	q.pay = s.AuditMeter()
	return warden.Wrap(op, q.run(ctx, kept))
}

// KeptRecords returns the numbers of the records that exist in v, and waits until this manager's
// log has them. To is less than From if there is no record.
func KeptRecords(ctx context.Context, s *core.Call, op string, v *store.View) (auditlog.Range, error) {
	tree, log := v.AuditTree(), s.Store.Audit()
	err := log.Await(ctx, tree.Size())
	return auditlog.Range{From: max(1, log.First()), To: tree.Size()}, warden.Wrap(op, err)
}

// HeadOf returns the start of the record with the number.
func HeadOf(ctx context.Context, log *auditlog.Log, number uint64) (h audit.Head, err error) {
	err = log.Scan(ctx, auditlog.Range{From: number, To: number}, func(_ uint64, line []byte) (err error) {
		h, err = audit.Peek(line)
		return err
	})
	return h, err
}

// hostnamesOf returns the host names of the managers that received the calls, even of removed ones.
func hostnamesOf(v *store.View, records []*api.AuditRecord) map[string]string {
	names := map[string]string{}
	for _, r := range records {
		if _, known := names[r.Via]; !known && r.Via != "" {
			names[r.Via] = cmp.Or(v.Node(r.Via).GetHostname(), v.Tombstone(r.Via).GetHostname())
		}
	}
	return names
}

// search is one search in progress.
type search struct {
	r       *api.SearchAuditRequest
	log     *auditlog.Log
	pay     func(context.Context, int) error
	needles [][]byte // a line that lacks one of them cannot match, and is not parsed

	send  func(*api.SearchAuditReply) error
	piece *api.SearchAuditReply
	bytes int       // of the lines in piece
	sent  time.Time // of the last piece
}

func newSearch(r *api.SearchAuditRequest, log *auditlog.Log, send func(*api.SearchAuditReply) error) *search {
	q := &search{r: r, log: log, send: send, piece: &api.SearchAuditReply{}, sent: time.Now()}
	q.pay = func(context.Context, int) error { return nil }
	texts := append(strings.SplitN(r.Operator, ":", 2), r.Object, r.Zone, r.Action)
	if r.Kind != 0 && r.Kind <= api.Kind_KIND_OPERATOR {
		// The log spells "secret version" where the API has KIND_SECRET_VERSION.
		word, _, _ := strings.Cut(strings.TrimPrefix(r.Kind.String(), "KIND_"), "_")
		q.needles = append(q.needles, []byte(`{"kind":"`+strings.ToLower(word)))
	}
	if r.Denied {
		q.needles = append(q.needles, []byte(`code":`))
	}
	for _, text := range texts {
		// The log escapes other characters.
		if text != "" && !strings.ContainsFunc(text, func(c rune) bool { return c < ' ' || c > '~' || c == '"' || c == '\\' }) {
			q.needles = append(q.needles, []byte(text))
		}
	}
	return q
}

// run sends the matching records among kept.
func (q *search) run(ctx context.Context, kept auditlog.Range) error {
	kept.SinceNs, kept.UntilNs = q.r.SinceNs, q.r.UntilNs
	skip, full, err := q.narrowToTail(ctx, &kept)
	if err == nil && !full && kept.From > 1 { // Pruned records might have matched, too.
		if oldest, err := HeadOf(ctx, q.log, kept.From); err == nil && oldest.TimeNs > q.r.SinceNs {
			q.piece.KeptSinceNs = oldest.TimeNs
		}
	}
	if err == nil {
		err = q.scan(ctx, kept, func(r *api.AuditRecord, size int) error {
			if skip > 0 {
				skip--
				return nil
			}
			q.piece.Records = append(q.piece.Records, r)
			if q.bytes += size; q.bytes < core.PieceBytes {
				return nil
			}
			return q.flush()
		})
	}
	return cmp.Or(err, q.flush()) // the records before a gap are sent, too
}

// narrowToTail moves the start of within close to the first record of the tail, and returns how
// many matches precede that record. full reports whether the log has as many matches as the tail
// asks for. narrowToTail counts backwards in windows that double, so it needs no memory and reads
// little more than the tail.
func (q *search) narrowToTail(ctx context.Context, within *auditlog.Range) (skip uint64, full bool, err error) {
	found, window := uint64(0), *within
	for size := uint64(256); q.r.Tail > 0 && window.To >= within.From; size *= 2 {
		window.From = window.To - min(size-1, window.To-within.From)
		if err := q.scan(ctx, window, func(*api.AuditRecord, int) error { found++; return nil }); err != nil {
			return 0, false, err
		}
		if found >= q.r.Tail {
			within.From = window.From
			return found - q.r.Tail, true, nil
		}
		window.To = window.From - 1
	}
	return 0, false, nil
}

// scan calls found with each matching record and the size of its line.
func (q *search) scan(ctx context.Context, within auditlog.Range, found func(*api.AuditRecord, int) error) error {
	return q.log.Scan(ctx, within, func(number uint64, line []byte) error {
		if number%1024 == 0 && time.Since(q.sent) > searchPulse {
			if err := q.flush(); err != nil {
				return err
			}
		}
		if err := q.pay(ctx, len(line)/core.SkimDiscount); err != nil {
			return err
		}
		for _, needle := range q.needles {
			if !bytes.Contains(line, needle) {
				return nil
			}
		}
		if err := q.pay(ctx, len(line)); err != nil {
			return err
		}
		if h, err := audit.Peek(line); err != nil || !Between(h.TimeNs, q.r.SinceNs, q.r.UntilNs) {
			return err
		}
		r, err := audit.ParseRecord(line)
		if err != nil || !selects(q.r, r) {
			return err
		}
		return found(r, len(line))
	})
}

func (q *search) flush() error {
	err := q.send(q.piece)
	q.piece, q.bytes, q.sent = &api.SearchAuditReply{}, 0, time.Now()
	return err
}

// Between reports whether ns is in the range. A bound of 0 is open.
func Between(ns, since, until int64) bool {
	return (since == 0 || ns >= since) && (until == 0 || ns <= until)
}

// selects reports whether the record meets the conditions of q other than the times. It removes the
// objects from the record that do not meet them.
func selects(q *api.SearchAuditRequest, r *api.AuditRecord) bool {
	switch {
	case q.Denied && r.Code == "":
		return false
	case q.Action != "" && !strings.HasPrefix(r.Action+" ", q.Action+" "):
		return false
	case q.Operator != "" && !(r.ActorKind == policy.KindOperator && names(q.Operator, r.ActorId, r.ActorName)) &&
		q.Operator != r.ActorKind && q.Operator != r.ActorKind+":"+r.ActorName && !api.IsPerson(q.Operator, r.Person):
		return false
	case q.Object == "" && q.Kind == 0 && q.Zone == "":
		return true
	}
	r.Objects = slices.DeleteFunc(r.Objects, func(o *api.AuditObject) bool {
		return q.Kind != 0 && o.Kind != q.Kind || q.Zone != "" && !slices.Contains(o.Zones, q.Zone) ||
			q.Object != "" && !isAbout(o, q.ObjectKind, q.Object)
	})
	return len(r.Objects) > 0
}

// names reports whether the reference is the name, the ID or a start of the ID.
func names(reference, id, name string) bool {
	return reference == name || reference == id || len(reference) >= idPrefixMin && strings.HasPrefix(id, reference)
}

// isAbout reports whether o is the object that the reference names, or belongs to that object. A
// kind of 0 stands for any kind.
func isAbout(o *api.AuditObject, kind api.Kind, reference string) bool {
	is := func(k api.Kind, id, name string) bool { return (kind == 0 || kind == k) && names(reference, id, name) }
	onNode := func() bool { return is(api.Kind_KIND_NODE, Fact(o, "node"), Fact(o, "hostname")) }
	switch {
	case is(o.Kind, o.Id, o.Name):
		return true
	case o.Kind == api.Kind_KIND_NODE:
		return is(o.Kind, o.Id, Fact(o, "old_hostname"))
	case o.Kind == api.Kind_KIND_TOMBSTONE:
		return is(api.Kind_KIND_NODE, o.Id, o.Name)
	case o.Kind == api.Kind_KIND_TOKEN:
		return is(api.Kind_KIND_OPERATOR, Fact(o, "operator"), o.Name)
	case o.Kind == api.Kind_KIND_CONFIG_VERSION:
		return is(api.Kind_KIND_CONFIG, Fact(o, "secret"), o.Name)
	case o.Kind == api.Kind_KIND_SECRET_VERSION:
		return is(api.Kind_KIND_SECRET, Fact(o, "secret"), o.Name)
	case o.Kind == api.Kind_KIND_EXPOSURE:
		return is(api.Kind_KIND_SECRET, Fact(o, "secret"), o.Name) || onNode()
	}
	return o.Kind == api.Kind_KIND_VOLUME && onNode()
}

// Fact returns the values of one of the object's fields as one text.
func Fact(o *api.AuditObject, name string) string { return strings.Join(o.Field(name), ", ") }
