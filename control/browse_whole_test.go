package control_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// A reference finds what Docker finds, and records of hidden zones change no answer.
func TestBrowseByReference(t *testing.T) {
	named := func(name, zone, id string) *api.Service {
		s := storetest.Service(name, zone)
		s.Id = staffID(id)
		return s
	}
	w := newWorld(t, named("one", "pci", "aa1"), named("two", "pci", "aa2"), named("aa", "default", "ab"), named(staffID("aa1"), "default", "b"),
		&api.Operator{Id: staffID("vic"), Name: "vic", Grants: typedGrants("viewer:pci"), Keys: []*api.OperatorKey{{Id: "key", Hash: storetest.Hash(), ExpiresNs: 1 << 62}}})
	for _, c := range []struct{ reference, admin, viewer string }{
		{staffID("aa1"), "one", "one"}, {"two", "two", "two"}, {"aa", "aa", "one two"}, {"a", "one two aa", "one two"}, {"ab", "aa", ""}, {staffID("ab"), "aa", ""}, {"on", "", ""},
	} {
		for actor, want := range map[*api.Actor]string{root: c.admin, staffActor("vic"): c.viewer} {
			lines, err := browse(t.Context(), w.As(actor), &api.BrowseRequest{Kind: api.Kind_KIND_SERVICE, Whole: true, Reference: c.reference})
			var got []string
			for _, l := range lines {
				got = append(got, l.Object.GetService().Spec.Name)
			}
			if err != nil || strings.Join(got, " ") != want {
				t.Errorf("Browse(%q) by %s = %q, %v; want %q", c.reference, actor.Name, got, err, want)
			}
		}
	}
	_, err := browse(t.Context(), w.As(root), &api.BrowseRequest{Kind: api.Kind_KIND_SERVICE, Reference: "one"})
	wantError(t, "Browse by reference without whole", err, warden.CodeInvalid, "whole records")
}

// Whole records have what List gives the same caller, and no more.
func TestWholeRecordsAreThoseOfList(t *testing.T) {
	w := newStaffed(t)
	for _, actor := range []*api.Actor{root, staffActor("dana"), staffActor("vic"), staffActor("mia")} {
		for _, kind := range []api.Kind{api.Kind_KIND_SERVICE, api.Kind_KIND_TASK, api.Kind_KIND_NODE, api.Kind_KIND_OPERATOR} {
			lines, err := browse(t.Context(), w.As(actor), &api.BrowseRequest{Kind: kind, Whole: true})
			list, listErr := w.As(actor).List(t.Context(), &api.ListRequest{Kind: kind})
			if err != nil || listErr != nil || len(lines) != len(list.Objects) || len(lines) == 0 {
				t.Fatalf("%s gets %d whole lines of %v (%v), and %d from List (%v)", actor.Name, len(lines), kind, err, len(list.GetObjects()), listErr)
			}
			for _, l := range lines {
				if !slices.ContainsFunc(list.Objects, func(o *api.Object) bool { return proto.Equal(o, l.Object) }) {
					t.Errorf("%s gets the whole record %v, which List does not give", actor.Name, l.Object)
				}
			}
		}
	}
}

func TestWholeTasksComeInBoundedPieces(t *testing.T) {
	s := storetest.Service("web", "pci")
	s.Spec.Task.Env = []string{"A=" + strings.Repeat("a", 30<<10)}
	records := []store.Record{s}
	for slot := range uint64(50) {
		task := storetest.Task(s, slot+1)
		task.Spec.Env = append(task.Spec.Env, fmt.Sprint("B=", slot%2))
		records = append(records, task)
	}
	tasks := 0
	err := newWorld(t, records...).As(root).Browse(&api.BrowseRequest{Kind: api.Kind_KIND_TASK, Whole: true}, &stream[api.BrowseReply]{ctx: t.Context(), send: func(reply *api.BrowseReply) error {
		if n := proto.Size(reply); n > 300<<10 || !reply.Whole {
			t.Errorf("a piece has %d bytes and Whole = %v", n, reply.Whole)
		}
		for _, l := range reply.Lines {
			if got, want := l.Object.GetTask().Spec.Env[1], fmt.Sprint("B=", tasks%2); got != want {
				t.Errorf("task %d has %s, want %s", tasks+1, got, want)
			}
			tasks++
		}
		return nil
	}})
	if err != nil || tasks != 50 {
		t.Errorf("Browse = %d tasks, %v; want 50", tasks, err)
	}
}

// A list hides each spec once, and copies the tasks itself. The result must be that of View.Shown.
func TestHiddenTasksKeepEveryField(t *testing.T) {
	s := storetest.Service("web", "pci")
	s.Spec.Task.Env = []string{"PASSWORD=sesame"}
	vic := &api.Operator{Id: staffID("vic"), Name: "vic", Grants: typedGrants("viewer:pci"), Keys: []*api.OperatorKey{{Id: "key", Hash: storetest.Hash(), ExpiresNs: 1 << 62}}}
	records := []store.Record{s, vic}
	for slot := range uint64(3) {
		task := storetest.Task(s, slot+1)
		m := task.ProtoReflect()
		for i, fields := 0, m.Descriptor().Fields(); i < fields.Len(); i++ {
			switch f := fields.Get(i); {
			case m.Has(f):
			case f.IsList() && f.Kind() == protoreflect.StringKind:
				m.Mutable(f).List().Append(protoreflect.ValueOfString("data"))
			case f.IsList():
				m.Mutable(f).List().AppendMutable()
			case f.Message() != nil:
				m.Mutable(f)
			default:
				m.Set(f, protoreflect.ValueOf(map[protoreflect.Kind]any{protoreflect.StringKind: warden.NewID(),
					protoreflect.Int64Kind: int64(i), protoreflect.Uint64Kind: uint64(i), protoreflect.Uint32Kind: uint32(i), protoreflect.BoolKind: true}[f.Kind()]))
			}
		}
		records = append(records, task)
	}
	viewer := newWorld(t, records...).As(staffActor("vic"))
	lines, err := browse(t.Context(), viewer, &api.BrowseRequest{Kind: api.Kind_KIND_TASK, Whole: true})
	list, listErr := viewer.List(t.Context(), &api.ListRequest{Kind: api.Kind_KIND_TASK})
	if err != nil || listErr != nil || len(lines) != 3 {
		t.Fatalf("Browse = %d tasks, %v; List = %v; want 3 tasks", len(lines), err, listErr)
	}
	for _, l := range lines {
		if strings.Contains(l.String(), "sesame") || !slices.ContainsFunc(list.Objects, func(o *api.Object) bool { return proto.Equal(o, l.Object) }) {
			t.Errorf("Browse gives the task %v, want one of %v", l.Object, list.Objects)
		}
	}
}
