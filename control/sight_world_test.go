package control_test

import (
	"cmp"
	"context"
	"crypto/sha256"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"warden"
	"warden/api"
	"warden/control"
	"warden/orchestrator"
	"warden/policy"
	"warden/secrets"
	"warden/store"
	"warden/store/storetest"
)

// This file builds the clusters in which the tests of what operators see take place. The operator
// alice has grants in the zones a and b. The zones x and y belong to others. Each name starts with
// its zone, and all IDs of a kind share a prefix.

// steadyID returns the same ID for the same record in every cluster.
func steadyID(kind api.Kind, name string) string {
	sum := sha256.Sum256([]byte(kind.String() + name))
	prefix := strings.Repeat(string(rune('a'+kind)), warden.IDPrefixMin)
	id := prefix + warden.Base36(sum[:16], warden.IDLength)[len(prefix):]
	if kind == api.Kind_KIND_TOKEN {
		return id[:12]
	}
	return id
}

func steadyHash(name string) []byte { sum := sha256.Sum256([]byte(name)); return sum[:] }

// firstVersion returns the metadata of a record that has never changed.
func firstVersion() *api.Meta { return &api.Meta{Version: 1, Index: 1, CreatedNs: 1, UpdatedNs: 1} }

// tenant describes the records of one zone.
type tenant struct {
	Zone   string
	Value  string // what only readers may see: it is in variables, arguments, errors and configs
	Nodes  int    // 0 to 2
	Down   bool   // the second node is down
	Broken bool   // a task has failed, and the update is paused
	Shares bool   // the service uses the secret and the network that all zones share
	Legacy bool   // a service uses the secret and the config that name no zone
	Moved  bool   // the service was in zone x before, and a task of that time remains
	Extras bool   // the zone has a token, a tombstone, a login and an operator
	Past   bool   // an ended task may be removed
	Aside  bool   // the zone owns its prefix and some ports, and protects its service

	Quotas map[string]int64
}

// fullTenant returns a tenant that has everything but a past task.
func fullTenant(zone string) tenant {
	return tenant{zone, "sesame-" + zone, 2, true, true, true, true, zone != "x", true, false, false, nil}
}

func steadyFile(config bool, name, value string, zones ...string) (*api.SecretReference, []store.Record) {
	kind := api.Kind_KIND_SECRET
	if config {
		kind = api.Kind_KIND_CONFIG
	}
	s := &api.Secret{Id: steadyID(kind, name), Meta: firstVersion(), Name: name, Zones: zones, CurrentVersion: 1, Config: config}
	v := storetest.SecretVersion(s, 1)
	if config {
		v = &api.SecretVersion{Id: v.Id, SecretId: s.Id, Version: 1, Config: true, Data: []byte(value), SizeBytes: uint64(len(value))}
	}
	v.Meta = firstVersion()
	return &api.SecretReference{SecretId: s.Id, SecretName: name, Target: map[bool]string{true: "/"}[config] + name, Mode: 0o400}, []store.Record{s, v}
}

func steadyNetwork(name string, zones ...string) *api.Network {
	return &api.Network{Id: steadyID(api.Kind_KIND_NETWORK, name), Meta: firstVersion(), Name: name, Zones: zones}
}

// spec returns a service whose settings are full of the tenant's value.
func (z tenant) spec(name, zone string) *api.ServiceSpec {
	spec := storetest.Service(name, zone).Spec
	spec.Task.Env, spec.Task.Command = []string{"PASSWORD=" + z.Value}, []string{"serve", z.Value}
	spec.Task.Health = &api.HealthCheck{Test: []string{"CMD", "ping", z.Value}}
	spec.Task.Container = &api.Container{Entrypoint: []string{"run", z.Value}}
	return spec
}

