package state_test

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/state"
	"warden/store/storetest"
)

const year = 365 * 24 * time.Hour

// resetTime returns the command with which a local user resets the time to ns.
func resetTime(ns int64, before ...*api.Operation) *api.Command {
	return &api.Command{Actor: &api.Actor{Kind: "uid", Name: "0"}, RequestId: warden.NewID(), TimeNs: ns,
		Operations: append(before, &api.Operation{Of: &api.Operation_ResetTime{ResetTime: &api.ResetTime{}}})}
}

// TestResetTime checks that tokens and approvals are invalid after a reset of the time, and that a
// waiting task keeps its delay.
func TestResetTime(t *testing.T) {
	w := newWorld(t)
	right := w.now
	w.now += int64(year)
	w.ok(put(w.s.View().Node(w.worker.Id), func(n *api.Node) { n.ApprovedNs = 1 }))
	w.ok(store.Put(&api.Tombstone{Id: w.pci.Id, Hostname: "p1", Role: api.Role_ROLE_WORKER, Zone: "pci"}, 0), remove(w.s.View().Node(w.pci.Id)))
	minted := storetest.Token(api.Role_ROLE_WORKER)
	minted.ExpiresNs = w.now + int64(time.Hour)
	w.ok(store.Put(minted, 0))
	var tasks []*api.Task
	for slot := range uint64(5) {
		task := storetest.Task(w.web, 10+slot)
		task.StartAfterNs = w.now + int64(time.Second+time.Minute)
		w.ok(store.Put(task, 0))
		tasks = append(tasks, task)
	}
	before := w.s.View()
	frozen := w.snapshot()

	if r := w.command(resetTime(right)); r.Code != "" {
		t.Fatalf("reset = %s", r.Text)
	}
	v := w.s.View()
	if d := time.Duration(v.Time() - right); d < 0 || d > time.Microsecond {
		t.Errorf("the state's time is %s after the command's", d)
	}
	var old bytes.Buffer
	if before.Write(&old); !bytes.Equal(old.Bytes(), frozen) {
		t.Error("the reset changed an earlier view")
	}
	if v.Service(w.web.Id) != before.Service(w.web.Id) {
		t.Error("the reset wrote a record that has no time in the future")
	}
	w.now = right
	for _, token := range []*api.Token{w.workers, minted} {
		if r := w.apply(storetest.Join(storetest.Node("late", token))...); r.Code != string(warden.CodeRevoked) {
			t.Errorf("join after the reset = %q [%s], want [revoked]", r.Text, r.Code)
		}
	}
	if v.Node(w.worker.Id).Approved(time.Unix(0, right)) {
		t.Error("an approval outlived the reset")
	}
	if got, want := v.Tombstone(w.pci.Id).GetMeta().GetIndex(), before.Tombstone(w.pci.Id).Meta.Index; got != want || v.Node(w.pci.Id) != nil {
		t.Errorf("the tombstone has index %d, want %d; the node is %v", got, want, v.Node(w.pci.Id))
	}
	for i, task := range tasks {
		task = v.Task(task.Id)
		if d := time.Duration(task.StartAfterNs - task.Meta.CreatedNs); d != time.Minute {
			t.Errorf("task %d waits for %s, want 1m", i, d)
		}
		if i > 0 && task.Meta.CreatedNs <= v.Task(tasks[i-1].Id).Meta.CreatedNs {
			t.Errorf("task %d is not newer than the task before it", i)
		}
	}
	if r := w.apply(put(before.Task(tasks[0].Id), func(*api.Task) {})); r.Code != string(warden.CodeConflict) {
		t.Errorf("a change that was planned before the reset = [%s], want [conflict]", r.Code)
	}
}

