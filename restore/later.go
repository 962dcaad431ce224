package restore

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/store"
)

// Later is what an export of the audit log says about the time after a backup. The zero value
// stands for a restore without an export.
type Later struct {
	// Records is the number of records that follow the backup.
	Records uint64
	// Signed is the time of the export's last checkpoint.
	Signed time.Time

	epoch   uint64
	lastNs  int64 // the time of the last record
	objects map[store.Key]*fate
	order   []*fate // the values of objects, by their first change
	company companyHistory
}

// fate sums up the changes of one object after the backup.
type fate struct {
	store.Key
	name    string
	removed bool
	number  uint64              // of the last record about the object
	index   uint64              // the raft index of that record
	action  string              // of that record
	fields  map[string][]string // after the last change
	// the names of the fields and parts that any of the changes has touched
	changed []string
	zones   []string // of the object, after the last change
	// rechained is true if a zone has got a new chain in place of an earlier one.
	rechained bool
	// egress has 1 for each entry that a zone's egress list has gained since the backup, and -1 for
	// each entry that the list has lost. A record has only the entries that its command has
	// changed.
	egress map[string]int
}

// value returns the first value of a field, or "". f may be nil.
func (f *fate) value(field string) string {
	if f == nil || len(f.fields[field]) == 0 {
		return ""
	}
	return f.fields[field][0]
}

// touched reports whether a change has touched the field or part. f may be nil.
func (f *fate) touched(name string) bool { return f != nil && slices.Contains(f.changed, name) }

// of returns the changes of an object, or nil if there are none.
func (l *Later) of(kind api.Kind, id string) *fate { return l.objects[store.Key{Kind: kind, ID: id}] }

// ReadLater verifies an export and checks that it continues the audit log of the backup. The export
// must end with a checkpoint of the backup's audit key, or of one of the keys if there are any.
// Memory grows with the number of objects that have changed, not with the length of the export.
//
// Errors: CodeForeign for an export of another cluster; CodeUnauthentic for another key;
// CodeCorrupt for a damaged export or another history; CodeInvalid if the export is older than the
// backup or leaves a gap.
func ReadLater(r io.Reader, backup *store.View, keys []audit.Key) (Later, error) {
	c, tree := backup.Cluster(), backup.AuditTree()
	if len(c.AuditKeys) == 0 {
		return Later{}, warden.Errorf(warden.CodeCorrupt, "", "the backup has no audit key")
	}
	own, err := audit.ParseKey(c.AuditKeys[len(c.AuditKeys)-1].GetVerifier())
	if err != nil {
		return Later{}, err
	}
	if len(keys) == 0 {
		keys = []audit.Key{own}
	}
	l := Later{objects: map[store.Key]*fate{}}
	var unreadable error
	signer := own
	result, err := audit.Verify(r, audit.Options{
		Kept: &audit.Checkpoint{Key: own, Size: tree.Size(), Root: tree.Root()},
		Trust: func(k audit.Key) bool {
			signer = k
			return slices.ContainsFunc(keys, func(trusted audit.Key) bool { return trusted.String() == k.String() })
		},
		Record: func(number uint64, line []byte) {
			if number == tree.Size()+l.Records+1 && unreadable == nil {
				unreadable = l.add(line)
			}
		},
	})
	problem, _ := errors.AsType[*audit.Problem](err)
	switch {
	case signer.Cluster() != c.Id:
		err = warden.Errorf(warden.CodeForeign, "", "the export is of cluster %s, but the backup is of cluster %s", signer.Cluster(), c.Id)
	case problem != nil && problem.Fault == audit.Untrusted:
		err = warden.Hint(err, "the removal of a manager replaces the audit key. Pass the newest output of `wardenctl audit key` with --audit-key. "+
			"If you lack it, and no removed manager could write to the export, pass the key that the export names: "+signer.String())
	case problem != nil && problem.Fault == audit.Cut:
		err = warden.Hint(err, `if the export broke off when the managers were lost, remove the lines after the last one that begins with {"checkpoint"`)
	case err != nil:
	case result.Last.Size < tree.Size():
		err = warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the export is older than the backup: it ends with record %d, and the backup with record %d", result.Last.Size, tree.Size()),
			"use a newer export, or leave out --audit")
	case result.First > tree.Size()+1:
		err = warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the backup ends with record %d, but the export begins only with record %d", tree.Size(), result.First),
			fmt.Sprintf("use a newer backup, or put an export with the records from %d on at the start of the file", tree.Size()+1))
	case result.Extends() != nil:
		err = warden.Hint(warden.Errorf(warden.CodeCorrupt, "", "the export does not continue the backup: their first %d records differ", tree.Size()),
			"a recovery or an earlier restore may have split the history. Use a backup and an export from the same side of the split")
	default:
		l.Signed, l.epoch, err = result.Last.Time, result.Last.Key.Epoch(), unreadable
	}
	return l, err
}

// add takes the next record.
func (l *Later) add(line []byte) error {
	r, err := audit.ParseRecord(line)
	if err != nil {
		return err
	}
	l.Records, l.lastNs = l.Records+1, r.TimeNs
	for _, o := range r.Objects {
		if r.Code != "" || o.Change == "" || o.Kind == api.Kind_KIND_TASK || o.Kind == api.Kind_KIND_TOKEN {
			continue
		}
		f := l.of(o.Kind, o.Id)
		if f == nil {
			f = &fate{Key: store.Key{Kind: o.Kind, ID: o.Id}}
			l.objects[f.Key], l.order = f, append(l.order, f)
		}
		// An object with long lists appears several times in the records of one command.
		if f.index != r.Index || f.fields == nil {
			f.fields = map[string][]string{}
		}
		f.name, f.removed, f.number, f.index, f.action = cmp.Or(o.Name, f.name), o.Change == "remove", r.Number, r.Index, r.Action
		f.zones = o.Zones
		for _, field := range o.Fields {
			f.take(field)
			if err := l.company.take(field); err != nil {
				return err
			}
		}
	}
	return nil
}

// egressSigns says how each field of a record changes fate.egress.
var egressSigns = map[string]int{"egress_added": 1, "egress_removed": -1}

func (f *fate) take(field *api.AuditField) {
	if sign := egressSigns[field.Name]; sign != 0 {
		if f.egress == nil {
			f.egress = map[string]int{}
		}
		for _, entry := range field.Values {
			f.egress[entry] += sign
		}
		return
	}
	names := field.Values
	if name, isOld := strings.CutPrefix(field.Name, "old_"); isOld {
		names = []string{name}
		// The first entry of a new chain is stored by a command of its own.
		f.rechained = f.rechained || name == "charter_pin" && len(field.Values) > 0 && f.value("charter_entries") == "1"
	} else if field.Name != "changed" {
		f.fields[field.Name] = append(f.fields[field.Name], field.Values...)
		return
	}
	for _, name := range names {
		if !f.touched(name) {
			f.changed = append(f.changed, name)
		}
	}
}