func (z tenant) records() []store.Record {
	id := func(kind api.Kind, name string) string { return steadyID(kind, z.Zone+"-"+name) }
	key, all := steadyFile(false, z.Zone+"-key", "", z.Zone)
	conf, more := steadyFile(true, z.Zone+"-conf", z.Value, z.Zone)
	_, spare := steadyFile(false, z.Zone+"-spare", "", z.Zone)
	_, spareConf := steadyFile(true, z.Zone+"-spare", z.Value, z.Zone)
	net := steadyNetwork(z.Zone+"-net", z.Zone)
	all = append(append(append(append(all, more...), spare...), spareConf...), net, steadyNetwork(z.Zone+"-spare", z.Zone))

	web := &api.Service{Id: id(api.Kind_KIND_SERVICE, "web"), Meta: firstVersion(), SpecVersion: 2, Spec: z.spec(z.Zone+"-web", z.Zone),
		Previous: &api.PreviousSpec{SpecVersion: 1, Spec: z.spec(z.Zone+"-web", z.Zone)}, UpdateStatus: &api.UpdateStatus{State: api.UpdateState_UPDATE_COMPLETED, Steady: true}}
	web.Spec.Task.Secrets, web.Spec.Task.Configs = []*api.SecretReference{key}, []*api.SecretReference{conf}
	web.Spec.Task.Identity = &api.TaskIdentity{}
	storetest.Attach(web, net)
	if z.Shares {
		shared, _ := steadyFile(false, "shared", "")
		web.Spec.Task.Secrets = append(web.Spec.Task.Secrets, shared)
		storetest.Attach(web, net, steadyNetwork("shared"))
	}
	all = append(all, web)
	if z.Legacy {
		secret, _ := steadyFile(false, "legacy", "")
		config, _ := steadyFile(true, "legacy", "")
		old := &api.Service{Id: id(api.Kind_KIND_SERVICE, "old"), Meta: firstVersion(), SpecVersion: 1, Spec: z.spec(z.Zone+"-old", z.Zone)}
		old.Spec.Task.Secrets, old.Spec.Task.Configs = []*api.SecretReference{secret}, []*api.SecretReference{config}
		all = append(all, old)
	}
	task := func(name, nodeID string, spec *api.TaskSpec, status *api.TaskStatus) {
		t := &api.Task{Id: id(api.Kind_KIND_TASK, name), Meta: firstVersion(), ServiceId: web.Id, ServiceName: web.Spec.Name, Slot: 1, NodeId: nodeID,
			DesiredState: api.TaskState_TASK_RUNNING, Status: status, SpecVersion: 2, Spec: api.Resolve(spec, func(string) uint64 { return 1 })}
		all = append(all, t)
	}
	for i, name := range []string{"one", "two"}[:z.Nodes] {
		n := &api.Node{Id: id(api.Kind_KIND_NODE, name), Meta: firstVersion(), Hostname: []string{z.Zone + "-one", "twin"}[i], Zone: z.Zone, KeyHash: steadyHash(z.Zone + name),
			Role: api.Role_ROLE_WORKER, DesiredRole: api.Role_ROLE_WORKER, Availability: api.Availability_AVAILABILITY_ACTIVE,
			Description: &api.NodeDescription{ApplyVersion: warden.ApplyVersion, Network: &api.NetworkReport{Trouble: "no kernel module in " + z.Zone}}}
		all = append(all, n, &api.Volume{Id: store.VolumeID(n.Id, "data"), Meta: firstVersion(), Name: "data", NodeId: n.Id, Zone: z.Zone},
			&api.Exposure{Id: store.ExposureID(n.Id, key.SecretId, 1), Meta: firstVersion(), NodeId: n.Id, SecretId: key.SecretId, SecretName: key.SecretName, Version: 1})
		if i == 0 {
			task("task", n.Id, web.Spec.Task, &api.TaskStatus{State: api.TaskState_TASK_RUNNING})
		}
	}
	if z.Broken {
		task("failed", "", web.Spec.Task, &api.TaskStatus{State: api.TaskState_TASK_FAILED, Error: "the health check printed " + z.Value, Health: api.Health_HEALTH_UNHEALTHY})
		web.UpdateStatus = &api.UpdateStatus{State: api.UpdateState_UPDATE_PAUSED, Message: "a task failed: " + z.Value}
	}
	if z.Past {
		task("past", "", web.Spec.Task, &api.TaskStatus{State: api.TaskState_TASK_COMPLETE})
		past := all[len(all)-1].(*api.Task)
		past.DesiredState, past.Slot = api.TaskState_TASK_SHUTDOWN, 2
	}
	if z.Extras {
		_, login := steadyFile(false, "registry-"+z.Zone+".test", "", z.Zone)
		login[0].(*api.Secret).Login = &api.RegistryLogin{Registry: z.Zone + ".test", User: z.Zone + "-user"}
		all = append(append(all, login...),
			&api.Token{Id: id(api.Kind_KIND_TOKEN, "token"), Meta: firstVersion(), Role: api.Role_ROLE_WORKER, Zone: z.Zone, ExpiresNs: 1 << 62, Key: steadyHash("key"), RootHash: steadyHash("root")},
			&api.Tombstone{Id: id(api.Kind_KIND_NODE, "gone"), Meta: firstVersion(), Hostname: z.Zone + "-gone", Zone: z.Zone, Compromised: true},
			&api.Operator{Id: id(api.Kind_KIND_OPERATOR, "boss"), Meta: firstVersion(), Name: z.Zone + "-boss",
				Grants: []*api.Grant{{Role: policy.Viewer, Zones: []string{z.Zone}}}, OidcBindings: []string{"corp:groups=" + z.Zone},
				SpentIdTokens: []*api.SpentIDToken{{Hash: steadyHash(z.Zone + "-token"), ExpiresNs: 1 << 62}}})
	}
	return all
}

