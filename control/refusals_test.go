package control_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/control"
	"warden/store"
	"warden/store/storetest"
)

func operatorNamed(name string) *api.Actor {
	return &api.Actor{Kind: "operator", Name: name, Id: name, KeyId: "key", Address: "192.0.2.1"}
}

// noting is a server whose audit notes a test can take.
type noting struct {
	*control.Server
	sent *api.Command
}

func newNoting(st *store.Store, log slog.Handler) noting {
	sent := &api.Command{}
	propose := func(_ context.Context, cmd *api.Command) (*api.Result, error) {
		sent.Operations = append(sent.Operations, cmd.Operations...)
		return &api.Result{}, nil
	}
	return noting{control.New(control.Config{Store: st, Logger: slog.New(log), Propose: propose}), sent}
}

// notes takes the queued notes.
func (s noting) notes() *api.Command {
	s.sent.Operations = nil
	ended, end := context.WithCancel(context.Background())
	end()
	s.SendNotes(ended)
	return s.sent
}

// serverOf returns a server at which alice has the role in zone prod, and the server's own log.
func serverOf(t *testing.T, role string) (noting, *strings.Builder) {
	alice := &api.Operator{Id: "alice", Name: "alice", Grants: []*api.Grant{{Role: role, Zones: []string{"prod"}}},
		Keys: []*api.OperatorKey{{Id: "key", Hash: storetest.Hash(), ExpiresNs: time.Now().Add(time.Hour).UnixNano()}}}
	st := storetest.New(t, store.Wrap(storetest.Cluster(warden.NewID())), store.Wrap(storetest.Zone("prod")), store.Wrap(alice),
		store.Wrap(storetest.Secret("db", "prod")))
	var log strings.Builder
	return newNoting(st, slog.NewTextHandler(&log, nil)), &log
}

// onlyObject takes the one queued note, and returns its object.
func onlyObject(t *testing.T, s noting) *api.AuditObject {
	t.Helper()
	cmd := s.notes()
	if ops := cmd.GetOperations(); len(ops) != 1 || len(ops[0].GetNote().GetObjects()) != 1 {
		t.Fatalf("the notes are %v, want one with one object", ops)
	}
	return cmd.Operations[0].GetNote().Objects[0]
}

// A viewer pastes a secret where a name or an ID belongs.
func TestRefusalHoldsNoPastedSecret(t *testing.T) {
	s, _ := serverOf(t, "viewer")
	alice, ctx := s.As(operatorNamed("alice")), t.Context()
	secrets := []string{"WDNTKN-1-hash-id-secret-sum", "WDNINV-1-hash-id-secret-sum",
		"WDNKEY-1-secret", "wdnshr-1-a-b-secret", "AGE-SECRET-KEY-1ABC",
		"SWMTKN-1-hash-secret", "user:password@registry.example", "PASSWORD=secret",
		"ghp_q7Zr2LmX9vKd4TnB8wYc", strings.Repeat("0123456789abcdef", 2)}
	for name, c := range map[string]struct {
		call         func(typed string)
		kept, hidden []string
	}{
		"RemoveSecret": {func(typed string) {
			alice.RemoveSecret(ctx, &api.ReferenceRequest{Reference: typed})
		}, []string{"db"}, []string{"hunter2"}},
		"RevokeToken": {func(typed string) { alice.RevokeToken(ctx, &api.ReferenceRequest{Reference: typed}) }, nil, []string{"hunter2"}},
		"CreateSecret": {func(typed string) {
			alice.CreateSecret(ctx, &api.CreateSecretRequest{Name: typed})
		}, []string{"db"}, []string{"hunter2"}},
		"LogIn": {func(typed string) { alice.LogIn(ctx, &api.LogInRequest{Registry: typed}) },
			[]string{"registry.example:5000", "docker.io"}, []string{"hunter2"}},
		"CreateNetwork": {func(typed string) { alice.CreateNetwork(ctx, &api.CreateNetworkRequest{Name: typed}) },
			[]string{"shop_Front-2", "internationalization"}, nil},
	} {
		for _, typed := range c.kept {
			if c.call(typed); onlyObject(t, s).Name != typed {
				t.Errorf("the refusal of %s(%q) lacks the name", name, typed)
			}
		}
		for _, typed := range append(c.hidden, secrets...) {
			if c.call(typed); onlyObject(t, s).Name != "[withheld]" {
				t.Errorf("the refusal of %s(%q) does not withhold the name", name, typed)
			}
		}
	}
}

func TestTheDaemonsLogHoldsNoPastedSecret(t *testing.T) {
	s, log := serverOf(t, "deployer")
	alice := s.As(operatorNamed("alice"))
	alice.RemoveService(t.Context(), &api.ReferenceRequest{Reference: "WDNKEY-1-sesame"})
	alice.RemoveSecret(t.Context(), &api.ReferenceRequest{Reference: "open-sesame"})
	alice.RotateSecret(t.Context(), &api.RotateSecretRequest{Reference: "open-sesame", Data: []byte("x")})
	alice.CreateSecret(t.Context(), &api.CreateSecretRequest{Name: "open sesame", Data: []byte("x")})
	root := s.As(&api.Actor{Kind: "uid", Name: "0"})
	root.CreateZone(t.Context(), &api.CreateZoneRequest{Name: "open-sesame", OfflineLimitNs: 1})
	root.CreateZone(t.Context(), &api.CreateZoneRequest{Name: "open-sesame", TaskPolicy: &api.TaskPolicy{BindMounts: []string{"relative"}}})
	if got := log.String(); !strings.Contains(got, "refused a change") || strings.Contains(got, "sesame") {
		t.Errorf("the log is %q, want refusals without the pasted text", got)
	}
}

