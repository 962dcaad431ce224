package manager

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"warden/api"
	"warden/audit"
)

// exportStream is the server's side of an export, which it writes to a pipe.
type exportStream struct {
	grpc.ServerStream
	ctx context.Context
	to  io.Writer
}

func (s exportStream) Context() context.Context { return s.ctx }

func (s exportStream) Send(piece *api.AuditLines) error {
	_, err := s.to.Write(piece.Data)
	return err
}

// verifyAudit does what `wardenctl audit verify` does, without the connection.
func verifyAudit(t testing.TB, m *Manager) (*audit.Checkpoint, []*api.AuditCopy) {
	t.Helper()
	calls := m.control.As(&api.Actor{Kind: "uid", Name: "0"})
	from, to := io.Pipe()
	defer from.Close()
	go func() { // ends with the pipe
		to.CloseWithError(calls.ExportAudit(&api.ExportAuditRequest{}, exportStream{ctx: t.Context(), to: to}))
	}()
	key := m.store.View().Cluster().AuditKeys[0].Verifier
	result := must[audit.Result](t)(audit.Verify(from, audit.Options{Trust: func(k audit.Key) bool { return k.String() == key }}))
	return result.Last, must[*api.CheckAuditReply](t)(calls.CheckAudit(t.Context(), &api.CheckAuditRequest{Size: result.Last.Size})).Copies
}

// TestAuditCopyIsReadFromDisk: a manager reports its root only while its files are intact.
func TestAuditCopyIsReadFromDisk(t *testing.T) {
	t.Parallel()
	m := newCluster(t).first.m
	last, copies := verifyAudit(t, m)
	if len(copies) != 1 || !bytes.Equal(copies[0].Root, last.Root[:]) || copies[0].NodeId != m.cfg.NodeID {
		t.Fatalf("CheckAudit() = %v, want this manager with the root %s", copies, last.Root)
	}
	if c := m.peers.AuditCopies(t.Context(), last.Size+1000)[0]; c.Root != nil || c.Damage != "" || c.Size < last.Size {
		t.Errorf("AuditCopies(more records than there are) = %v, want only the size", c)
	}
	// After a snapshot, the raft log cannot supply the records again.
	if err := m.store.Snapshot(); err != nil {
		t.Fatal(err)
	}
	segment := must[[]string](t)(filepath.Glob(filepath.Join(m.cfg.Dir, "audit", "*")))[0]
	data := must[[]byte](t)(os.ReadFile(segment))
	data[len(data)-20] ^= 1
	if err := os.WriteFile(segment, data, 0o600); err != nil {
		t.Fatal(err)
	}
	if c := m.peers.AuditCopies(t.Context(), last.Size)[0]; c.Root != nil || c.Damage == "" {
		t.Errorf("AuditCopies(a changed file) = %v, want the damage", c)
	}
}

// BenchmarkAuditVerify exports and verifies 200,000 records of about 450 bytes from the sealed
// segments, and then has the manager check its files.
func BenchmarkAuditVerify(b *testing.B) {
	c := newCluster(b)
	notes := make([]*api.Operation, 500)
	for i := range notes {
		notes[i] = &api.Operation{Of: &api.Operation_Note{Note: &api.AuditNote{Action: "read logs",
			Objects: []*api.AuditObject{{Kind: api.Kind_KIND_SERVICE, Name: strings.Repeat("x", 200)}}}}}
	}
	for range 400 {
		c.propose(notes...)
	}
	var records uint64
	for b.Loop() {
		last, _ := verifyAudit(b, c.first.m)
		records += last.Size
	}
	b.ReportMetric(float64(records)/b.Elapsed().Seconds(), "records/s")
}
