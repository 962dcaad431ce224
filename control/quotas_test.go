package control_test

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"

	"warden"
	"warden/api"
	"warden/internal/state/quota"
	"warden/store"
	"warden/store/storetest"
	"warden/test/guardtest"
)

func quotaOf(name string, limit int64) *api.QuotaChange {
	return &api.QuotaChange{Set: map[string]int64{name: limit}}
}

func (w *world) setQuota(t *testing.T, zone string, change *api.QuotaChange) string {
	t.Helper()
	return strings.Join(do[*api.ChangeReply](t, w.Server, "UpdateZone", &api.UpdateZoneRequest{Reference: zone, Quotas: change}).Warnings, "\n")
}

func newService(name, zone string, replicas uint64) *api.CreateServiceRequest {
	spec := storetest.Service(name, zone).Spec
	spec.Replicas = replicas
	return &api.CreateServiceRequest{Spec: spec}
}

func TestOneOfManyDeploysGetsTheLastOfAQuota(t *testing.T) {
	w := newWorld(t)
	w.setQuota(t, "pci", quotaOf("tasks", 3))
	var all sync.WaitGroup
	errs := make([]error, 16)
	for i := range errs {
		all.Go(func() {
			_, errs[i] = call(t.Context(), w.Server, "CreateService", newService(fmt.Sprint("s", i), "pci", 2))
		})
	}
	all.Wait()
	for i, err := range errs {
		if name := fmt.Sprint("s", i); w.store.View().ServiceByName(name) == nil {
			wantError(t, "CreateService", err, warden.CodeTooLarge, "creating service "+name, "tasks=3", "the use is 2", "zone update --quota tasks=")
		}
	}
	if got := len(w.store.View().Services()); got != 1 {
		t.Errorf("%d services were created, want 1", got)
	}
}

func TestQuotasAreSetShownAndWarnedOf(t *testing.T) {
	w := newWorld(t)
	tasks := func() string {
		reply := do[*api.ListReply](t, w.Server, "List", &api.ListRequest{Kind: api.Kind_KIND_ZONE, References: []string{"pci"}})
		return quota.Text(reply.Quotas[quota.Tasks])
	}
	want := func(got, text string) {
		t.Helper()
		if !strings.Contains(got, text) || text == "" && strings.Contains(got, "quota") {
			t.Errorf("got %q, want %q", got, text)
		}
	}
	for i := range 3 { // An upgraded cluster has no defaults.
		do[*api.ChangeReply](t, w.Server, "CreateService", newService(fmt.Sprint("s", i), "pci", warden.ReplicasMax))
	}
	want(w.notes(t), "the quota tasks of zone pci is not set: the use is 300000, and a new cluster allows 250000")
	reply := do[*api.ChangeReply](t, w.Server, "UpdateCluster", &api.UpdateClusterRequest{DefaultQuotas: quotaOf("tasks", 10)})
	want(strings.Join(reply.Warnings, "\n"), "the quota tasks=10 of zone pci is below the use of 300000")
	want(w.notes(t), "tasks=10 of zone pci is exceeded")
	w.setQuota(t, "pci", quotaOf("tasks", 310_000))
	want(tasks(), "300000/310000")
	want(w.notes(t), "is nearly used up")
	w.setQuota(t, "pci", quotaOf("tasks", quota.None))
	want(w.notes(t), "")
	w.setQuota(t, "pci", &api.QuotaChange{Remove: []string{"tasks"}})
	want(tasks(), "300000/10")
	want(w.setQuota(t, "pci", quotaOf("memory", 1<<30)), "cannot get more tasks: s0, s1, s2")

	_, err := call(t.Context(), w.Server, "CreateZone", &api.CreateZoneRequest{Name: "new", Quotas: quotaOf("disk", 1)})
	wantError(t, "CreateZone", err, warden.CodeInvalid, `no quota "disk"`)
}

func TestARotationMakesRoomInAFullZone(t *testing.T) {
	w := newWorld(t)
	value := bytes.Repeat([]byte("v"), 100<<10-1)
	id := do[*api.ChangeReply](t, w.Server, "CreateConfig", &api.CreateSecretRequest{Name: "site", Zones: []string{"pci"}, Data: value}).Id
	rotate := func() *api.RotateSecretReply {
		return do[*api.RotateSecretReply](t, w.Server, "RotateConfig", &api.RotateSecretRequest{Reference: "site", Data: value})
	}
	versions := func() (numbers []uint64) {
		for _, v := range w.store.View().SecretVersions(id) {
			numbers = append(numbers, v.Version)
		}
		return numbers
	}
	pins := newService("pins", "pci", 1)
	pins.Spec.Task.Configs = []*api.SecretReference{{SecretName: "site", Version: 1, Target: "/site"}}
	do[*api.ChangeReply](t, w.Server, "CreateService", pins)
	w.setQuota(t, "pci", quotaOf("stored", 550<<10))
	for range 9 {
		rotate()
	}
	if got := fmt.Sprint(versions()); got != "[1 7 8 9 10]" {
		t.Errorf("the versions are %s, want the pinned one and the newest that fit", got)
	}
	w.setQuota(t, "pci", quotaOf("stored", 0))
	if r := rotate(); r.PrunedVersion != 7 || r.PrunedFurther != 2 || fmt.Sprint(versions()) != "[1 10 11]" {
		t.Errorf("RotateConfig = %v with the versions %v, want 7 to 9 removed", r, versions())
	}
}

func TestAGuardedZoneHasQuotasWithoutSignatures(t *testing.T) {
	w, z := newWorld(t), guardtest.New(t, "vault")
	z.Order(z.Spec("web", "true"))
	do[*api.CharterProgress](t, w.Server, "PushCharter", pushOf(z))
	w.setQuota(t, "vault", quotaOf("stored", 0))
	w.refuses(t, "CreateService", &api.CreateServiceRequest{Spec: z.Spec("web", "true")}, "stored=0B of zone vault")

	// The signers can still change the charter, and their push leaves the quota alone.
	large := z.Spec("web", "false")
	large.Task.Env = []string{"A=" + strings.Repeat("x", 20<<10), "B=" + strings.Repeat("x", 20<<10)}
	z.Order(large)
	do[*api.CharterProgress](t, w.Server, "PushCharter", pushOf(z))
	if stored := w.store.View().Quotas("vault")[quota.Stored]; stored.Limit == nil || stored.Used < 45<<10 {
		t.Errorf("after the push, the quota is %v, want its limit, and three entries and two specs counted", stored)
	}
}

func TestAMakersRoundsSucceedInAFullZone(t *testing.T) {
	w := newRenewing(t)
	w.create(makerSpec())
	w.succeed("first")
	z := api.Clone(w.store.View().Zone(makerSpec().Task.Zone))
	z.Quotas = map[string]int64{"stored": 0, "tasks": 0}
	storetest.Propose(t, w.store, store.Put(z, z.Meta.Version))
	for i := range 5 {
		value := strings.Repeat(fmt.Sprint(i), 4<<10)
		w.request(&api.RoundOptions{})
		w.succeed(value)
		w.wantValue(fmt.Sprint(i+2, " ", value))
	}
	v := w.store.View()
	for _, s := range v.Secrets() {
		if n := len(v.SecretVersions(s.Id)); n > 3 {
			t.Errorf("secret %s has %d versions, want at most 3", s.Name, n)
		}
	}
}
