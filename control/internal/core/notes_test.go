package core

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/store"
	"warden/store/auditlog"
	"warden/store/storetest"
)

func operatorNamed(name string) *api.Actor {
	return &api.Actor{Kind: "operator", Name: name, Id: name, KeyId: "key", Address: "192.0.2.1"}
}

func refusalOf(name string) *api.AuditNote {
	return &api.AuditNote{Action: "remove service", Code: "denied", Objects: []*api.AuditObject{{Kind: api.Kind_KIND_SERVICE, Name: name}}}
}

// TestFloodOfRefusals: an operator is refused 20 times a second for ten minutes, each time with
// another name. Every refusal is counted in a few records, and other refusals do not wait.
func TestFloodOfRefusals(t *testing.T) {
	const seconds, each = 600, 20
	var b notes
	now, counted, records, commands := time.Now(), uint64(0), 0, 0
	for second, waiting := 0, true; waiting || second < seconds; second++ {
		now = now.Add(time.Second)
		for i := 0; i < each && second < seconds; i++ {
			b.add(now, operatorNamed("flood"), refusalOf(fmt.Sprint(second, " ", i)))
		}
		if second == seconds/2 {
			b.add(now, operatorNamed("bob"), refusalOf("web"))
		}
		if n := len(b.queues[0].waiting); n > notesDetailed+1 {
			t.Fatalf("%d notes wait", n)
		}
		var cmd *api.Command
		if cmd, waiting = b.next(now, store.System("audit", "")); cmd != nil {
			commands++
		}
		names := ""
		for _, op := range cmd.GetOperations() {
			n := op.GetNote()
			if n.Actor.Name == "flood" {
				counted, records = counted+n.Count, records+1
			}
			for _, o := range n.Objects {
				names += o.Name + ","
			}
		}
		if second == 0 && !strings.HasPrefix(names, "0 0,") || second == seconds/2 && !strings.Contains(names, "web,") {
			t.Errorf("the command of second %d has the objects %q", second, names)
		}
	}
	most := notesBurst + seconds*int(time.Second)/int(noteRefill) + notesDetailed + 1
	if counted != seconds*each || records > most || commands > records {
		t.Errorf("%d commands with %d records count %d refusals, want at most %d records for %d", commands, records, counted, most, seconds*each)
	}
	if b.next(now.Add(time.Hour), nil); len(b.queues)+len(b.byActor) > 0 {
		t.Error("the queue of an idle actor is kept")
	}
}

// TestQueuedNotesAreBounded: whatever is queued, the memory is bounded, every note is counted, and
// the commands can be committed.
func TestQueuedNotesAreBounded(t *testing.T) {
	var b notes
	now, added := time.Now(), uint64(0)
	long := refusalOf(strings.Repeat("\xff€", 1<<12))
	for range 40 {
		long.Objects = append(long.Objects, long.Objects[0])
	}
	for i := range 2 * notedActorsMax {
		b.add(now, operatorNamed(fmt.Sprint(i)), long)
		a := operatorNamed("0")
		a.Address = fmt.Sprint(i)
		b.add(now, a, &api.AuditNote{Action: fmt.Sprint(i), Code: "denied"})
		added += 2
	}
	if len(b.queues) > notedActorsMax+1 || len(b.queues[0].waiting) > notesWaiting+1 {
		t.Errorf("there are %d queues, and the first has %d notes", len(b.queues), len(b.queues[0].waiting))
	}
	for waiting := true; waiting; now = now.Add(time.Minute) {
		var cmd *api.Command
		cmd, waiting = b.next(now, store.System("audit", ""))
		if data, err := proto.Marshal(cmd); err != nil || len(data) > warden.CommandBytes {
			t.Fatalf("a command has %d bytes: %v", len(data), err)
		}
		for _, op := range cmd.Operations {
			added -= op.GetNote().Count
		}
	}
	if added != 0 {
		t.Errorf("%d notes were not counted", added)
	}
}

// TestNoteWithoutAnAnswer: the leader commits notes, but its answers are lost. An operator's read
// fails, and a local read goes on and has one record.
func TestNoteWithoutAnAnswer(t *testing.T) {
	st := storetest.New(t, store.Wrap(storetest.Cluster(warden.NewID())))
	var cutOff atomic.Bool
	s := New(Config{Store: st, Logger: slog.New(slog.DiscardHandler), Propose: func(ctx context.Context, cmd *api.Command) (*api.Result, error) {
		res, err := st.Propose(ctx, cmd)
		if cutOff.Load() {
			return nil, warden.Errorf(warden.CodeNoLeader, "", "there is no leader")
		}
		return res, err
	}})
	root := &Call{Server: s, Actor: &api.Actor{Kind: "uid", Name: "0"}, Request: "same"}
	for n := range uint64(2) {
		err := root.NoteRead(t.Context(), "read logs")
		if tree := st.View().AuditTree(); err != nil || tree.Size() != n+1 {
			t.Fatalf("note = %v, and the log has %d records, want %d", err, tree.Size(), n+1)
		}
	}
	cutOff.Store(true)
	if err := root.NoteRead(t.Context(), "exec"); err != nil {
		t.Errorf("a local note without a leader = %v", err)
	}
	err := (&Call{Server: s, Actor: operatorNamed("alice")}).NoteRead(t.Context(), "read config")
	if warden.CodeOf(err) != warden.CodeNoLeader || !strings.Contains(warden.HintOf(err), "nothing was read") {
		t.Errorf("an operator's note without a leader = %v", err)
	}
	cutOff.Store(false)

	// A manager that stops still sends what is queued.
	root.Refused("last", warden.Errorf(warden.CodeDenied, "", "no"))
	stopped, stop := context.WithCancel(t.Context())
	stop()
	s.SendNotes(stopped)
	var got []string
	err = st.Audit().Scan(t.Context(), auditlog.Range{}, func(_ uint64, line []byte) error {
		r, err := audit.ParseRecord(line)
		if r.GetActorKind() == "uid" {
			got = append(got, r.Action)
		}
		return err
	})
	if want := "read logs,read logs,exec,last"; err != nil || strings.Join(got, ",") != want {
		t.Errorf("the log has %q, %v, want %s", got, err, want)
	}
}

// TestLocalReadOfManyObjects: a read whose note does not fit into a command still gets a record.
func TestLocalReadOfManyObjects(t *testing.T) {
	st := storetest.New(t, store.Wrap(storetest.Cluster(warden.NewID())))
	s := New(Config{Store: st, Logger: slog.New(slog.DiscardHandler)})
	config := &api.AuditObject{Kind: api.Kind_KIND_CONFIG, Id: warden.NewID(), Name: strings.Repeat("c", warden.NameMax)}
	root := &Call{Server: s, Actor: &api.Actor{Kind: "uid", Name: "0"}}
	if err := root.NoteRead(t.Context(), "read config",
		slices.Repeat([]*api.AuditObject{config}, warden.CommandBytes/warden.NameMax)...); err != nil {
		t.Fatal(err)
	}
	cmd, _ := s.notes.next(time.Now(), store.System("audit", ""))
	if _, err := st.Propose(t.Context(), cmd); err != nil {
		t.Errorf("committing the queued note = %v", err)
	}
}
