package dockerapi

import (
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/store"
	"warden/store/storetest"
)

// workerIn returns the record of an active worker.
func workerIn(zone, hostname string) *api.Node {
	n := storetest.Node(hostname, &api.Token{Role: api.Role_ROLE_WORKER, Zone: zone})
	n.Ip = "192.0.2.7"
	return n
}

// updateOf returns the request that updates a node as a client has read it.
func updateOf(n swarm.Node) string {
	return "POST /nodes/" + n.ID + "/update" + atVersion(n.Version.Index)
}

// GET /nodes applies Docker's filters, and refuses invalid ones. A viewer sees only the nodes of
// the granted zone.
func TestNodeFilters(t *testing.T) {
	web, vault := workerIn("default", "web-1"), workerIn("pci", "vault-1")
	web.Labels, vault.Description.EngineLabels = map[string]string{"disk": "ssd"}, map[string]string{"disk": "tape"}
	w := newWorld(t, web, vault, operatorRecord("carol", "viewer:pci"))
	manager := w.store.View().Node(w.self).Hostname
	hostnames := func(c *client, filter string) string {
		var names []string
		for _, n := range ask[[]swarm.Node](c, "GET /nodes?filters="+url.QueryEscape(filter), nil) {
			names = append(names, n.Description.Hostname)
		}
		return strings.Join(names, " ")
	}
	for filter, want := range map[string]string{
		``:                                      manager + " vault-1 web-1",
		`{"id":["` + web.Id[:9] + `"]}`:         "web-1",
		`{"name":{"va":true,"web":true}}`:       "vault-1 web-1",
		`{"role":["Manager"]}`:                  manager,
		`{"role":["worker"],"name":["w"]}`:      "web-1",
		`{"label":["disk"]}`:                    "vault-1",
		`{"node.label":["disk=ssd"]}`:           "web-1",
		`{"node.label":["warden.zone=pci"]}`:    "vault-1",
		`{"membership":["pending"]}`:            "",
		`{"membership":["accepted"],"name":[]}`: manager + " vault-1 web-1",
	} {
		if got := hostnames(w.client, filter); got != want {
			t.Errorf("nodes(%s) = %q, want %q", filter, got, want)
		}
	}
	if got := hostnames(w.operator("carol"), ""); got != "vault-1" {
		t.Errorf("nodes of a viewer of pci = %q, want vault-1", got)
	}
	if _, body := w.call(`GET /nodes?filters={"name":["x"]}`, nil); string(body) != "[]\n" {
		t.Errorf("an empty list = %q, want []", body)
	}
	w.fails(`GET /nodes?filters={"role":["boss"]}`, nil, 400, "invalid role filter")
	for range 50 { // Of two invalid filters, the error always names the same one.
		w.fails(`GET /nodes?filters={"role":["boss"],"membership":["x"]}`, nil, 400, "invalid membership filter")
	}
	w.fails(`GET /nodes?filters={"zone":["pci"]}`, nil, 400, "invalid filter 'zone'")
	w.operator("carol").fails("GET /nodes/web-1", nil, 404, "node web-1 not found")

	n := ask[swarm.Node](w.reader("task"), "GET /nodes/web-1", nil)
	if n.Status.Addr != web.Ip || n.Status.State != "ready" || n.Description.Platform.Architecture != "x86_64" || n.ManagerStatus != nil {
		t.Errorf("a worker = %+v", n)
	}
}