// setAside gives the tenant's zone what Aside says. Its ports are some that the cluster chooses.
func (z tenant) setAside(zone *api.Zone) *api.Zone {
	if first := warden.ChosenPortMin + 2*uint32(strings.Index("xyab", z.Zone)); z.Aside {
		zone.Owned = &api.Owned{NamePrefixes: []string{z.Zone + "-"}, PortRanges: []*api.OwnedPorts{{First: first, Last: first + 1}}}
		zone.TaskPolicy = cmp.Or(zone.TaskPolicy, &api.TaskPolicy{})
		zone.TaskPolicy.ProtectedServices = []*api.ProtectedService{{Name: z.Zone + "-web", HostNetwork: true}}
	}
	return zone
}

// leftovers returns what the tenant has from a time in which its service and its first node were in
// zone x. value is the value of that time.
func (z tenant) leftovers(records []store.Record, value string) []store.Record {
	before := tenant{Value: value}.spec(z.Zone+"-web", "x")
	before.Task.Image = value
	for _, r := range records {
		if s, ok := r.(*api.Service); ok && s.Spec.Name == before.Name {
			s.Previous.Spec = before
		}
	}
	records = append(records, &api.Task{Id: steadyID(api.Kind_KIND_TASK, value+z.Zone), Meta: firstVersion(), ServiceId: steadyID(api.Kind_KIND_SERVICE, before.Name), ServiceName: before.Name,
		Slot: 1, NodeId: steadyID(api.Kind_KIND_NODE, "x-one"), DesiredState: api.TaskState_TASK_SHUTDOWN, Status: &api.TaskStatus{State: api.TaskState_TASK_RUNNING}, Spec: before.Task})
	if node := steadyID(api.Kind_KIND_NODE, z.Zone+"-one"); z.Nodes > 0 {
		records = append(records, &api.Volume{Id: store.VolumeID(node, value), Meta: firstVersion(), Name: value, NodeId: node, Zone: "x"},
			&api.Exposure{Id: store.ExposureID(node, steadyID(api.Kind_KIND_SECRET, "x-key"), 1), Meta: firstVersion(), NodeId: node, SecretId: steadyID(api.Kind_KIND_SECRET, "x-key"), SecretName: value, Version: 1})
	}
	return records
}

// tenancy is a cluster with tenants, and the actor of its operator alice.
type tenancy struct {
	*world
	alice *api.Actor
}

