// Package audittest lets a test see what an operator's attempts leave in the audit log. It has a
// manager without nodes, whose zone "hidden" holds an object of each kind with the name "hidden".
// The operator dana maintains the default zone, and sees none of those objects.
package audittest

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/control"
	"warden/orchestrator"
	"warden/secrets"
	"warden/store"
	"warden/store/auditlog"
	"warden/store/storetest"
	"warden/taskspec"
)

// Manager is the leader of a cluster with a real store and a real audit log.
type Manager struct {
	Store   *store.Store
	Control *control.Server

	self string
	read uint64 // the number of the last record that Records has returned
}

// ID returns the ID of the object of a kind with the name, such as ID("hidden", "task").
func ID(name, kind string) string {
	return ("0" + name + kind + strings.Repeat("0", warden.IDLength))[:warden.IDLength]
}

// New returns a manager. Besides the hidden objects, it has the same objects with the name "own"
// in the default zone. Each zone also has a container of `docker run`: hiddenbox and ownbox, and a
// login for shared.test. edit may change each record before it is stored, and may be nil.
func New(t testing.TB, edit func(store.Record)) *Manager {
	t.Helper()
	m, cluster := &Manager{self: warden.NewID()}, storetest.Cluster(warden.NewID())
	keyset, err := secrets.NewKeyset()
	if err == nil {
		cluster.Keyset, err = keyset.Bytes()
	}
	if err != nil {
		t.Fatal(err)
	}
	self := storetest.Manager(m.self)
	self.Zone = "hidden" // Clients ask for their manager's record, and that is no attempt.
	var objects []*api.Object
	for _, r := range slices.Concat([]store.Record{cluster, self, operator("dana", warden.DefaultZone), operator("hidden", "hidden")},
		tenant("hidden", "hidden"), tenant("own", warden.DefaultZone)) {
		if edit != nil {
			edit(r)
		}
		objects = append(objects, store.Wrap(r))
	}
	m.Store = storetest.Open(t, cluster.Id, m.self, objects...)
	m.Control = control.New(control.Config{NodeID: m.self, ClusterID: cluster.Id, Store: m.Store, Cluster: idle{}, Explain: orchestrator.Explain,
		Logger: slog.New(slog.DiscardHandler),
		OpenExec: func(context.Context, string, *api.ExecStart) (*api.ExecCall, error) {
			return nil, warden.Errorf(warden.CodeUnsupported, "", "no node runs")
		},
		OpenTransfer: func(context.Context, *api.TransferStart) (*api.TransferCall, error) {
			return nil, warden.Errorf(warden.CodeUnsupported, "", "no node runs")
		},
		// A stalled machine must not run into the deadline for the last notes.
		Propose: func(ctx context.Context, cmd *api.Command) (*api.Result, error) {
			return m.Store.Propose(context.WithoutCancel(ctx), cmd)
		}})
	return m
}

func operator(name, zone string) *api.Operator {
	return &api.Operator{Id: ID(name, "operator"), Name: name, Grants: []*api.Grant{{Role: "maintainer", Zones: []string{zone}}},
		Keys: []*api.OperatorKey{{Id: "key", Hash: storetest.Hash(), ExpiresNs: 1 << 62}}}
}

// tenant returns a zone with an object of each kind.
func tenant(name, zone string) []store.Record {
	token := storetest.Token(api.Role_ROLE_WORKER)
	token.Id, token.Zone = ID(name, "token")[:12], zone
	node, service, box := storetest.Node(name, token), storetest.Service(name, zone), storetest.Service(name+"box", zone)
	node.Id, service.Id, box.Spec.Run = ID(name, "node"), ID(name, "service"), &api.Run{}
	task := storetest.Placed(storetest.Task(service, 1), node.Id)
	task.Id, task.Status.State = ID(name, "task"), api.TaskState_TASK_RUNNING
	secret, config := storetest.Secret(name, zone), storetest.Secret(name, zone)
	config.Config = true
	data := &api.SecretVersion{Id: store.SecretVersionID(config.Id, 1), SecretId: config.Id, Version: 1, Config: true, Data: []byte("data"), SizeBytes: 4}
	login := storetest.Secret(taskspec.LoginName(name+".test"), zone)
	login.Login = &api.RegistryLogin{Registry: name + ".test", User: "robot"}
	further := storetest.Secret(taskspec.FurtherLoginName("shared.test", ID(name, "login")), zone)
	further.Id, further.Login = ID(name, "login"), &api.RegistryLogin{Registry: "shared.test", User: "robot"}
	return []store.Record{further, storetest.SecretVersion(further, 1), storetest.Zone(zone), token, node, service, box, task,
		secret, storetest.SecretVersion(secret, 1), config, data,
		login, storetest.SecretVersion(login, 1), storetest.Network(name, zone),
		&api.Volume{Id: store.VolumeID(node.Id, name), NodeId: node.Id, Name: name, Zone: zone}}
}

