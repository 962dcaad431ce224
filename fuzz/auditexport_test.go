package fuzz_test

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"testing"
	"time"

	"warden/audit"
)

// FuzzAuditExport: whatever Verify refuses has a named problem, and the records of whatever it
// accepts are the signed ones.
func FuzzAuditExport(f *testing.F) {
	signer, err := audit.NewSigner("c1", 0, make([]byte, 32))
	if err != nil {
		f.Fatal(err)
	}
	signed := map[string]bool{"": true}
	export := audit.NewExport(signer, audit.Tree{})
	file, previous := export.AppendCheckpoint(nil, 4, time.Unix(1e9, 0)), ""
	for number := 1; number <= 4; number++ {
		file = export.AppendRecord(file, fmt.Appendf(nil, `{"number":%d,"previous":"%s","action":"a"}`, number, previous))
		tree := export.Tree()
		last := tree.Last()
		previous = base64.StdEncoding.EncodeToString(last[:])
		if number%2 == 0 {
			file = export.AppendCheckpoint(file, 4, time.Unix(1e9, 0))
		}
	}
	for line := range bytes.SplitSeq(file, []byte("\n")) {
		signed[string(line)] = true
	}
	options := audit.Options{Trust: func(k audit.Key) bool { return k.String() == signer.Key().String() }}
	if _, err := audit.Verify(bytes.NewReader(file), options); err != nil {
		f.Fatalf("the seed does not verify: %v", err)
	}
	f.Add(file)
	f.Add(file[:len(file)/2])
	f.Add(bytes.Repeat(file, 2))
	f.Add(bytes.ReplaceAll(file, []byte("\n"), []byte("\r\n")))
	f.Add([]byte("\xff\xfe{\x00\n\x00"))
	f.Add([]byte(signer.Key().String()))
	f.Fuzz(func(t *testing.T, data []byte) {
		if key, err := audit.ParseKey(string(data)); err == nil && !bytes.HasPrefix(data, []byte(key.Name())) {
			t.Fatalf("ParseKey(%q) has the name %s", data, key.Name())
		}
		result, err := audit.Verify(bytes.NewReader(data), options)
		if err != nil {
			if _, named := errors.AsType[*audit.Problem](err); !named {
				t.Fatalf("Verify = %v, want a Problem", err)
			}
			return
		}
		if result.First != 1 || result.Last.Size != 4 {
			t.Fatalf("Verify accepts the records %d to %d, want 1 to 4", result.First, result.Last.Size)
		}
		if bytes.IndexByte(data, 0) >= 0 {
			return // UTF-16
		}
		for line := range bytes.SplitSeq(data, []byte("\n")) {
			if !signed[string(bytes.Trim(line, "\r\ufeff"))] {
				t.Fatalf("Verify accepts the line %q", line)
			}
		}
	})
}