// Any operator may report a refusal, so a report must not put free text into the log, or pose as a
// success.
func TestAReportIsOnlyARefusal(t *testing.T) {
	s, _ := serverOf(t, "viewer")
	report := func(method string, code warden.Code) warden.Code {
		_, err := s.As(operatorNamed("alice")).ReportRefusal(t.Context(), &api.ReportRefusalRequest{Method: method, Code: string(code),
			Reference: "WDNKEY-1-secret", Zone: "no such zone", Settings: []string{"--privileged", "Env=secret", "\x1b[2J"}})
		return warden.CodeOf(api.FromError(err))
	}
	if a, b := report(api.Control_Exec_FullMethodName, ""), report("free text", warden.CodeDenied); a != warden.CodeInvalid || b != a {
		t.Errorf("a report without a code = [%s], and of an unknown method = [%s], want [invalid]", a, b)
	}
	report(api.Control_CreateService_FullMethodName, warden.CodeInvalid)
	if o := onlyObject(t, s); o.Name != "[withheld]" || len(o.Zones) > 0 || strings.Join(o.Field("refused"), " ") != "--privileged" {
		t.Errorf("the report has the object %v, want only the flag", o)
	}
}

// TestAttemptOnAHiddenObject: the operator learns nothing about a service of another zone, but the
// audit log has the attempt. A name that no service has gets no record.
func TestAttemptOnAHiddenObject(t *testing.T) {
	far := storetest.Service("far", "pci")
	alice := &api.Operator{Id: "alice", Name: "alice", Grants: []*api.Grant{{Role: "deployer", Zones: []string{"prod"}}},
		Keys: []*api.OperatorKey{{Id: "key", Hash: storetest.Hash(), ExpiresNs: time.Now().Add(time.Hour).UnixNano()}}}
	st := storetest.New(t, store.Wrap(storetest.Cluster(warden.NewID())),
		store.Wrap(storetest.Zone("prod")), store.Wrap(storetest.Zone("pci")), store.Wrap(far), store.Wrap(alice))
	s := newNoting(st, slog.DiscardHandler)
	for _, name := range []string{"far", "typo"} {
		_, err := s.As(operatorNamed("alice")).ScaleService(t.Context(), &api.ScaleServiceRequest{Reference: name})
		if code := warden.CodeOf(api.FromError(err)); code != warden.CodeNotFound {
			t.Errorf("ScaleService(%s) = %v, want [not-found]", name, err)
		}
	}
	cmd := s.notes()
	if ops := cmd.GetOperations(); len(ops) != 1 || ops[0].GetNote().Code != "not-found" || ops[0].GetNote().Objects[0].Id != far.Id {
		t.Errorf("the notes are %v, want one about the hidden service", ops)
	}
	// A lookup is recorded as the call for which it was made.
	for method, want := range map[string]string{api.Control_RemoveService_FullMethodName: "remove service", "": "inspect"} {
		s.As(operatorNamed("alice")).List(t.Context(), &api.ListRequest{Kind: api.Kind_KIND_SERVICE, References: []string{"far"},
			Purpose: &api.Purpose{Method: method}})
		if ops := s.notes().GetOperations(); len(ops) != 1 || ops[0].GetNote().Action != want {
			t.Errorf("the notes of a lookup for %q are %v, want one with the action %q", method, ops, want)
		}
	}
}

// A real call tells that a hidden service has a name, and the audit log records the attempt. A plan
// must not be a way to learn that without a record.
func TestAPlanThatProbesIsAudited(t *testing.T) {
	alice := &api.Operator{Id: "alice", Name: "alice", Grants: []*api.Grant{{Role: "deployer", Zones: []string{"prod"}}},
		Keys: []*api.OperatorKey{{Id: "key", Hash: storetest.Hash(), ExpiresNs: time.Now().Add(time.Hour).UnixNano()}}}
	cluster := storetest.Cluster(warden.NewID())
	cluster.ApplyVersion = warden.ApplyVersion
	st := storetest.New(t, store.Wrap(cluster), store.Wrap(storetest.Zone("prod")),
		store.Wrap(storetest.Zone("pci")), store.Wrap(storetest.Service("far", "pci")), store.Wrap(alice))
	s := newNoting(st, slog.DiscardHandler)
	r := &api.CheckPlanRequest{}
	for _, place := range [][2]string{{"far", "prod"}, {"near", "prod"}, {"abroad", "pci"}} {
		create := &api.CreateServiceRequest{Spec: storetest.Service(place[0], place[1]).Spec}
		r.Steps = append(r.Steps, &api.PlanStep{Of: &api.PlanStep_CreateService{CreateService: create}})
	}
	if _, err := s.As(operatorNamed("alice")).CheckPlan(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	cmd := s.notes()
	var notes []string
	for _, op := range cmd.GetOperations() {
		notes = append(notes, op.GetNote().Action+" "+op.GetNote().Objects[0].Name+" "+op.GetNote().Code)
	}
	if got, want := strings.Join(notes, ", "), "check plan far exists, check plan abroad denied"; got != want {
		t.Errorf("the notes are %q, want %q", got, want)
	}
}