// errExecReached is what a node answers to every exec.
var errExecReached = warden.Errorf(warden.CodeInternal, "", "the command reached its node")

// newTenancy must run in a synctest bubble. One of the tenants must have zone x.
func newTenancy(t *testing.T, grants []*api.Grant, tenants ...tenant) tenancy {
	t.Helper()
	self, foreign := steadyID(api.Kind_KIND_NODE, "manager"), ""
	c, m := storetest.Cluster(steadyID(api.Kind_KIND_CLUSTER, "")), storetest.Manager(self)
	ks, err := secrets.NewKeyset()
	if err == nil {
		c.Keyset, err = ks.Bytes()
	}
	if err != nil {
		t.Fatal(err)
	}
	c.AddressPools, c.AddressMaskLength, m.KeyHash = []string{"10.0.0.0/16"}, 24, steadyHash("manager")
	c.OidcIssuers = []*api.OIDCIssuer{{Name: "corp", Url: "https://id.example", ClientId: "warden"}}
	alice := &api.Operator{Id: steadyID(api.Kind_KIND_OPERATOR, "alice"), Meta: firstVersion(), Name: "alice", Grants: grants,
		Keys: []*api.OperatorKey{{Id: "aaaaaaaaaaaa", Hash: steadyHash("alice"), ExpiresNs: 1 << 62}}}
	zone := func(name string) *api.Zone {
		z := &api.Zone{Id: steadyID(api.Kind_KIND_ZONE, name), Meta: firstVersion(), Name: name}
		if i := slices.IndexFunc(tenants, func(z tenant) bool { return z.Zone == name }); i >= 0 {
			z.Quotas = tenants[i].Quotas
		}
		if name == "b" || name == "y" {
			z.TaskPolicy = &api.TaskPolicy{EgressListed: true, EgressAllowed: []string{"10.1.2.3:5432/tcp"}}
		}
		return z
	}
	all := []store.Record{c, m, alice, zone(warden.DefaultZone), steadyNetwork("shared", "a", "b", "x"),
		&api.AddressBlock{Id: "0a00ff00", Meta: firstVersion(), Prefix: "10.0.255.0/24", NetworkId: steadyID(api.Kind_KIND_NETWORK, "shared")}}
	f := &fake{liveness: map[string]api.Liveness{self: api.Liveness_LIVENESS_READY}, waits: map[string]string{}, svids: map[string]*api.IdentityState{}}
	for _, z := range tenants {
		if z.Zone == "x" {
			foreign = z.Value
		}
	}
	outsider := strings.Replace(foreign, "sesame", "host", 1) // An auditor may see this text.
	c.WorkloadCa = &api.WorkloadCA{Sequence: 1, Cert: []byte("workload"), SealedKey: []byte(foreign), OldCerts: [][]byte{[]byte("old")},
		Rotation: &api.IdentityRotation{Reason: outsider, StepNs: 1}, Externals: []*api.ExternalIdentity{{Name: outsider, NotAfterNs: 1 << 62}}}
	for _, file := range []struct {
		config bool
		name   string
		zones  []string
	}{{false, "shared", []string{"a", "b", "x"}}, {false, "legacy", nil}, {true, "legacy", nil}} {
		_, records := steadyFile(file.config, file.name, foreign, file.zones...)
		all = append(all, records...)
	}
	for _, z := range tenants {
		records := z.records()
		if z.Moved {
			records = z.leftovers(records, foreign)
		}
		all = append(append(all, z.setAside(zone(z.Zone))), records...)
		if z.Nodes > 0 {
			one := steadyID(api.Kind_KIND_NODE, z.Zone+"-one")
			f.liveness[one], f.waits[one] = api.Liveness_LIVENESS_READY, "192.0.2.1"
			if z.Broken {
				f.svids[one] = &api.IdentityState{ExpiresNs: 1}
			}
		}
		if z.Nodes > 1 {
			f.liveness[steadyID(api.Kind_KIND_NODE, z.Zone+"-two")] = map[bool]api.Liveness{true: api.Liveness_LIVENESS_DOWN, false: api.Liveness_LIVENESS_READY}[z.Down]
		}
	}
	f.check = func(string, *api.CheckNetworkRequest) (*api.CheckNetworkReply, error) {
		peer := steadyID(api.Kind_KIND_NODE, foreign)
		return &api.CheckNetworkReply{Findings: []*api.NetworkFinding{{Class: api.FindingSilent, Text: "node " + peer + " does not answer", PeerId: peer},
			{Class: "port", Text: "service x-web does not answer there: " + foreign}}}, nil
	}
	var objects []*api.Object
	for _, r := range all {
		objects = append(objects, store.Wrap(r))
	}
	w := &world{store: storetest.Open(t, c.Id, self, objects...), cluster: f, self: self}
	f.relay = func(_ context.Context, nodeID string, r *api.LogsRequest, send func(*api.LogChunk) error) error {
		v := w.store.View()
		spec, grants := v.Task(r.TaskId).GetSpec(), v.OperatorByName("alice").At(time.Now().UnixNano()).GetGrants()
		env := spec.GetEnv()
		if policy.Holds(grants, policy.Logs, spec.GetZone()) && !policy.Holds(grants, policy.Read, spec.GetZone()) {
			env = nil // An observer sees whatever a task prints.
		}
		return send(&api.LogChunk{TaskId: r.TaskId, NodeId: nodeID, TimeNs: 1, Data: []byte(cmp.Or(strings.Join(env, " "), "line"))})
	}
	w.Server = control.New(control.Config{
		NodeID: self, ClusterID: c.Id, Store: w.store, Cluster: f, Explain: orchestrator.Explain, Logger: slog.New(slog.DiscardHandler),
		Address:  func(string, string) (string, error) { return "192.0.2.9:2377", nil },
		Facts:    func() *api.Facts { return &api.Facts{Cluster: control.ClusterFacts(w.store.View(), time.Now())} },
		OpenExec: func(context.Context, string, *api.ExecStart) (*api.ExecCall, error) { return nil, errExecReached },
		Signal:   func(context.Context, string, *api.SignalRequest) error { return nil },
		NodeUsage: func(_ context.Context, nodeID string) (*api.NodeUsage, error) {
			return honestUsage(w.store.View(), nodeID, 1), nil
		},
		OpenTransfer: func(context.Context, *api.TransferStart) (*api.TransferCall, error) { return nil, errExecReached },
	})
	return tenancy{w, &api.Actor{Kind: policy.KindOperator, Name: "alice", Id: alice.Id, KeyId: alice.Keys[0].Id, KeyHash: alice.Keys[0].Hash, Via: self}}
}