// An update through Docker's API changes a node's labels, availability and zone, if the caller may
// do so. Posting an inspected spec back changes nothing.
func TestNodeUpdate(t *testing.T) {
	web := workerIn("default", "web")
	web.Labels = map[string]string{"old": "1", "kept": "2"}
	w := newWorld(t, web, operatorRecord("mia", "maintainer:default"), operatorRecord("vic", "viewer:default"))
	read := func() swarm.Node { return ask[swarm.Node](w.client, "GET /nodes/web", nil) }
	stored := func() *api.Node { return w.store.View().Node(web.Id) }

	first := read()
	ask[any](w.client, updateOf(first), first.Spec)
	if got := read().Version; got != first.Version {
		t.Errorf("a spec that was posted back gave version %v, want %v", got, first.Version)
	}

	ask[any](w.operator("mia"), updateOf(first), `{"Availability":"Pause","Labels":{"kept":"2","new":""}}`)
	if n := stored(); !maps.Equal(n.Labels, map[string]string{"kept": "2", "new": ""}) || n.Availability != api.Availability_AVAILABILITY_PAUSE || n.NextZone != "" {
		t.Errorf("after an update, the node = %v", n)
	}
	w.fails(updateOf(first), first.Spec, 500, "update out of sequence")
	w.fails("POST /nodes/web/update", first.Spec, 400, "invalid node version")

	n := read()
	w.fails(updateOf(n), `{"Name":"x","Role":"boss","Availability":"up","Labels":{"warden.zone":""}}`, 400, "Name: ", "Role: ", "Availability: ", "Labels: ")
	w.fails(updateOf(n), `{"Labels":{"warden.zones":"pci"}}`, 400, "warden.zones does not move", "write warden.zone")
	w.operator("vic").fails(updateOf(n), n.Spec, 403, "vic may not")
	w.operator("mia").fails(updateOf(n), `{"Role":"manager"}`, 403, "updating node web: mia may not")
	w.reader("task").fails(updateOf(n), n.Spec, 403, "read-only")

	n.Spec.Labels[dockerspec.ZoneLabel] = "pci"
	w.operator("mia").fails(updateOf(n), n.Spec, 403, "zone pci")
	ask[any](w.client, updateOf(n), n.Spec)
	if _, isStored := stored().Labels[dockerspec.ZoneLabel]; isStored || stored().NextZone != "pci" {
		t.Errorf("after a change of the zone's label, the node = %v, want it to move without the label", stored())
	}
	n = read()
	ask[any](w.client, updateOf(n), n.Spec)
	if stored().NextZone != "pci" {
		t.Errorf("a spec that was posted back has cancelled the move")
	}
}

func TestNodeUpdateSurvivesTheNodesOwnReports(t *testing.T) {
	web := workerIn("default", "web")
	w := newWorld(t, web)
	n := ask[swarm.Node](w.client, "GET /nodes/web", nil)
	reported := api.Clone(w.store.View().Node(web.Id))
	reported.Description.MemoryBytes++
	storetest.Propose(t, w.store, store.Put(reported, reported.Meta.Version))

	n.Spec.Role = swarm.NodeRoleManager
	ask[any](w.client, updateOf(n), n.Spec)
	if got := ask[swarm.Node](w.client, "GET /nodes/web", nil); got.Spec.Role != "manager" || got.ManagerStatus == nil || got.ManagerStatus.Addr != "10.0.0.9:2377" {
		t.Errorf("the promoted node = %+v", got)
	}
}

// lateNodes reports every node as unknown for a number of questions.
type lateNodes struct {
	*cluster
	unknown atomic.Int32
}

func (c *lateNodes) NodeStates(ids []string) []*api.NodeState {
	states := c.cluster.NodeStates(ids)
	if c.unknown.Add(-1) >= 0 {
		for _, st := range states {
			st.Liveness = api.Liveness_LIVENESS_UNKNOWN
		}
	}
	return states
}

func TestPromotionWaitsForANewNode(t *testing.T) {
	w := newWorld(t, workerIn("default", "web"))
	n := ask[swarm.Node](w.client, "GET /nodes/web", nil)
	late := &lateNodes{cluster: w.cluster}
	late.unknown.Store(3)
	w.config.Cluster = late
	w.restart()
	ask[any](w.client, updateOf(n), `{"Role":"manager"}`)
}