// Dana returns the API as the operator dana gets it.
func (m *Manager) Dana() api.ControlServer {
	return m.Control.As(&api.Actor{Kind: "operator", Name: "dana", Id: ID("dana", "operator"), KeyId: "key", Via: m.self})
}

// Records commits the queued notes, and describes the records that the log has got since the last
// call, such as "update service [not-found] service/hidden". A field follows its object as
// NAME=VALUES. Equal neighbours appear once, and semicolons stand between the others.
func (m *Manager) Records(t testing.TB) string {
	t.Helper()
	stopped, stop := context.WithCancel(t.Context())
	stop()
	m.Control.SendNotes(stopped)
	tree, log := m.Store.View().AuditTree(), m.Store.Audit()
	if tree.Size() == m.read {
		return ""
	}
	var texts []string
	err := log.Await(t.Context(), tree.Size())
	if err == nil {
		err = log.Scan(t.Context(), auditlog.Range{From: m.read + 1, To: tree.Size()}, func(_ uint64, line []byte) error {
			r, err := audit.ParseRecord(line)
			texts = append(texts, describe(r))
			return err
		})
	}
	if m.read = tree.Size(); err != nil {
		t.Fatal(err)
	}
	return strings.Join(slices.Compact(texts), "; ")
}

func describe(r *api.AuditRecord) string {
	text := strings.TrimSuffix(r.GetAction()+" ["+r.GetCode()+"]", " []")
	for _, o := range r.GetObjects() {
		text += " " + store.Noun(o.Kind) + "/" + o.Name
		for _, f := range o.Fields {
			text += " " + f.Name + "=" + strings.Join(f.Values, ",")
		}
	}
	return text
}

// Probe makes an attempt twice: once as it is written, and once with "absent" in place of each
// "hidden". try returns all that the caller learns. Probe fails the test unless the first attempt
// leaves the records in want, and the answers differ only in the names. An absent object must get
// no record with the code not-found.
func (m *Manager) Probe(t testing.TB, attempt, want string, try func(attempt string) (answer string)) {
	t.Helper()
	hidden := try(attempt)
	if got := m.Records(t); got != want {
		t.Errorf("%s: the audit log got %q, want %q; the answer is %s", attempt, got, want, hidden)
	}
	// All zones share their names.
	if !strings.Contains(attempt, "hidden") || strings.Contains(want, "[exists]") {
		return
	}
	absent := try(strings.ReplaceAll(attempt, "hidden", "absent"))
	if got := m.Records(t); strings.Contains(got, "[not-found]") {
		t.Errorf("%s: for an absent object the audit log got %q, want nothing", attempt, got)
	}
	if strings.ReplaceAll(hidden, "hidden", "absent") != absent {
		t.Errorf("%s tells a hidden object from an absent one:\n%s\n--- and ---\n%s", attempt, hidden, absent)
	}
}

// idle stands in for nodes that are ready and have no images. A call of another method panics.
type idle struct{ control.Cluster }

func (idle) NodeStates(ids []string) (states []*api.NodeState) {
	for _, id := range ids {
		states = append(states, &api.NodeState{NodeId: id, Liveness: api.Liveness_LIVENESS_READY})
	}
	return states
}

func (idle) NodeImages(context.Context, string, *api.ImagesRequest) (*api.ImagesReply, error) {
	return &api.ImagesReply{}, nil
}

func (idle) AwaitManagers(context.Context, uint64) []string { return nil }
func (idle) RoleLost() <-chan struct{}                      { return nil }
func (idle) Managers() *api.ManagerList                     { return &api.ManagerList{} }
