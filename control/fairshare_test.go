package control_test

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/control"
	"warden/identity"
	"warden/internal/sensitive"
	"warden/store"
	"warden/store/storetest"
	"warden/test/guardtest"
)

// briefly returns a context for a call that is expected to wait for ever.
func briefly(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	t.Cleanup(cancel)
	return ctx
}

func TestAFullShareStopsOnlyItsOperator(t *testing.T) {
	t.Parallel()
	var records []store.Record
	for _, name := range []string{"kim", "lee"} {
		records = append(records, &api.Operator{Id: staffID(name), Meta: &api.Meta{Version: 1}, Name: name,
			Grants: typedGrants("deployer:pci,vault auditor backup"),
			Keys:   []*api.OperatorKey{{Id: "key", Hash: storetest.Hash(), ExpiresNs: 1 << 62}}})
	}
	w, vault := newStaffed(t, records...), guardtest.New(t, "vault")
	w.config.Audit.Signer = func(*api.Cluster) (*audit.Signer, error) { return nil, io.EOF }
	w.config.Audit.Copies = func(context.Context, uint64) []*api.AuditCopy { return nil }
	w.Server = control.New(w.config)
	w.must("ada", "AddBackupRecipient", newRecipient(t))
	w.must("ada", "PushCharter", pushOf(vault))
	type try func(ctx context.Context, who string) error
	unary := func(method string, r proto.Message) try {
		return func(ctx context.Context, who string) error {
			reply, err := callAs(ctx, w.Server, who, method, r)
			if image, _ := reply.(*api.ResolveImageReply); image.GetWarning() != "" {
				return warden.Errorf(warden.CodeLimited, "", "%s", image.Warning)
			}
			return err
		}
	}
	backUp := func(ctx context.Context, who string) error {
		return api.FromError(w.As(staffActor(who)).CreateBackup(&backupClient{ctx: ctx, next: &api.BackupInput{}}))
	}
	// ends at the first line or notice
	follow := func(ctx context.Context, who string) (err error) {
		r := &api.ControlLogsRequest{References: []string{"pci-web"}, Follow: true}
		err = io.EOF
		w.As(staffActor(who)).Logs(r, &stream[api.LogChunk]{ctx: ctx, send: func(c *api.LogChunk) error {
			if err = nil; c.Notice {
				err = warden.Errorf(warden.CodeLimited, "", "%s", c.Data)
			}
			return io.EOF
		}})
		return err
	}
	read := func(ctx context.Context, who string) error {
		r := &api.ControlLogsRequest{References: []string{"pci-web"}}
		return api.FromError(w.As(staffActor(who)).Logs(r, &stream[api.LogChunk]{ctx: ctx, send: func(*api.LogChunk) error { return nil }}))
	}
	for _, c := range []struct {
		share string
		try   try
		waits bool
		code  warden.Code
		text  string
	}{
		{"plans", unary("CheckPlan", &api.CheckPlanRequest{}), true, warden.CodeTimeout, ""},
		{"pushes", unary("PushCharter", pushOf(vault)), true, warden.CodeTimeout, ""},
		{"auditChecks", unary("CheckAudit", &api.CheckAuditRequest{}), true, warden.CodeTimeout, ""},
		{"resolves", unary("ResolveImage", &api.ResolveImageRequest{Image: "registry.example/web", Zone: "pci"}),
			true, warden.CodeLimited, "too many registries"},
		{"execs", unary("Exec", &api.ExecStart{Reference: w.tasks["pci-web"], Command: []string{"true"}}), false, warden.CodeLimited, "too many commands"},
		{"backups", backUp, false, warden.CodeLimited, "backups"},
		{"logs", follow, false, warden.CodeLimited, "all your calls together"},
		{"logs", read, false, warden.CodeLimited, "all your calls together"},
	} {
		done, _ := control.UseUpShare(w.Server, c.share, staffID("kim"))
		ctx := t.Context()
		if c.waits {
			ctx = briefly(t)
		}
		// Under load, the deadline can pass before the call has reached the share.
		if err := c.try(ctx, "kim"); !c.waits || warden.CodeOf(err) != warden.CodeTimeout {
			wantError(t, c.share+" beyond the share", err, c.code, c.text)
		}
		wantError(t, c.share+" of another operator", c.try(t.Context(), "lee"), "")
		done()
		wantError(t, c.share+" within the share", c.try(t.Context(), "kim"), "")
		done, free := control.UseUpShare(w.Server, c.share, staffID("kim"))
		if !free {
			t.Fatalf("%s: a call that has ended still counts against the share", c.share)
		}
		done()
	}
	control.UseUpShare(w.Server, "logs", staffID("ada"))
	wantError(t, "logs of an admin", follow(t.Context(), "ada"), "")

	// The manager that has the node's session learns whose share a log uses.
	for who, want := range map[string]string{"kim": "operator:" + staffID("kim"), "ada": ""} {
		got := "no request"
		w.cluster.relay = func(_ context.Context, _ string, r *api.LogsRequest, _ func(*api.LogChunk) error) error {
			got = r.Reader
			return nil
		}
		if err := read(t.Context(), who); err != nil || got != want {
			t.Errorf("the reader of %s's log = %q, %v, want %q", who, got, err, want)
		}
	}
}

func TestAnOperatorReadsTheAuditLogAtAPace(t *testing.T) {
	t.Parallel()
	w := newStaffed(t)
	w.must("dana", "CreateService", inZone("pci"))
	control.LimitAuditCalls(w.Server, 1)
	events := func(ctx context.Context, name string) (n int) {
		w.As(staffActor(name)).Events(&api.EventsRequest{UntilNs: time.Now().UnixNano()},
			&stream[api.Event]{ctx: ctx, send: func(*api.Event) error { n++; return nil }})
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
		unwell := w.must("ada", "Status", &api.StatusRequest{}).(*api.StatusReply).Unwell
		if r := w.store.View().Cluster().WorkloadCa.Rotation; r.Compromised == slowed || asks(todo) != slowed || asks(unwell) != slowed {
			t.Errorf("removal %d gives %v, the steps %q and the status %q, want slowed: %t", i+1, r, todo, unwell, slowed)
		}
		change(func(c *api.Cluster, _ *store.View) error {
			for c.WorkloadCa.Rotation != nil {
				identity.Step(c.WorkloadCa, time.Now())
			}
			return nil
		})
	}
}