func TestResetTimeRefused(t *testing.T) {
	for name, c := range map[string]struct {
		version uint32
		actor   string
		by      time.Duration
		want    warden.Code
	}{
		"under older rules": {warden.ResetTimeVersion - 1, "uid", -year, warden.CodeInvalid},
		"for a node":        {warden.ApplyVersion, "node", -year, warden.CodeDenied},
		"for an operator":   {warden.ApplyVersion, "operator", -year, warden.CodeDenied},
		"if not ahead":      {warden.ApplyVersion, "uid", 0, warden.CodeConflict},
	} {
		w := newWorldOf(t, c.version)
		cmd := resetTime(w.now + int64(c.by))
		cmd.Actor.Kind = c.actor
		if r := w.command(cmd); r.Code != string(c.want) || w.s.View().Time() != w.now || w.s.View().Token(w.workers.Id).RevokedNs != 0 {
			t.Errorf("reset %s = %q [%s], want [%s] and no change", name, r.Text, r.Code, c.want)
		}
	}
}

// notMoments lists the nanosecond fields that a reset of the time must not change: durations, the
// validity periods of certificates, and a time on a node's clock that the node reports again.
var notMoments = strings.Fields(`leaf_ttl_ns leaf_not_before_ns leaf_not_after_ns not_after_ns offline_limit_ns stop_grace_ns
	restart_delay_ns restart_window_ns interval_ns timeout_ns start_period_ns start_interval_ns delay_ns monitor_ns
	audit_retention_ns static_ns key_ttl_ns identity_ttl_ns heartbeat_ns overlap_ns overtime_ns refused_ns gap_ns every_ns rotate_every_ns
	ttl_ns read_expires_ns lease_ns chain_not_after_ns`)

// eachTime calls f for every nanosecond field of m and of its nested messages. It creates the
// nested messages that are missing.
func eachTime(m protoreflect.Message, f func(protoreflect.Message, protoreflect.FieldDescriptor)) {
	for i := range m.Descriptor().Fields().Len() {
		switch field := m.Descriptor().Fields().Get(i); {
		case field.IsMap():
		case field.Message() != nil && field.IsList():
			list := m.Mutable(field).List()
			if list.Len() == 0 {
				list.AppendMutable()
			}
			eachTime(list.Get(0).Message(), f)
		case field.Message() != nil:
			eachTime(m.Mutable(field).Message(), f)
		case strings.HasSuffix(string(field.Name()), "_ns"):
			f(m, field)
		}
	}
}

// TestResetTimeKnowsEveryTime fails for a new field until package rewind or notMoments names
// it.
func TestResetTimeKnowsEveryTime(t *testing.T) {
	now := time.Now().UnixNano()
	future := now + int64(year)
	var objects []*api.Object
	kinds := new(api.Object).ProtoReflect().Descriptor().Fields()
	for i := range kinds.Len() {
		o := &api.Object{}
		record := o.ProtoReflect().Mutable(kinds.Get(i)).Message()
		record.Set(record.Descriptor().Fields().ByName("id"), protoreflect.ValueOfString(warden.NewID()))
		eachTime(record, func(m protoreflect.Message, f protoreflect.FieldDescriptor) {
			m.Set(f, protoreflect.ValueOfInt64(future))
		})
		if strings.HasPrefix(string(kinds.Get(i).Name()), "config") {
			record.Set(record.Descriptor().Fields().ByName("config"), protoreflect.ValueOfBool(true))
		}
		if c := o.GetCluster(); c != nil {
			c.ApplyVersion = warden.ApplyVersion
		}
		objects = append(objects, o)
	}
	var seed bytes.Buffer
	err := state.WriteSnapshot(&seed, objects...)
	s, rerr := state.Read(&seed)
	if err = cmp.Or(err, rerr); err != nil {
		t.Fatal(err)
	}
	w := &world{t: t, s: s, index: 1}
	if r := w.command(resetTime(now)); r.Code != "" {
		t.Fatalf("reset = %s", r.Text)
	}
	for _, o := range objects {
		kind, record := state.Unwrap(o)
		_, record = state.Unwrap(api.Clone(s.View().Object(kind, record.GetId())))
		eachTime(record.ProtoReflect(), func(m protoreflect.Message, f protoreflect.FieldDescriptor) {
			// An ID token expires by the clock of its provider.
			want := slices.Contains(notMoments, string(f.Name())) || f.Parent().Name() == "SpentIDToken"
			if stays := m.Get(f).Int() > s.View().Time(); stays != want {
				t.Errorf("%s of a %s stays in the future = %t, want %t", f.FullName(), state.Noun(kind), stays, want)
			}
		})
	}
}
