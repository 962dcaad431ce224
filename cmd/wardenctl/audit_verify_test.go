package main

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/audit"
)

// auditManager is a manager with only an audit log. A test changes it between commands.
type auditManager struct {
	api.UnimplementedControlServer
	t   *testing.T
	dir string

	mu      sync.Mutex // guards the fields below
	signer  *audit.Signer
	keys    []*api.AuditKey
	records [][]byte
	pruned  int
	second  *api.AuditCopy // the report of a second manager, or nil
	probed  chan struct{}  // if not nil, CheckAudit waits for a call of WhoAmI
	// ended, if not nil, runs after the lines of an export are sent, and returns its error.
	ended func() error
}

func newAuditManager(t *testing.T) *auditManager {
	m := &auditManager{t: t, dir: t.TempDir()}
	m.newKey(0)
	m.add(5, "a")
	t.Setenv("WARDEN_CONFIG", m.dir)
	listener, err := net.Listen("unix", filepath.Join(m.dir, "s"))
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	api.RegisterControlServer(server, m)
	api.RegisterLocalServer(server, ordinaryHost{})
	go server.Serve(listener) // ends with Stop
	t.Cleanup(server.Stop)
	return m
}

func (m *auditManager) change(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

func (m *auditManager) newKey(epoch uint64) {
	m.signer, _ = audit.NewSigner("c1", epoch, bytes.Repeat([]byte{byte(len(m.keys))}, 32))
	m.keys = append(m.keys, &api.AuditKey{Verifier: m.signer.Key().String()})
}

func (m *auditManager) tree(size int) (t audit.Tree) {
	for _, line := range m.records[:size] {
		t.Append(line)
	}
	return t
}

func (m *auditManager) add(n int, action string) {
	for range n {
		t := m.tree(len(m.records))
		m.records = append(m.records, audit.AppendRecord(nil, &api.AuditRecord{Number: t.Size() + 1, Previous: t.Message().GetLast(), Action: action}))
	}
}

func (m *auditManager) List(context.Context, *api.ListRequest) (*api.ListReply, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &api.ListReply{Objects: []*api.Object{{Of: &api.Object_Cluster{Cluster: &api.Cluster{Id: "c1", ApplyVersion: warden.ApplyVersion, AuditKeys: m.keys}}}}}, nil
}

func (m *auditManager) WhoAmI(context.Context, *api.WhoAmIRequest) (*api.WhoAmIReply, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	select {
	case m.probed <- struct{}{}:
	default:
	}
	return &api.WhoAmIReply{}, nil
}

func (m *auditManager) ExportAudit(r *api.ExportAuditRequest, to grpc.ServerStreamingServer[api.AuditLines]) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	start, size := max(int(r.From)-1, m.pruned), uint64(len(m.records))
	e := audit.NewExport(m.signer, m.tree(start))
	to.Send(&api.AuditLines{Data: e.AppendCheckpoint(nil, size, time.Now())})
	for _, line := range m.records[start:] {
		to.Send(&api.AuditLines{Data: e.AppendCheckpoint(e.AppendRecord(nil, line), size, time.Now())})
	}
	if m.ended != nil {
		return api.Error(m.ended())
	}
	return nil
}

func (m *auditManager) CheckAudit(ctx context.Context, r *api.CheckAuditRequest) (*api.CheckAuditReply, error) {
	m.mu.Lock()
	tree, second, probed := m.tree(int(r.Size)), m.second, m.probed
	m.mu.Unlock()
	if probed != nil {
		if _, bounded := ctx.Deadline(); bounded {
			m.t.Error("the managers' check has a deadline")
		}
		<-probed
	}
	root := tree.Root()
	reply := &api.CheckAuditReply{Copies: []*api.AuditCopy{{NodeId: "n1", Hostname: "m1", Size: r.Size, Root: root[:]}}}
	if second != nil {
		reply.Copies = append(reply.Copies, second)
	}
	return reply, nil
}