// logIn spends the ID token for the operator's first binding, as a manager does after it has
// verified the token. All tokens have the same subject. logIn returns the actor with the new key,
// or nil if the cluster lacks the operator or the binding.
func (w tenancy) logIn(t *testing.T, operator, token string, browser bool) *api.Actor {
	t.Helper()
	v := w.store.View()
	o := v.OperatorByName(operator)
	if len(o.GetOidcBindings()) == 0 {
		return nil
	}
	login := &api.OIDCLogin{Binding: o.OidcBindings[0], Subject: "7", Name: "alice@id.example", Browser: browser,
		TokenHash: steadyHash(token)}
	actor := &api.Actor{Kind: policy.KindOperator, Name: o.Name, Id: o.Id, Via: w.self, Person: login.Person(),
		KeyId: steadyID(api.Kind_KIND_TOKEN, token), KeyHash: steadyHash("the key of " + token)}
	op := &api.Operation{Of: &api.Operation_AcceptIdToken{AcceptIdToken: &api.AcceptIDToken{Login: login,
		IssuerUrl: v.Cluster().OIDCIssuer(login.Issuer()).GetUrl(), TokenExpiresNs: time.Now().Add(time.Hour).UnixNano()}}}
	if _, err := w.store.Propose(t.Context(), store.NamedCommand("log in", actor, op)); err != nil {
		t.Fatalf("logging in as %s = %v", operator, err)
	}
	return actor
}