func TestManagersCompareVersions(t *testing.T) {
	w := newWorld(t, workerIn("default", "web"))
	control := api.NewControlClient(w.conn)
	_, nodeErr := control.UpdateNode(t.Context(), &api.UpdateNodeRequest{Reference: "web", Version: 99, Availability: api.Availability_AVAILABILITY_DRAIN})
	_, clusterErr := control.UpdateCluster(t.Context(), &api.UpdateClusterRequest{Version: 99, LeafTtlNs: int64(warden.LeafTTLMax)})
	for _, err := range []error{nodeErr, clusterErr} {
		if warden.CodeOf(api.FromError(err)) != warden.CodeConflict {
			t.Errorf("an update of version 99 = %v, want a conflict", err)
		}
	}
}

// untilSettled retries a conflict only while the record's version changes, and gives up with
// errOutOfSequence if it keeps changing.
func TestUntilSettled(t *testing.T) {
	conflict := warden.Errorf(warden.CodeConflict, "", "a conflict")
	for _, c := range []struct {
		name     string
		versions []uint64 // of the attempts that conflict
		want     error
	}{
		{"a record that changes once", []uint64{1}, nil},
		{"another cause", []uint64{1, 1}, conflict},
		{"a record that keeps changing", []uint64{1, 2, 3, 4, 5}, errOutOfSequence},
	} {
		left := c.versions
		got := untilSettled(func() (uint64, error) {
			if len(left) == 0 {
				return 9, nil
			}
			defer func() { left = left[1:] }()
			return left[0], conflict
		})
		if got != c.want {
			t.Errorf("untilSettled(%s) = %v, want %v", c.name, got, c.want)
		}
	}
}

func TestShownSpecsAreBounded(t *testing.T) {
	var s shownSpecs
	for version := range uint64(shownSpecsMax + 1) {
		s.note("id", &api.Meta{Version: version}, json.Number("1"))
	}
	now := &api.Meta{Version: 1000}
	if oldest, next := s.check(0, "id", now, 1), s.check(1, "id", now, 1); oldest == nil || next != nil {
		t.Errorf("check(the two oldest versions) = %v, %v; want only the first to be forgotten", oldest, next)
	}
}

func TestNodeRemoval(t *testing.T) {
	up, down := workerIn("default", "up"), workerIn("default", "down")
	w := newWorld(t, up, down)
	w.cluster.states.Store(down.Id, &api.NodeState{NodeId: down.Id, Liveness: api.Liveness_LIVENESS_DOWN})
	w.fails("DELETE /nodes/up", nil, 400, "removing node up: ", "is not down", "--force")
	w.fails("DELETE /nodes/"+w.self, nil, 400, "cannot remove itself")
	ask[any](w.client, "DELETE /nodes/down", nil)
	ask[any](w.client, "DELETE /nodes/up?force=1", nil)
	w.fails("DELETE /nodes/up", nil, 404, "node up not found")
	if n := len(w.store.View().Tombstones()); n != 2 {
		t.Errorf("%d nodes were evicted, want 2", n)
	}
}

func TestRemovalNotes(t *testing.T) {
	more := removalNotes(&api.RemoveNodeReply{Warnings: []string{"a token is valid"}, Credentials: []*api.HostCredential{{Name: "keyset", State: "replaced"}}})
	if want := []string{"a token is valid", "the host had: keyset: replaced"}; !slices.Equal(more, want) {
		t.Errorf("removalNotes = %q, want %q", more, want)
	}
	got := removalNotes(&api.RemoveNodeReply{Exposures: []*api.Exposure{{SecretName: "db", Version: 2}}, Done: []string{"rotated keys"}, Todo: []string{"rotate db"}})
	if want := []string{"the node could read these secrets: db@2", "done: rotated keys", "to do: rotate db"}; !slices.Equal(got, want) {
		t.Errorf("removalNotes = %q, want %q", got, want)
	}
}
