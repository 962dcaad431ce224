package fuzz_test

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"

	"warden"
	"warden/api"
	"warden/audit"
)

// FuzzAuditRecord: whatever parses as an audit record is JSON, has one spelling, and agrees with
// Peek. Any bytes can also be a text in a record.
func FuzzAuditRecord(f *testing.F) {
	examples, err := os.ReadFile("../audit/testdata/records.jsonl")
	if err != nil {
		f.Fatal(err)
	}
	for line := range bytes.SplitSeq(examples, []byte("\n")) {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line []byte) {
		text := string(line)
		for _, part := range audit.Split(&api.AuditRecord{ActorName: text, Objects: []*api.AuditObject{{Fields: []*api.AuditField{{Name: text, Values: []string{text}}}}}}) {
			if _, err := audit.ParseRecord(audit.AppendRecord(nil, part)); err != nil {
				t.Fatalf("a record with the text %q does not parse: %v", text, err)
			}
		}
		head, peekErr := audit.Peek(line)
		r, err := audit.ParseRecord(line)
		if err != nil {
			if code := warden.CodeOf(err); code != warden.CodeCorrupt && code != warden.CodeTooLarge {
				t.Fatalf("ParseRecord = %v [%s], want [corrupt] or [too-large]", err, code)
			}
			return
		}
		if !json.Valid(line) || !bytes.Equal(audit.AppendRecord(nil, r), line) {
			t.Fatalf("ParseRecord accepts %q", line)
		}
		if peekErr != nil || head.Number != r.Number || head.TimeNs != r.TimeNs || head.Index != r.Index || !bytes.HasPrefix(head.Previous[:], r.Previous) {
			t.Fatalf("Peek = %v, %v, want the start of %v", head, peekErr, r)
		}
	})
}