// audit runs `wardenctl audit` with the words of line, wants the exit code and the texts, and
// returns the standard output.
func (m *auditManager) audit(stdin, line string, exit int, texts ...string) string {
	m.t.Helper()
	var stdout, stderr strings.Builder
	args := append([]string{"-H", "unix://" + filepath.Join(m.dir, "s"), "audit"}, strings.Fields(line)...)
	got := run(m.t.Context(), args, strings.NewReader(stdin), &stdout, &stderr)
	for _, text := range append(texts, "") {
		if all := stdout.String() + stderr.String(); got != exit || !strings.Contains(all, text) {
			m.t.Fatalf("audit %s = exit %d, want %d and %q:\n%s", line, got, exit, text, all)
		}
	}
	return stdout.String()
}

func (m *auditManager) save(name, content string) string {
	path := filepath.Join(m.dir, name)
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		m.t.Fatal(err)
	}
	return path
}

// `audit verify FILE` accepts an intact export with its key, and names a changed record. An export
// under a replaced key passes with a warning, but fails with --strict.
func TestAuditVerifyFile(t *testing.T) {
	m := newAuditManager(t)
	export, key := m.audit("", "export", 0), m.audit("", "key", 0)
	file := m.save("export", export)
	windows, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(strings.ReplaceAll(key, "\n", "\r\n"))
	m.audit("", "verify "+file+" --key "+m.save("key", windows), 0, "Verified records 1 to 5 of cluster c1", "may have been cut off")
	m.audit(strings.Replace(export, `"number":4`, `"number":9`, 1), "verify - --key "+key, 1, "Only records 1 to 3", "line 8: record 4 was changed", "[corrupt]")
	m.audit("", "verify "+file, 2, "needs --key")
	m.audit("", "verify --key "+key, 2, "needs a FILE")
	m.audit("", "verify "+file+" --key "+key[:len(key)-5], 2, "not a key of an audit log")
	m.audit("", "verify "+file+" --key "+m.save("empty", ""), 2, "empty")
	m.audit("", "verify "+file+".gone --key "+key, 1, "[not-found]")
	m.audit("", "verify "+m.dir+" --key "+key, 1, "is a directory")

	m.change(func() { m.newKey(0); m.add(2, "a") })
	newKey, all := m.audit("", "key", 0), m.save("keys", m.audit("", "key --all", 0, key))
	m.audit(export, "verify - --key "+newKey, 3, "records 1 to 5 are not verified", "audit key --all")
	m.audit(export, "verify - --key "+all, 0, "a key that was replaced", "audit export --from 6")
	m.audit(export, "verify - --strict --key "+all, 1, "a key that was replaced", "audit export --from 6")
	m.audit(export+m.audit("", "export --from 6", 0), "verify - --key "+newKey, 0, "Verified records 1 to 7")

	m.change(func() { m.keys = nil })
	m.audit("", "key", 3, "the grant auditor is missing")
}

