package control_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	"warden"
	"warden/api"
	"warden/control"
	"warden/store"
	"warden/store/storetest"
)

func claiming(hostname string, claims ...*api.ClaimedVolume) *api.Node {
	n := worker(hostname)
	n.Description.Volumes = claims
	return n
}

// A node's claim to a volume does not count if it names another zone or an invalid volume name. A
// valid claim makes a service wait only if the service is recreated. A new service gets a warning.
func TestClaimsOfVolumes(t *testing.T) {
	w := newWorld(t, claiming("a", &api.ClaimedVolume{Name: "data", Zone: "default"},
		&api.ClaimedVolume{Name: "cards", Zone: "pci"}, &api.ClaimedVolume{Name: "`id`"}))
	notes := strings.Join(do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).Notes, "\n")
	if !strings.Contains(notes, "no record of: data. ") || !strings.Contains(notes, "`wardenctl volume confirm --node a data`") {
		t.Errorf("the notes are %q, want one about the volume data alone", notes)
	}
	_, err := call(t.Context(), w.Server, "CreateVolume", &api.CreateVolumeRequest{Name: "cards", Node: "a", Claimed: true})
	wantError(t, "confirming a claim of another zone", err, warden.CodeNotFound, "does not claim")
	for _, c := range []struct {
		name, zone, volume string
		recreated, held    bool
		warning            string
	}{
		{"claimed", "default", "data", true, true, "service claimed waits"},
		{"new", "default", "data", false, false, "claims to have a volume"},
		{"unclaimed", "default", "other", true, false, ""},
		{"nodeless", "pci", "other", true, true, "service nodeless waits"},
		{"early", "pci", "data", false, false, ""},
	} {
		spec := storetest.Mount(storetest.Service(c.name, c.zone), c.volume).Spec
		reply := do[*api.ChangeReply](t, w.Server, "CreateService", &api.CreateServiceRequest{Spec: spec, Recreated: c.recreated})
		warnings := strings.Join(reply.Warnings, "\n")
		if held := w.store.View().Service(reply.Id).VolumesHeld; held != c.held ||
			!strings.Contains(warnings, c.warning) || (warnings == "") != (c.warning == "") {
			t.Errorf("service %s: held = %v, warnings = %q; want %v and %q", c.name, held, warnings, c.held, c.warning)
		}
	}
}

// An operator does not learn the names of nodes in a service's former zone.
func TestLossesInHiddenZones(t *testing.T) {
	db := storetest.Mount(storetest.Service("db", "pci"), "data")
	db.LostVolumes = []*api.LostVolume{{Slot: 1, Name: "data", Hostname: "elsewhere", Zone: "default",
		Cause: api.LossCause_LOSS_CAUSE_SERVICE_MOVED, ReplacedOn: "p1"}}
	vic := &api.Operator{Id: staffID("vic"), Name: "vic", Grants: typedGrants("viewer:pci"),
		Keys: []*api.OperatorKey{{Id: "key", Hash: storetest.Hash(), ExpiresNs: 1 << 62}}}
	status, err := newWorld(t, []store.Record{db, vic}...).As(staffActor("vic")).Status(t.Context(), &api.StatusRequest{})
	if got := status.String(); err != nil || strings.Contains(got, "elsewhere") || !strings.Contains(got, "accept-empty db") {
		t.Errorf("Status = %v, %v; want the loss without its node", got, err)
	}
}

