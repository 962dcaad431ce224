package control_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/store"
	"warden/store/auditlog"
)

// wholeViews lists the functions that may look past the caller's zones, and why that is safe.
var wholeViews = map[string]string{
	"wholeState":          "the leader renews secrets for no caller",
	"ExpireHolds":         "the leader releases volumes for no caller",
	"allow":               "says that a silent manager may be locked",
	"mayRemoveVolume":     "says that a silent manager may be locked",
	"makeRoom":            "says that a node keeps a volume of that name from its former zone",
	"advice":              "says that a silent manager may be locked",
	"Seen":                "narrows the view",
	"Commit":              "narrows the view",
	"permit":              "reads the caller's own record",
	"beginBackup":         "checks that the cluster has a backup key",
	"sendBackup":          "the caller gets the state only encrypted",
	"SparesManagers":      "names the manager's address that lies in a subnet, as the store does for every node",
	"Named":               "describes a refusal for the audit log, not for the caller",
	"Hidden":              "describes hidden objects for the audit log, never for the caller",
	"Caller":              "reads the caller's own grants",
	"WhoAmI":              "names the manager",
	"Status":              "names the managers",
	"reportNodes":         "names the managers",
	"oldManagers":         "names the managers",
	"hiddenManagers":      "names the managers",
	"missedManagers":      "says that a manager has left, and names only visible nodes",
	"visibleStates":       "says whether a manager is reachable",
	"askRegistry":         "uses the login that the zone's nodes get, and returns only a digest",
	"publishedAt":         "says that a service publishes a port in a visible zone",
	"newLoginName":        "says that the name is taken",
	"registryMeant":       "says that a login has taken the name",
	"Charter":             "reads the charter of a zone in which the caller may deploy",
	"ReadCharter":         "reads the charter of a zone in which the caller may deploy",
	"PushCharter":         "reads the charter of a zone in which the caller may deploy",
	"FirstGuarded":        "looks at zones that a visible record or an allowed change names",
	"CheckGuards":         "compares an allowed change with the records that it replaces",
	"CreateVolume":        "says that the name is taken",
	"owned":               "says that a visible volume is taken, even if its service has moved",
	"RemoveVolume":        "finishes a removal that the caller was allowed to begin",
	"keepVolume":          "finishes a removal that the caller was allowed to begin",
	"forgetVolume":        "finishes a removal that the caller was allowed to begin",
	"RemoveTask":          "keeps a visible task that its service needs, even if the service has moved",
	"stolenValueWarnings": "says that a value which the caller may compare was stolen, and names no hidden node",
	"RemoveOperator":      "only an admin removes an operator, and may have just removed their own record",
	"afterIdentities":     "reads the tombstone that the caller has made, and the public overlap of the rotation",
	"newValue":            "says that a removed manager still knows the keyset",
	"versionToPrune":      "keeps the versions that hidden services need, and names none of those",
	"namesHidden":         "looks for hidden names in order to remove them",
	"CharterNotes":        "reads the sealed values of a visible guarded zone, and names only its own secrets",
	"since":               "reads the charter of a visible guarded zone",
	"HandedOut":           "decides on a record for the audit log, and changes no answer",
	"UnansweredPorts":     "says that a visible service's port answers nowhere, and names no node",
	"take":                "checks a node's answer for all callers, and names no task",
	"shownEvent":          "says that a record which the caller saw has left",

	"versionsOverQuota": "keeps the versions that hidden services need, and reads the quotas of zones that an allowed change names",
}

// sources returns the files of this package and of the packages below it, without tests.
func sources(t *testing.T) []string {
	own, _ := filepath.Glob("*.go")
	below, _ := filepath.Glob("internal/*/*.go")
	if len(own) == 0 || len(below) == 0 {
		t.Fatal("the sources are missing")
	}
	return slices.DeleteFunc(append(own, below...), func(name string) bool { return strings.HasSuffix(name, "_test.go") })
}

// A view that does not come from Call.Seen shows every zone to every caller.
func TestEveryViewIsNarrowed(t *testing.T) {
	t.Parallel()
	fset, used := token.NewFileSet(), map[string]bool{}
	for _, name := range sources(t) {
		file, err := parser.ParseFile(fset, name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range file.Decls {
			in := ""
			if f, ok := decl.(*ast.FuncDecl); ok {
				in = f.Name.Name
			}
			for n := range ast.Preorder(decl) {
				e, ok := n.(*ast.SelectorExpr)
				if !ok || !slices.Contains([]string{"View", "Draft", "Whole"}, e.Sel.Name) {
					continue
				}
				if pkg, ok := e.X.(*ast.Ident); ok && (pkg.Name == "store" || pkg.Name == "policy") {
					continue
				}
				if used[in] = true; wholeViews[in] == "" {
					t.Errorf("%s: %s calls %s; use Call.Seen, or add the function to wholeViews", fset.Position(e.Pos()), in, e.Sel.Name)
				}
			}
		}
	}
	for name := range wholeViews {
		if !used[name] {
			t.Errorf("wholeViews lists %s, which needs no exception", name)
		}
	}
}

// amongTenants runs the test in a cluster with the full zones a, b and x.
func amongTenants(t *testing.T, grants string, test func(t *testing.T, w tenancy)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		test(t, newTenancy(t, typedGrants(grants), fullTenant("a"), fullTenant("b"), fullTenant("x")))
	})
}

