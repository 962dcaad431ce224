package control_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store/storetest"
)

// searched returns the records that a search finds, and the number of pieces.
func searched(t *testing.T, w *world, r *api.SearchAuditRequest) (found []*api.AuditRecord, pieces int, err error) {
	err = w.As(root).SearchAudit(r, &stream[api.SearchAuditReply]{ctx: t.Context(), send: func(piece *api.SearchAuditReply) error {
		found, pieces = append(found, piece.Records...), pieces+1
		return nil
	}})
	return found, pieces, api.FromError(err)
}

func noteOf(n *api.AuditNote) *api.Operation { return &api.Operation{Of: &api.Operation_Note{Note: n}} }

func TestSearchAuditFilters(t *testing.T) {
	w := newWorld(t)
	alice := &api.Actor{Kind: "operator", Name: "alice", Id: warden.NewID()}
	secretID, nodeID := warden.NewID(), warden.NewID()
	field := func(name, value string) *api.AuditField { return &api.AuditField{Name: name, Values: []string{value}} }
	var times []int64
	for _, n := range []*api.AuditNote{
		{Actor: alice, Action: "update service", Objects: []*api.AuditObject{{Kind: api.Kind_KIND_SERVICE, Name: "db", Zones: []string{"pci"}}}},
		{Actor: alice, Action: "update secret", Code: "denied", Objects: []*api.AuditObject{{Kind: api.Kind_KIND_SECRET, Id: secretID, Name: "db"}}},
		{Actor: &api.Actor{Kind: "node", Name: "alice"}, Action: "expose secret", Objects: []*api.AuditObject{
			{Kind: api.Kind_KIND_EXPOSURE, Name: "db", Fields: []*api.AuditField{field("node", nodeID), field("hostname", "w1"), field("secret", secretID)}},
			{Kind: api.Kind_KIND_EXPOSURE, Name: "dé\"", Zones: []string{"pci"}}}},
		{Actor: root, Action: "updated", Objects: []*api.AuditObject{{Kind: api.Kind_KIND_SECRET_VERSION, Name: "db2"}}},
	} {
		storetest.Propose(t, w.store, noteOf(n))
		times = append(times, w.store.View().Time())
	}
	for _, c := range []struct {
		r    *api.SearchAuditRequest
		want string // the positions of the notes, each with the names of its objects
	}{
		{&api.SearchAuditRequest{}, `0db 1db 2db,dé" 3db2`},
		{&api.SearchAuditRequest{SinceNs: times[1], UntilNs: times[1]}, "1db"},
		{&api.SearchAuditRequest{Operator: "alice"}, "0db 1db"},
		{&api.SearchAuditRequest{Operator: alice.Id[:12], Tail: 1}, "1db"},
		{&api.SearchAuditRequest{Operator: "node:alice"}, `2db,dé"`},
		{&api.SearchAuditRequest{Operator: "uid"}, "3db2"},
		{&api.SearchAuditRequest{Denied: true}, "1db"},
		{&api.SearchAuditRequest{Action: "update"}, "0db 1db"},
		{&api.SearchAuditRequest{Object: "db"}, "0db 1db 2db"},
		{&api.SearchAuditRequest{Object: "db", ObjectKind: api.Kind_KIND_SECRET}, "1db 2db"},
		{&api.SearchAuditRequest{Object: secretID[:8], Kind: api.Kind_KIND_EXPOSURE}, "2db"},
		{&api.SearchAuditRequest{Object: secretID[:7]}, ""},
		{&api.SearchAuditRequest{Object: "w1", ObjectKind: api.Kind_KIND_NODE}, "2db"},
		{&api.SearchAuditRequest{Object: `dé"`}, `2dé"`},
		{&api.SearchAuditRequest{Object: "db", Zone: "pci"}, "0db"},
		{&api.SearchAuditRequest{Kind: api.Kind_KIND_SECRET}, "1db"},
		{&api.SearchAuditRequest{Kind: api.Kind_KIND_SECRET_VERSION}, "3db2"},
	} {
		c.r.SinceNs = max(c.r.SinceNs, times[0])
		found, _, err := searched(t, w, c.r)
		var got []string
		for _, r := range found {
			var names []string
			for _, o := range r.Objects {
				names = append(names, o.Name)
			}
			got = append(got, fmt.Sprint(slices.Index(times, r.TimeNs), strings.Join(names, ",")))
		}
		if err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("SearchAudit(%v) = %q, %v, want %q", c.r, got, err, c.want)
		}
	}
	_, _, err := searched(t, w, &api.SearchAuditRequest{Object: strings.Repeat("x", 1025)})
	wantError(t, "a long filter", err, warden.CodeTooLarge, "1024")
	_, _, err = searched(t, newWorldOf(t, warden.AuditVersion-1), &api.SearchAuditRequest{})
	wantError(t, "a search before the upgrade", err, warden.CodeUnsupported, "upgrade all managers")
}

func TestSearchAuditTailAndPieces(t *testing.T) {
	w := newWorld(t)
	for range 20 {
		var ops []*api.Operation
		for i := range 100 {
			ops = append(ops, noteOf(&api.AuditNote{Action: []string{"exec", "read logs", "read config"}[i%3]}))
		}
		storetest.Propose(t, w.store, ops...)
	}
	all, pieces, err := searched(t, w, &api.SearchAuditRequest{Action: "read"})
	if err != nil || len(all) != 20*66 || pieces < 2 {
		t.Fatalf("SearchAudit(read) = %d records in %d pieces, %v, want %d in several", len(all), pieces, err, 20*66)
	}
	for _, tail := range []int{1, 168, 169, 170, 600, len(all), len(all) + 1} {
		got, _, err := searched(t, w, &api.SearchAuditRequest{Action: "read", Tail: uint64(tail)})
		if want := all[max(0, len(all)-tail):]; err != nil || !slices.EqualFunc(got, want, func(a, b *api.AuditRecord) bool { return a.Number == b.Number }) {
			t.Errorf("SearchAudit(tail %d) = %d records, %v, want the last %d", tail, len(got), err, len(want))
		}
	}
}