// If several slots lack a volume of the claimed name, the operator must say whose data it is.
func TestConfirmingForASlot(t *testing.T) {
	held := func(name, zone string, replicas uint64) *api.Service {
		s := storetest.Mount(storetest.Service(name, zone), "data")
		s.VolumesHeld, s.Spec.Replicas = true, replicas
		return s
	}
	data := &api.ClaimedVolume{Name: "data"}
	a := claiming("a", data)
	w := newWorld(t, a, claiming("b", data), claiming("c", data), claiming("d", data),
		held("db", "default", 2), held("one", "default", 1), held("far", "pci", 1), storetest.Service("web", "default"))
	confirm := func(node, owner string) error {
		_, err := call(t.Context(), w.Server, "CreateVolume",
			&api.CreateVolumeRequest{Name: "data", Node: node, Claimed: true, Owner: owner})
		return err
	}
	const command = "`wardenctl volume confirm --node a --for "
	wantError(t, "confirming for nobody", confirm("a", ""), warden.CodeAmbiguous,
		"3 slots", command+"db.1 data`", command+"db.2 data`", command+"one.1 data`")
	wantError(t, "confirming for two replicas", confirm("a", "db"), warden.CodeAmbiguous, command+"db.2 data`")
	wantError(t, "confirming for another zone", confirm("a", "far"), warden.CodeWrongZone, "zone pci")
	wantError(t, "confirming for a service without the mount", confirm("a", "web"), warden.CodeInvalid, "does not mount")
	wantError(t, "confirming for no service", confirm("a", "none.1"), warden.CodeNotFound, "none")
	wantError(t, "confirming for slot 0", confirm("a", "db.0"), warden.CodeInvalid, "slot")
	// The last slot that lacks the volume needs no name, and a repeated confirmation succeeds.
	for _, c := range [][2]string{{"a", "db.2"}, {"a", "db.2"}, {"a", ""}, {"b", "one"}, {"c", ""}, {"c", "db.1"}} {
		if err := confirm(c[0], c[1]); err != nil {
			t.Errorf("confirming on %s for %q = %v", c[0], c[1], err)
		}
	}
	if v := w.store.View().Volume(a.Id, "data"); v.GetServiceName() != "db" || v.GetSlot() != 2 {
		t.Errorf("the volume on a is %v, want one of db.2", v)
	}
	reply := do[*api.ChangeReply](t, w.Server, "CreateVolume",
		&api.CreateVolumeRequest{Name: "data", Node: "d", Claimed: true, Owner: "db.2"})
	if got := strings.Join(reply.Warnings, "\n"); !strings.Contains(got, "db.2 also has a volume data on node a") {
		t.Errorf("confirming a second volume for a slot warns %q, want the other node", got)
	}
}

// The question before a node's removal, the removal's report and the report of a repeated call name
// the same services. Line.Services names only the volume's owner and the services of running tasks.
func TestWhoLosesVolumesWithANode(t *testing.T) {
	a := worker("a")
	db, guest := storetest.Mount(storetest.Service("db", "default"), "data"), storetest.Mount(storetest.Service("guest", "default"), "data")
	ended := storetest.Placed(storetest.Task(guest, 1), a.Id)
	ended.DesiredState, ended.Status.State = api.TaskState_TASK_SHUTDOWN, api.TaskState_TASK_SHUTDOWN
	w := newWorld(t, a, db, guest, ended,
		&api.Volume{Id: store.VolumeID(a.Id, "data"), Name: "data", NodeId: a.Id, Zone: "default", ServiceName: "db", Slot: 1})
	lines, err := browse(t.Context(), w.As(root), &api.BrowseRequest{Kind: api.Kind_KIND_VOLUME, Dependents: true})
	if err != nil || len(lines) != 1 || !slices.Equal(lines[0].Dependents, []string{"db", "guest"}) ||
		!slices.Equal(lines[0].Services, []string{"db"}) {
		t.Errorf("Browse = %v, %v; want the service db, and the dependents db and guest", lines, err)
	}
	ctx := metadata.NewIncomingContext(t.Context(), metadata.Pairs(api.RequestIDKey, "same"))
	for i := range 2 {
		reply, err := w.As(root).RemoveNode(ctx, &api.RemoveNodeRequest{Reference: "a", Force: true})
		todo := strings.Join(reply.GetTodo(), "\n")
		if err != nil || !strings.Contains(todo, "service db loses volume data") ||
			!strings.Contains(todo, "service guest loses volume data") {
			t.Errorf("call %d of RemoveNode = %q, %v; want the losses of db and guest", i+1, todo, err)
		}
	}
}

