package control_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/control"
	"warden/identity"
	"warden/internal/sensitive"
	"warden/store"
	"warden/store/storetest"
)

// briefly returns a context for a call that is expected to wait for ever.
func briefly(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	t.Cleanup(cancel)
	return ctx
}

func TestAnOperatorHasOneTurnAtTheStackCheck(t *testing.T) {
	t.Parallel()
	w := newStaffed(t)
	done, _ := control.TakePlanTurn(w.Server, staffID("dana"))
	_, err := callAs(briefly(t), w.Server, "dana", "CheckPlan", &api.CheckPlanRequest{})
	wantError(t, "a second CheckPlan", err, warden.CodeTimeout)
	w.must("dora", "CheckPlan", &api.CheckPlanRequest{})
	done()
	w.must("dana", "CheckPlan", &api.CheckPlanRequest{})
}

func TestAnOperatorReadsTheAuditLogAtAPace(t *testing.T) {
	t.Parallel()
	w := newStaffed(t)
	w.must("dana", "CreateService", inZone("pci"))
	control.LimitAuditCalls(w.Server, 1)
	events := func(ctx context.Context, name string) (n int) {
		w.As(staffActor(name)).Events(&api.EventsRequest{UntilNs: time.Now().UnixNano()}, &stream[api.Event]{ctx: ctx, send: func(*api.Event) error { n++; return nil }})
		return n
	}
	search := func(ctx context.Context, name string) (n int) {
		w.As(staffActor(name)).SearchAudit(&api.SearchAuditRequest{}, &stream[api.SearchAuditReply]{ctx: ctx, send: func(r *api.SearchAuditReply) error {
			n += len(r.Records)
			return nil
		}})
		return n
	}
	for name, read := range map[string]func(context.Context, string) int{"vic": events, "mia": search} {
		if first, second := read(t.Context(), name), read(briefly(t), name); first == 0 || second > 0 {
			t.Errorf("%s reads %d and then %d entries, want some and then a wait", name, first, second)
		}
		if read(t.Context(), "ada") == 0 {
			t.Error("an admin reads no entries")
		}
	}
}

func TestAShortDeadlineSilencesNoRegistryForOthers(t *testing.T) {
	t.Parallel()
	w := newStaffed(t)
	w.config.Resolve = func(ctx context.Context, image string, _ sensitive.Login) (string, []string, error) {
		if strings.HasSuffix(image, "slow") {
			<-ctx.Done()
		}
		return image, nil, ctx.Err()
	}
	w.Server = control.New(w.config)
	callAs(briefly(t), w.Server, "dana", "ResolveImage", &api.ResolveImageRequest{Image: "registry.example/slow"})
	if r := w.must("ada", "ResolveImage", &api.ResolveImageRequest{Image: "registry.example/web"}).(*api.ResolveImageReply); r.Warning != "" {
		t.Errorf("ResolveImage by another operator warns %q", r.Warning)
	}
}

func TestARemovalBeyondTheShareIsReported(t *testing.T) {
	t.Parallel()
	var nodes []store.Record
	for range identity.UrgentShare + 2 {
		n := worker(warden.NewID())
		n.Zone, n.HadIdentity = "pci", true
		nodes = append(nodes, n)
	}
	w := newStaffed(t, nodes...)
	change := func(f func(*api.Cluster, *store.View) error) error {
		v := w.store.View()
		c := api.Clone(v.Cluster())
		err := f(c, v)
		storetest.Propose(t, w.store, store.Put(c, c.Meta.Version))
		return err
	}
	w.config.TendWorkloadCA = func(context.Context) error {
		return change(func(c *api.Cluster, v *store.View) error {
			return identity.Start(c, identity.Due(c.WorkloadCa, v.Tombstones(), time.Now()), v.Tombstones(), v.Index(), time.Now())
		})
	}
	w.Server = control.New(w.config)
	w.must("ada", "RotateIdentity", &api.RotateIdentityRequest{})
	asks := func(lines []string) bool {
		return slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, "identity rotate --compromised") })
	}
	for i, n := range nodes {
		who, slowed := "mia", i == identity.UrgentShare
		if i > identity.UrgentShare {
			who = "ada"
		}
		todo := w.must(who, "RemoveNode", &api.RemoveNodeRequest{Reference: n.GetId(), Compromised: true}).(*api.RemoveNodeReply).Todo
		notes := w.must("ada", "Status", &api.StatusRequest{}).(*api.StatusReply).Notes
		if r := w.store.View().Cluster().WorkloadCa.Rotation; r.Compromised == slowed || asks(todo) != slowed || asks(notes) != slowed {
			t.Errorf("removal %d gives %v, the steps %q and the notes %q, want slowed: %t", i+1, r, todo, notes, slowed)
		}
		change(func(c *api.Cluster, _ *store.View) error {
			for c.WorkloadCa.Rotation != nil {
				identity.Step(c.WorkloadCa, time.Now())
			}
			return nil
		})
	}
}
