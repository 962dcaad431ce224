package control_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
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

// A search returns only the records that match all its filters, and of each record only the
// matching objects.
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

// TestSearchAuditFindsRefusalsByZone: a refusal before the apply has the zone of its object, also
// if the object does not exist yet or is hidden from the operator.
func TestSearchAuditFindsRefusalsByZone(t *testing.T) {
	w := newStaffed(t)
	callAs(t.Context(), w.Server, "vic", "RemoveService", &api.ReferenceRequest{Reference: "pci-web"})
	callAs(t.Context(), w.Server, "vic", "RemoveService", &api.ReferenceRequest{Reference: "default-web"})
	callAs(t.Context(), w.Server, "dana", "CreateService", inZone("lab"))
	w.must("dora", "CreateService", inZone("lab"))
	stopped, stop := context.WithCancel(t.Context())
	stop()
	w.SendNotes(stopped)
	for zone, want := range map[string]string{"pci": "vic remove service pci-web", "default": "vic remove service default-web", "lab": "dana create service new"} {
		found, _, err := searched(t, w.world, &api.SearchAuditRequest{Denied: true, Zone: zone})
		if err != nil || len(found) != 1 || found[0].ActorName+" "+found[0].Action+" "+found[0].Objects[0].Name != want {
			t.Errorf("SearchAudit(denied in %s) = %v, %v, want only %q", zone, found, err, want)
		}
	}
}

func TestOnlyALocalSearchNeedsNoLeader(t *testing.T) {
	s := follower(t, func(context.Context, *api.ForwardRequest) (*api.ForwardReply, error) {
		return nil, warden.Errorf(warden.CodeInternal, "forwarding", "the leader was asked")
	}, storetest.Cluster(warden.NewID()))
	if _, _, err := searched(t, &world{Server: s}, &api.SearchAuditRequest{Local: true}); err != nil {
		t.Errorf("SearchAudit(local) = %v, want nil", err)
	}
	_, _, err := searched(t, &world{Server: s}, &api.SearchAuditRequest{})
	wantError(t, "SearchAudit()", err, warden.CodeInternal, "the leader was asked")
}

// TestSearchAuditNamesTheRetention: the answer says when the log begins if, and only if, a pruned
// record could have been part of the answer.
func TestSearchAuditNamesTheRetention(t *testing.T) {
	w := newWorld(t)
	keptSince := func(r *api.SearchAuditRequest) (ns int64) {
		t.Helper()
		err := w.As(root).SearchAudit(r, &stream[api.SearchAuditReply]{ctx: t.Context(), send: func(piece *api.SearchAuditReply) error {
			ns += piece.KeptSinceNs
			return nil
		}})
		if err != nil {
			t.Fatal(err)
		}
		return ns
	}
	do[*api.ChangeReply](t, w.Server, "UpdateCluster", &api.UpdateClusterRequest{AuditRetentionNs: int64(api.AuditRetentionMin)})
	if ns := keptSince(&api.SearchAuditRequest{}); ns != 0 {
		t.Errorf("KeptSinceNs before any pruning = %d, want 0", ns)
	}
	for v := w.store.View(); v.AuditDue() == 1; v = w.store.View() {
		storetest.Propose(t, w.store, &api.Operation{Of: &api.Operation_WitnessTime{WitnessTime: &api.WitnessTime{FromNs: int64(v.Witnessed()), ElapsedNs: int64(store.WitnessMax)}}})
	}
	storetest.Propose(t, w.store, &api.Operation{Of: &api.Operation_PruneAudit{PruneAudit: &api.PruneAudit{First: w.store.View().AuditDue()}}})
	oldest := w.store.View().Time() // The record of the pruning is the only one.
	for r, want := range map[*api.SearchAuditRequest]int64{
		{}: oldest, {SinceNs: oldest - 1}: oldest, {SinceNs: oldest + 1}: 0, {UntilNs: 1}: oldest, {Tail: 1}: 0, {Tail: 2}: oldest,
	} {
		if got := keptSince(r); got != want {
			t.Errorf("SearchAudit(%v).KeptSinceNs = %d, want %d", r, got, want)
		}
	}
}