// A host has joined again, and its former node still has the record of the volume. The owner of
// that record is among the slots that could get the claimed volume.
func TestConfirmingOnAHostThatJoinedAgain(t *testing.T) {
	former, again := worker("a"), claiming("a", &api.ClaimedVolume{Name: "data"})
	db, other := storetest.Mount(storetest.Service("db", "default"), "data"), storetest.Mount(storetest.Service("other", "default"), "data")
	db.Spec.Replicas, other.Spec.Replicas = 1, 1
	w := newWorld(t, former, again, db, other,
		&api.Volume{Id: store.VolumeID(former.Id, "data"), Name: "data", NodeId: former.Id, Zone: "default", ServiceName: "db", Slot: 1})
	_, err := call(t.Context(), w.Server, "CreateVolume", &api.CreateVolumeRequest{Name: "data", Node: again.Id, Claimed: true})
	wantError(t, "confirming for nobody", err, warden.CodeAmbiguous, again.Id+" --for db.1 data", "--for other.1 data")
}

func volumeOn(n *api.Node, name, service string, slot uint64) *api.Volume {
	return &api.Volume{Id: store.VolumeID(n.Id, name), Name: name, NodeId: n.Id, Zone: n.Zone, ServiceName: service, Slot: slot}
}

// A second host of the same name has a confirmed copy. The removal of the first host names the loss
// and the copy. In a zone that waits, the report and the status have the command that ends the
// loss.
func TestALossNamesTheConfirmedCopy(t *testing.T) {
	for _, c := range []struct {
		owner string
		waits bool
		want  string
	}{
		{"", false, "slot db.1 may get volume data on node "},
		{"db.1", false, "slot db.1 gets volume data on node "},
		{"", true, "`wardenctl volume confirm --node "},
		{"db.1", true, "`wardenctl volume confirm --node "},
	} {
		t.Run(fmt.Sprint(c.owner, "/", c.waits), func(t *testing.T) {
			former, again := worker("a"), claiming("a", &api.ClaimedVolume{Name: "data"})
			db := storetest.Mount(storetest.Service("db", "default"), "data")
			task := storetest.Placed(storetest.Task(db, 1), former.Id)
			w := newWorld(t, former, again, db, task, volumeOn(former, "data", "db", 1))
			z := api.Clone(w.store.View().Zone("default"))
			z.WaitForLostVolumes = c.waits
			if _, err := w.store.Propose(t.Context(), store.NamedCommand("update zone", root, store.Put(z, z.Meta.Version))); err != nil {
				t.Fatal(err)
			}
			confirm := func(owner string) string {
				r := &api.CreateVolumeRequest{Name: "data", Node: again.Id, Claimed: true, Owner: owner}
				return strings.Join(do[*api.ChangeReply](t, w.Server, "CreateVolume", r).Warnings, "\n")
			}
			confirm(c.owner)
			reply, err := w.As(root).RemoveNode(t.Context(), &api.RemoveNodeRequest{Reference: former.Id, Force: true})
			if todo := strings.Join(reply.GetTodo(), "\n"); err != nil || !strings.Contains(todo, "service db loses volume data") ||
				!strings.Contains(todo, c.want+again.Id) {
				t.Errorf("RemoveNode = %q, %v; want the loss and %q", todo, err, c.want+again.Id)
			}
			const command = "`wardenctl volume confirm --node a --for db.1 data`"
			status := func() string { return do[*api.StatusReply](t, w.Server, "Status", &api.StatusRequest{}).String() }
			if got := status(); !strings.Contains(got, command) {
				t.Errorf("Status = %s, want %s", got, command)
			}
			if got := confirm(""); !strings.Contains(got, command) {
				t.Errorf("confirming again without a slot warns %q, want %s", got, command)
			}
			confirm("db.1")
			l := w.store.View().Service(db.Id).LostVolumes
			if len(l) != 1 || l[0].NodeId != again.Id || strings.Contains(status(), command) {
				t.Errorf("after the command, the losses are %v and the status is %s; want the data back", l, status())
			}
		})
	}
}

