package control_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/control"
	"warden/store"
	"warden/store/storetest"
)

// exporting returns a world whose audit key is derived from the number of keys in the record.
func exporting(t *testing.T) *world {
	w := newWorld(t)
	w.config.Audit = control.AuditConfig{Signer: nthAuditKey, CatchUp: func(context.Context) error { return nil }}
	w.Server = control.New(w.config)
	w.addAuditKey(t)
	return w
}

func nthAuditKey(c *api.Cluster) (*audit.Signer, error) {
	return audit.NewSigner(c.Id, 0, bytes.Repeat([]byte{byte(len(c.AuditKeys))}, 32))
}

func (w *world) addAuditKey(t *testing.T) string {
	c, key := api.Clone(w.store.View().Cluster()), &api.AuditKey{}
	c.AuditKeys, c.SealedAuditKey = append(c.AuditKeys, key), []byte("sealed")
	signer, err := nthAuditKey(c)
	if err != nil {
		t.Fatal(err)
	}
	key.Verifier = signer.Key().String()
	storetest.Propose(t, w.store, store.Put(c, c.Meta.Version))
	return key.Verifier
}

func (w *world) exportTo(ctx context.Context, r *api.ExportAuditRequest, take func([]byte)) error {
	return api.FromError(w.As(root).ExportAudit(r, &stream[api.AuditLines]{ctx: ctx, send: func(l *api.AuditLines) error { take(l.Data); return nil }}))
}

func trustOnly(key string) audit.Options {
	return audit.Options{Trust: func(k audit.Key) bool { return k.String() == key }}
}

// An export verifies, and ends with its own record, which is committed before the first byte is
// sent. A slow reader does not block writes.
func TestExportAudit(t *testing.T) {
	w := exporting(t)
	key := w.addAuditKey(t)
	var notes []*api.Operation
	for i := range 500 {
		notes = append(notes, &api.Operation{Of: &api.Operation_Note{Note: &api.AuditNote{Action: fmt.Sprint("note ", i)}}})
	}
	for range 5 {
		storetest.Propose(t, w.store, notes...)
	}
	for _, from := range []uint64{0, 1234} {
		var file []byte
		pieces, before := 0, w.store.Audit().Size()
		err := w.exportTo(t.Context(), &api.ExportAuditRequest{From: from}, func(piece []byte) {
			if pieces++; pieces == 1 && w.store.Audit().Size() != before+1 {
				t.Error("the export's record is not committed before the first byte")
			}
			// The reader holds up the export, but no write.
			storetest.Propose(t, w.store, notes[0])
			file = append(file, piece...)
		})
		r, verr := audit.Verify(bytes.NewReader(file), trustOnly(key))
		if err != nil || verr != nil || r.First != max(1, from) || r.Last.Size != before+1 || pieces < 3 {
			t.Fatalf("ExportAudit(from %d) = %v in %d pieces; Verify = %+v, %v; want the records up to %d", from, err, pieces, r, verr, before+1)
		}
		if lines := strings.Split(string(file), "\n"); !strings.Contains(lines[len(lines)-3], `"export audit log"`) {
			t.Errorf("the last record = %s, want the export's own", lines[len(lines)-3])
		}
	}
	wantError(t, "ExportAudit(from a record to come)", w.exportTo(t.Context(), &api.ExportAuditRequest{From: 1 << 63}, nil), warden.CodeNotFound, "the log ends with record")
}

// TestFollowAuditOverANewKey: the old key signs nothing from the record of its replacement on.
func TestFollowAuditOverANewKey(t *testing.T) {
	w := exporting(t)
	oldKey, newKey := w.addAuditKey(t), ""
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var file []byte
	var replaced uint64
	w.exportTo(ctx, &api.ExportAuditRequest{Follow: true}, func(piece []byte) {
		if file = append(file, piece...); newKey == "" {
			newKey = w.addAuditKey(t)
			replaced = w.store.Audit().Size()
		} else if bytes.Contains(piece, fmt.Appendf(nil, `{"number":%d,`, replaced)) {
			cancel()
		}
	})
	if r, err := audit.Verify(bytes.NewReader(file), trustOnly(newKey)); err != nil || r.First != 1 || r.Last.Size != replaced {
		t.Errorf("Verify(the new key) = %+v, %v, want the records 1 to %d", r, err, replaced)
	}
	if r, err := audit.Verify(bytes.NewReader(file), trustOnly(oldKey)); warden.CodeOf(err) != warden.CodeUnauthentic || r.Last.Size != replaced-1 {
		t.Errorf("Verify(the old key) = %+v, %v, want only the records before %d", r, err, replaced)
	}
	if lines := strings.Split(string(file), "\n"); !strings.Contains(lines[len(lines)-3], newKey) {
		t.Errorf("the last record = %s, want it to name the key %s", lines[len(lines)-3], newKey)
	}
}
