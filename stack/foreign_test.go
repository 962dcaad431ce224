package stack

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/internal/inproc"
	"warden/stack/compose"
	"warden/store"
	"warden/store/storetest"
)

// operatorClient answers WhoAmI itself, because the world's manager has no cluster around it.
type operatorClient struct {
	api.ControlClient
	id string
}

func (c operatorClient) WhoAmI(context.Context, *api.WhoAmIRequest, ...grpc.CallOption) (*api.WhoAmIReply, error) {
	return &api.WhoAmIReply{OperatorId: c.id}, nil
}

// operator adds an operator, and returns that operator's client.
func (w *world) operator(name string, grant *api.Grant) api.ControlClient {
	o := &api.Operator{Id: warden.NewID(), Name: name, Grants: []*api.Grant{grant}}
	o.Subjects = []string{"CN=" + name}
	storetest.Propose(w.t, w.store, store.Put(o, 0))
	conn := &inproc.Conn{}
	api.RegisterControlServer(conn, w.server.As(&api.Actor{Kind: "operator", Name: name, Id: o.Id, KeyId: o.Subjects[0]}))
	return operatorClient{api.NewControlClient(conn), o.Id}
}

func TestAnotherOperatorsStackNeedsItsZone(t *testing.T) {
	const (
		web      = "services: {web: {image: web, environment: {PASSWORD: $PASSWORD}}}"
		labelled = "services: {web: {image: web, x-warden: {zone: pci}}}"
		other    = "services: {db: {image: db, networks: [own]}}\nnetworks: {own: {}}"
	)
	w := newWorld(t)
	deployer := &api.Grant{Role: "deployer", Zones: []string{"pci"}}
	root, dana, dora, ada := operatorClient{w.client, ""}, w.operator("dana", deployer), w.operator("dora", deployer),
		w.operator("ada", &api.Grant{Role: "admin"})
	inPCI := Options{OwnZone: func(context.Context) (string, error) { return "pci", nil }}
	w.client = dana
	w.deploy(web, inPCI)
	w.client = ada // An admin's change does not make the stack the admin's.
	w.deploy(labelled, Options{})
	for name, c := range map[string]struct {
		client  api.ControlClient
		yaml    string
		opt     Options
		refused bool
	}{
		"an admin":                          {ada, web, Options{}, true},
		"the socket":                        {root, web, Options{}, true},
		"other services":                    {ada, other, Options{}, true},
		"pruning from another zone":         {ada, other, Options{Zone: "default", Prune: true}, true},
		"other services in another zone":    {ada, other, Options{Zone: "default"}, false},
		"--zone":                            {ada, web, Options{Zone: "pci"}, false},
		"a zone in the file":                {ada, labelled, Options{}, false},
		"the author":                        {dana, web, Options{}, false},
		"a colleague who has only the zone": {dora, web, inPCI, false},
	} {
		w.client = c.client
		p := w.plan(c.yaml, c.opt)
		if got := problemsOf(p); strings.Contains(got, "[wrong-zone] another operator has created stack app in zone pci") != c.refused ||
			(Errors(p.Problems) > 0) != c.refused {
			t.Errorf("%s: the problems are %q, want a refusal: %t", name, got, c.refused)
		}
	}

	// A stack from before the upgrade has no author, and the scripts that deploy it keep working.
	old := api.Clone(w.service("web"))
	old.Author = ""
	p := &planner{Plan: &Plan{}, stack: &compose.Stack{Name: "app"}, now: &cluster{records: map[key]record{}},
		ownZone: func() (string, error) { return "", nil }}
	p.now.add(store.Wrap(old))
	if err := p.checkAuthors(t.Context()); err != nil || len(p.Problems) != 1 || Errors(p.Problems) > 0 {
		t.Errorf("checkAuthors for an old stack = %v with %q, want one warning", err, problemsOf(p.Plan))
	}
}

func TestATeamsStackInTheDefaultZoneNeedsItsZone(t *testing.T) {
	const web = "services: {web: {image: web, environment: {PASSWORD: $PASSWORD}}}"
	team, admin := &api.Grant{Role: "deployer", Zones: []string{"default"}}, &api.Grant{Role: "admin"}
	inDefault := Options{OwnZone: func(context.Context) (string, error) { return "default", nil }}
	for name, c := range map[string]struct {
		author, caller *api.Grant
		opt            Options
		refused        bool
	}{
		"an admin over a team":   {team, admin, Options{}, true},
		"an admin with --zone":   {team, admin, Options{Zone: "default"}, false},
		"a colleague":            {team, team, inDefault, false},
		"an admin over an admin": {admin, admin, Options{}, false},
	} {
		w := newWorld(t)
		author, caller := w.operator("author", c.author), w.operator("caller", c.caller)
		w.client = author
		w.deploy(web, Options{})
		w.client = caller
		p := w.plan(web, c.opt)
		if got := problemsOf(p); strings.Contains(got, "has created stack app in zone default") != c.refused || (Errors(p.Problems) > 0) != c.refused {
			t.Errorf("%s: the problems are %q, want a refusal: %t", name, got, c.refused)
		}
	}
}

func TestAnotherOperatorsConfigGetsNoValue(t *testing.T) {
	w := newWorld(t)
	root := operatorClient{w.client, ""}
	w.client = w.operator("dana", &api.Grant{Role: "deployer", Zones: []string{"pci"}})
	const yaml = "configs: {settings: {file: settings}}"
	w.write("settings", "bait")
	w.deploy(yaml, Options{Zone: "pci"})
	w.write("settings", "private")
	w.client = root
	if got := problemsOf(w.plan(yaml, Options{})); !strings.Contains(got, "[wrong-zone] config app_settings is open to zone pci") {
		t.Errorf("the problems are %q, want a refusal", got)
	}
}