// must makes a call that has to succeed.
func (w tenancy) must(t *testing.T, actor *api.Actor, method string, request proto.Message) []proto.Message {
	t.Helper()
	replies, err := w.ask(t.Context(), actor, method, request)
	if err != nil {
		t.Fatalf("%s(%v) = %v", method, request, err)
	}
	return replies
}

func (w tenancy) listed(t *testing.T, kind api.Kind, references ...string) []*api.Object {
	t.Helper()
	return w.must(t, w.alice, "List", &api.ListRequest{Kind: kind, References: references})[0].(*api.ListReply).Objects
}

// The law would also hold if operators saw nothing. This test says what they do see.
func TestWhatEachRoleSees(t *testing.T) {
	t.Parallel()
	const zoneA = "cluster:1 node:2 tombstone:1 zone:1 token:%d service:2 task:2 secret:5 secret version:5 exposure:2 network:3 address block:2 config:3 config version:3 volume:2 operator:1"
	const all = "cluster:1 node:7 tombstone:3 zone:4 token:5 service:6 task:8 secret:12 secret version:12 exposure:8 network:8 address block:3 config:7 config version:7 volume:8 operator:4"
	for grants, want := range map[string]string{
		"viewer:a": fmt.Sprintf(zoneA, 0), "deployer:a": fmt.Sprintf(zoneA, 0), "maintainer:a": fmt.Sprintf(zoneA, 1), "auditor": all, "admin": all,
	} {
		amongTenants(t, grants, func(t *testing.T, w tenancy) {
			w.must(t, root, "CreateToken", &api.CreateTokenRequest{Role: api.Role_ROLE_MANAGER, Zone: "a"})
			w.must(t, root, "InviteOperator", &api.InviteOperatorRequest{Name: "a-boss"})
			w.must(t, root, "CreateSecret", &api.CreateSecretRequest{Name: "zoneless", Data: []byte("value")})
			w.must(t, root, "CreateNetwork", &api.CreateNetworkRequest{Name: "x-new", Zones: []string{"x"}})
			w.must(t, root, "RemoveNetwork", &api.ReferenceRequest{Reference: "a-spare"})
			w.must(t, root, "CreateNetwork", &api.CreateNetworkRequest{Name: "a-spare", Zones: []string{"a"}})
			status, who := w.must(t, w.alice, "Status", &api.StatusRequest{})[0].(*api.StatusReply), w.must(t, w.alice, "WhoAmI", &api.WhoAmIRequest{})[0].(*api.WhoAmIReply)
			if status.Managers != 1 || status.ManagersReachable != 1 || status.LeaderHostname == "" || who.Hostname != status.LeaderHostname {
				t.Errorf("%s learns too little about the manager: %v\n%v", grants, status, who)
			}
			var counts []string
			for kind := api.Kind(1); kind < api.Kind_KIND_CHARTER_ITEM; kind++ {
				counts = append(counts, fmt.Sprintf("%s:%d", store.Noun(kind), len(w.listed(t, kind))))
			}
			if got := strings.Join(counts, " "); got != want {
				t.Errorf("%s sees\n%s, want\n%s", grants, got, want)
			}
		})
	}
}