func TestAuditVerifyIsAWitness(t *testing.T) {
	m := newAuditManager(t)
	m.audit("", "verify", 0, "Verified records 1 to 5", "no earlier checkpoint", "m1        same")
	m.change(func() { m.newKey(0); m.add(2, "a"); m.probed = make(chan struct{}, 1) })
	m.audit("", "verify", 0, "extends the checkpoint for record 5", "was replaced since")

	m.change(func() { m.records, m.probed = m.records[:6], nil; m.add(3, "forged") })
	for range 2 {
		m.audit("", "verify", 1, "the log was rewritten: its first 7 records")
	}
	m.change(func() { m.newKey(1) })
	m.audit("", "verify", 1, "was recovered (epoch 1) and has lost", "--accept")
	m.audit("", "verify --accept", 0, "Accepted", "c1.0-7.json")
	if _, err := os.Stat(filepath.Join(m.dir, "audit", "c1.0-7.json")); err != nil {
		t.Error(err)
	}
	m.change(func() { m.add(3, "a"); m.pruned = 11 })
	m.audit("", "verify", 1, "records 10 to 11 are pruned", "--accept")
	m.audit("", "verify --accept", 0, "Verified records 12 to 12")

	m.change(func() { m.add(1, "a") })
	for state, report := range map[string]*api.AuditCopy{
		"differs": {Size: 13, Root: make([]byte, 32)}, "lags": {Size: 4}, "unreachable": {Silence: "no route"}, "damaged": {Damage: "\x1b[2J"},
	} {
		report.Hostname = "m2"
		m.change(func() { m.second = report })
		m.audit("", "verify", 1, "m2        "+state, "on manager m2")
	}
	m.change(func() { m.add(1, "a"); m.second = &api.AuditCopy{Root: make([]byte, 32)} })
	m.audit("", "verify", 1, "differs")
	m.change(func() { m.second = nil })
	// A disputed checkpoint is not kept.
	m.audit("", "verify", 0, "extends the checkpoint for record 13")

	m.save("audit/c1.json", "{}")
	m.audit("", "verify", 1, "does not hold a valid checkpoint")
	m.audit("", "verify --accept", 0, "no earlier checkpoint")
}

func TestAuditVerifyDoubtsAnEarlyPruning(t *testing.T) {
	m := newAuditManager(t)
	m.audit("", "verify --strict", 0, "Verified records 1 to 5")
	// prune keeps only a record of the age, and the record of the pruning.
	prune := func(age time.Duration) {
		m.pruned = len(m.records)
		first := &api.AuditField{Name: "first", Values: []string{fmt.Sprint(m.pruned + 1)}}
		for _, r := range []*api.AuditRecord{{TimeNs: time.Now().Add(-age).UnixNano(), Action: "a"},
			{TimeNs: time.Now().UnixNano(), Action: "prune audit log", Objects: []*api.AuditObject{{Fields: []*api.AuditField{first}}}}} {
			tree := m.tree(len(m.records))
			r.Number, r.Previous = tree.Size()+1, tree.Message().GetLast()
			m.records = append(m.records, audit.AppendRecord(nil, r))
		}
	}
	m.change(func() { prune(api.AuditRetentionDefault) })
	m.audit("", "verify --strict", 0, "Verified records 6 to 7")
	m.change(func() { prune(api.AuditRetentionDefault / 2) })
	m.audit("", "verify --strict", 1, "error:", "records 1 to 7 are pruned, perhaps earlier than the retention of 400 days")
	m.audit("", "verify", 0, "warning: records 1 to 7 are pruned", "extends the checkpoint for record 9")
}

// `audit export --follow` resumes after a lost connection and a new key, and writes each record
// once. It fails after a recovery that lost records, and its output still verifies.
func TestAuditFollowResumes(t *testing.T) {
	m := newAuditManager(t)
	steps := []func(){
		func() { m.add(2, "a") },
		func() { m.newKey(0); m.add(1, "a") },
		func() { m.newKey(1); m.records = m.records[:6]; m.add(4, "after the recovery") },
		func() {},
	}
	m.change(func() {
		m.ended = func() error {
			steps[0]()
			steps = steps[1:]
			return warden.Errorf(warden.CodeUnavailable, "", "the manager stops")
		}
	})
	export := m.audit("", "export --follow", 1, "trying again from record 6", "new audit key", "after record 8: the cluster was recovered")
	for n := 1; n <= 8; n++ {
		if got := strings.Count(export, fmt.Sprintf(`{"number":%d,`, n)); got != 1 {
			t.Errorf("record %d appears %d times", n, got)
		}
	}
	var key string
	m.change(func() { key = m.keys[1].Verifier })
	m.audit(export, "verify - --key "+key, 0, "Verified records 1 to 8")
}