// A slot that the service does not have is refused. A volume can get another owner until a task
// gets it, and after its service was removed.
func TestCorrectingTheSlotOfAVolume(t *testing.T) {
	a, b, c := claiming("a", &api.ClaimedVolume{Name: "data"}), worker("b"), worker("c")
	db, idle := storetest.Mount(storetest.Service("db", "default"), "data"), storetest.Mount(storetest.Service("idle", "default"), "data")
	db.Spec.Replicas, idle.Spec.Replicas = 2, 0
	w := newWorld(t, a, b, c, db, idle, volumeOn(b, "data", "removed", 1), volumeOn(c, "data", "db", 4))
	confirm := func(n *api.Node, owner string) error {
		_, err := call(t.Context(), w.Server, "CreateVolume",
			&api.CreateVolumeRequest{Name: "data", Node: n.Id, Claimed: true, Owner: owner})
		return err
	}
	wantError(t, "confirming for a third replica", confirm(a, "db.3"), warden.CodeNotFound, "no slot 3", "--for db.2 data`")
	wantError(t, "confirming a volume that a task has had", confirm(c, "db.1"), warden.CodeInUse, "belongs to db.4")
	for _, step := range []struct {
		node  *api.Node
		owner string
	}{{a, "db.1"}, {a, "db.2"}, {a, "idle.3"}, {a, "db.4"}, {b, "db.1"}} {
		err := confirm(step.node, step.owner)
		if v := w.store.View().Volume(step.node.Id, "data"); err != nil || fmt.Sprint(v.ServiceName, ".", v.Slot) != step.owner {
			t.Errorf("confirming on %s for %s = %v, and the volume is %v", step.node.Hostname, step.owner, err, v)
		}
	}
}

// The cost of listing dependents is linear, even if the lines alternate between nodes.
func TestTheCostOfDependents(t *testing.T) {
	allocations := func(volumes int) float64 {
		a, b := worker("a"), worker("b")
		records := []store.Record{a, b}
		for i := range volumes {
			name := fmt.Sprint("v", i)
			records = append(records, storetest.Mount(storetest.Service(name, "default"), name),
				volumeOn(a, name, name, 1), volumeOn(b, name, name, 2))
		}
		w := newWorld(t, records...)
		return testing.AllocsPerRun(1, func() {
			lines, err := browse(t.Context(), w.As(root), &api.BrowseRequest{Kind: api.Kind_KIND_VOLUME, Dependents: true})
			if err != nil || len(lines) != 2*volumes || len(lines[0].Dependents) != 1 {
				t.Fatalf("Browse = %d lines, %v; want %d with a dependent each", len(lines), err, 2*volumes)
			}
		})
	}
	if few, many := allocations(20), allocations(80); many > 8*few {
		t.Errorf("4 times the volumes take %.0f allocations instead of %.0f, want at most 8 times as many", many, few)
	}
}

// A repeated recovery only sets zones to wait. It may run long after the first one.
func TestARepeatedRecoveryRevokesNothing(t *testing.T) {
	gone := &api.Tombstone{Id: warden.NewID(), Hostname: "lost", LeftBehind: true}
	db := storetest.Mount(storetest.Service("db", "default"), "data")
	db.LostVolumes = []*api.LostVolume{{Slot: 1, Name: "data", NodeId: gone.Id, Zone: "default"}}
	w := newWorld(t, gone, db, storetest.Token(api.Role_ROLE_WORKER))
	plan, err := control.PlanRecovery(w.store.View(), w.self, true, time.Now())
	if err != nil || !slices.Equal(plan.Waiting, []string{"default"}) {
		t.Fatalf("PlanRecovery = %v, %v; want the zone default to wait", plan, err)
	}
	for _, op := range plan.Ops {
		if o := op.GetPut().GetObject(); o.GetToken() != nil || o.GetCluster().GetRecoveredGeneration() != 0 {
			t.Errorf("the plan stores %T, want no revoked token and no new issuing CA", o.Of)
		}
	}
}

// Creating a claimed volume confirms the claim, although the operator may expect an empty volume.
func TestCreatingAClaimedVolumeWarns(t *testing.T) {
	db := storetest.Mount(storetest.Service("db", "default"), "data")
	for replicas, want := range map[uint64]string{1: "its next task starts with that data", 2: "any of several slots may get that data"} {
		db.Spec.Replicas = replicas
		w := newWorld(t, claiming("a", &api.ClaimedVolume{Name: "data", Zone: "default"}), api.Clone(db))
		reply := do[*api.ChangeReply](t, w.Server, "CreateVolume", &api.CreateVolumeRequest{Name: "data", Node: "a"})
		if !strings.Contains(strings.Join(reply.Warnings, "\n"), want) {
			t.Errorf("with %d replicas, the warnings are %q, want %q", replicas, reply.Warnings, want)
		}
	}
}