func TestValuesNeedTheRightToRead(t *testing.T) {
	t.Parallel()
	reads := []sightStep{
		{method: "List", request: &api.ListRequest{Kind: api.Kind_KIND_SERVICE, References: []string{"a-web"}}},
		{method: "List", request: &api.ListRequest{Kind: api.Kind_KIND_TASK}},
		{method: "List", request: &api.ListRequest{Kind: api.Kind_KIND_CONFIG_VERSION, References: []string{"a-conf"}}},
		{method: "Browse", request: &api.BrowseRequest{Kind: api.Kind_KIND_TASK}},
		{method: "Browse", request: &api.BrowseRequest{Kind: api.Kind_KIND_SERVICE}},
		{method: "Status", request: &api.StatusRequest{}},
		{method: "Logs", request: &api.ControlLogsRequest{References: []string{"a-web"}}},
		{method: "Logs", request: &api.ControlLogsRequest{References: []string{steadyID(api.Kind_KIND_TASK, "a-task")}}},
	}
	for grants, want := range map[string]bool{"viewer:a": false, "observer:a": false, "drainer:a": false, "auditor": false,
		"deployer:b viewer:a": false, "deployer:a": true, "auditor deployer:a": true, "admin": true} {
		amongTenants(t, grants, func(t *testing.T, w tenancy) {
			for _, r := range reads {
				replies, err := w.ask(t.Context(), w.alice, r.method, r.request)
				text := fmt.Sprint(replies, err)
				// A list of services has the value only in the message of the paused update. Only
				// admins see that message, because the service comes from zone x.
				_, message := r.request.(*api.BrowseRequest)
				message = message && r.request.(*api.BrowseRequest).Kind == api.Kind_KIND_SERVICE
				if got := strings.Contains(text, "sesame-a"); got != (want && (!message || grants == "admin")) {
					t.Errorf("%s: %s(%v) shows a value: %t\n%s", grants, r.method, r.request, got, text)
				}
				if grants != "admin" && strings.Contains(strings.ReplaceAll(text, `image:"sesame-x"`, ""), "sesame-x") {
					t.Errorf("%s: %s(%v) shows a value of zone x:\n%s", grants, r.method, r.request, text)
				}
				if err != nil {
					wantError(t, grants+": "+r.method, err, warden.CodeDenied,
						map[bool]string{true: "--grant-add observer:", false: "--grant-add deployer:"}[r.method == "Logs"])
				}
			}
		})
	}
	amongTenants(t, "viewer:a", func(t *testing.T, w tenancy) {
		spec := w.listed(t, api.Kind_KIND_SERVICE, "a-web")[0].GetService().Spec.Task
		if got, want := fmt.Sprint(spec.Env, spec.Command, spec.Container.Entrypoint, spec.Health.Test), "[PASSWORD=(hidden)] [(hidden)] [(hidden)] [CMD (hidden)]"; got != want {
			t.Errorf("a viewer sees %s, want %s", got, want)
		}
		if got := w.store.View().ServiceByName("a-web").Spec.Task.Env[0]; got != "PASSWORD=sesame-a" {
			t.Errorf("after a viewer's call the state holds %s", got)
		}
	})
}

// A refusal may say that a name, a port or an address is taken, but not by whom.
func TestRefusalsNameOnlyWhatTheCallerSees(t *testing.T) {
	t.Parallel()
	service := func(name, zone string, port uint32, alias string, zones ...string) *api.CreateServiceRequest {
		spec := inNetwork(tenant{}.spec(name, zone), "shared")
		spec.Ports[0].Published, spec.Ports[0].Zones, spec.Task.Network.Networks[0].Aliases = port, zones, strings.Fields(alias)
		return &api.CreateServiceRequest{Spec: spec}
	}
	for grants, names := range map[string]bool{"deployer:a": false, "auditor deployer:a": true} {
		amongTenants(t, grants, func(t *testing.T, w tenancy) {
			w.must(t, root, "CreateService", service("x-shop", "x", 8080, "shop", "a"))
			w.must(t, root, "CreateNetwork", &api.CreateNetworkRequest{Name: "x-fixed", Zones: []string{"x"}, Subnet: "172.20.0.0/24"})
			w.must(t, root, "UpdateNode", &api.UpdateNodeRequest{Reference: "x-one", AddressesAdd: []string{"172.21.0.7"}})
			for _, test := range []struct {
				method     string
				request    proto.Message
				kind, name string
			}{
				{"CreateService", service("mine", "a", 8080, ""), "service", "x-shop"},
				{"CreateService", service("shop", "a", 8081, ""), "service", "x-shop"},
				{"CreateService", service("mine", "a", 8081, "SHOP"), "service", "x-shop"},
				{"CreateNetwork", &api.CreateNetworkRequest{Name: "mine", Zones: []string{"a"}, Subnet: "172.20.0.0/16"}, "network", "x-fixed"},
				{"CreateNetwork", &api.CreateNetworkRequest{Name: "mine", Zones: []string{"a"}, Subnet: "172.21.0.0/16"}, "node", "x-one"},
			} {
				want := "a " + test.kind + " of another zone"
				if names {
					want = test.kind + " " + test.name
				}
				if _, err := w.ask(t.Context(), w.alice, test.method, test.request); err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("%s: %s(%v) = %v, want %q in it", grants, test.method, test.request, err, want)
				}
			}
		})
	}
}

func TestEventsFollowWhatIsVisible(t *testing.T) {
	t.Parallel()
	amongTenants(t, "viewer:a", func(t *testing.T, w tenancy) {
		all, secrets := w.watch(t, w.alice, &api.EventsRequest{}), w.watch(t, w.alice, &api.EventsRequest{Kinds: []api.Kind{api.Kind_KIND_SECRET}})
		want := func(events func() []proto.Message, want string) {
			t.Helper()
			var lines []string
			for _, m := range events() {
				e := m.(*api.Event)
				lines = append(lines, e.Action+" "+store.Noun(e.Kind)+" "+e.Name)
				if strings.Contains(e.Detail, "it still exists") != (e.Action == "remove") {
					t.Errorf("the event %v should say that the object still exists only if it is a removal", e)
				}
			}
			if slices.Sort(lines); strings.Join(lines, ", ") != want {
				t.Errorf("the events are %q, want %s", lines, want)
			}
		}
		move := func(zone string) {
			s := api.Clone(w.store.View().ServiceByName("a-old"))
			s.Spec.Task.Zone, s.Spec.Task.Configs = zone, nil
			w.must(t, root, "UpdateService", &api.UpdateServiceRequest{Reference: s.Id, Version: s.Meta.Version, Spec: s.Spec})
		}
		move("x")
		want(all, "remove config legacy, remove config version , remove secret legacy, remove secret version , remove service a-old")
		want(secrets, "remove secret legacy")
		w.must(t, root, "RotateSecret", &api.RotateSecretRequest{Reference: "legacy", Data: []byte("new")})
		w.must(t, root, "ScaleService", &api.ScaleServiceRequest{Reference: "a-old", Replicas: 2})
		w.must(t, root, "RotateTunnelKeys", &api.RotateTunnelKeysRequest{})
		want(all, "")
		move("a")
		want(all, "create secret legacy, create secret version legacy, create secret version legacy, create service a-old")
		want(secrets, "create secret legacy")
	})
}

func TestSensitiveReadsAreRecorded(t *testing.T) {
	t.Parallel()
	amongTenants(t, "deployer:a", func(t *testing.T, w tenancy) {
		// recorded returns the records that are new since its last call.
		var size uint64
		recorded := func() (lines []string) {
			tree := w.store.View().AuditTree()
			now := tree.Size()
			if now == size {
				return nil
			}
			err := w.store.Audit().Await(t.Context(), now)
			if err == nil {
				err = w.store.Audit().Scan(t.Context(), auditlog.Range{From: size + 1, To: now}, func(_ uint64, line []byte) error {
					r, err := audit.ParseRecord(line)
					for _, o := range r.GetObjects() {
						lines = append(lines, r.ActorName+": "+r.Action+" "+o.Name)
					}
					return err
				})
			}
			if size = now; err != nil {
				t.Fatal(err)
			}
			return lines
		}
		for _, actor := range []*api.Actor{w.alice, root} {
			for kind := api.Kind(1); kind < api.Kind_KIND_CHARTER_ITEM; kind++ {
				w.must(t, actor, "List", &api.ListRequest{Kind: kind})
			}
			w.must(t, actor, "List", &api.ListRequest{Kind: api.Kind_KIND_CONFIG, References: []string{"a-conf"}})
			bare := w.must(t, actor, "List", &api.ListRequest{Kind: api.Kind_KIND_CONFIG_VERSION, References: []string{"a-conf"}, NoData: true})
			if got := recorded(); got != nil || strings.Contains(fmt.Sprint(bare), "sesame") {
				t.Errorf("lists without data are recorded as %q, and answer %v", got, bare)
			}
			w.must(t, actor, "List", &api.ListRequest{Kind: api.Kind_KIND_CONFIG_VERSION, References: []string{"a-conf"}, Local: true})
			if got, want := recorded(), []string{actor.Name + ": read config a-conf"}; !slices.Equal(got, want) {
				t.Errorf("the log has %q, want %q", got, want)
			}
			var got []string
			err := w.As(actor).Logs(&api.ControlLogsRequest{References: []string{steadyID(api.Kind_KIND_TASK, "a-task")}},
				&stream[api.LogChunk]{ctx: t.Context(), send: func(*api.LogChunk) error { got = recorded(); return nil }})
			if want := []string{actor.Name + ": read logs a-web.1", actor.Name + ": read logs a-web"}; err != nil || !slices.Equal(got, want) {
				t.Errorf("Logs = %v, and before its first line the log has %q, want %q", err, got, want)
			}
		}
	})
}

// A node keeps its volumes when it moves to another zone.
func TestVolumeOfAFormerZoneIsTaken(t *testing.T) {
	t.Parallel()
	amongTenants(t, "deployer:a", func(t *testing.T, w tenancy) {
		_, err := w.ask(t.Context(), w.alice, "CreateVolume", &api.CreateVolumeRequest{Name: "sesame-x", Node: "a-one"})
		wantError(t, "CreateVolume", err, warden.CodeExists, "former zone", "choose another name")
	})
}
