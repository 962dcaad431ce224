package reads

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// The state changes between the pieces of a list. The list is still sorted, has no record twice,
// and has each record that existed throughout.
func TestPieces(t *testing.T) {
	const seed = 26
	random := rand.New(rand.NewPCG(seed, seed))
	var records []store.Record
	token := storetest.Token(api.Role_ROLE_WORKER)
	var nodes []*api.Node
	var services []*api.Service
	for i := range 350 {
		n := storetest.Node(fmt.Sprintf("node-%d", i/3), token) // three of each name
		nodes, records = append(nodes, n), append(records, n, storetest.Secret(fmt.Sprintf("secret-%d", i)))
	}
	for i := range 260 {
		s := storetest.Service(fmt.Sprintf("service-%d", i), warden.DefaultZone)
		services, records = append(services, s), append(records, s)
	}
	for i := range 1200 { // some three tasks a slot, some slots of up to ten
		s := services[i%3]
		x := storetest.Placed(storetest.Task(s, uint64(1+min(random.IntN(130), random.IntN(130)))), nodes[random.IntN(5)].Id)
		x.Meta = &api.Meta{Version: 1, CreatedNs: int64(random.IntN(3))}
		records = append(records, x)
	}
	comes := map[string]bool{} // and goes
	for _, r := range records {
		comes[r.GetId()] = random.IntN(4) == 0
	}
	for _, n := range nodes[:5] { // of those that tasks are on
		comes[n.Id] = false
	}
	for _, s := range services[:3] {
		comes[s.Id] = false
	}
	views := make([]*store.View, 6)
	for i := range views {
		var objects []*api.Object
		for _, r := range records {
			if comes[r.GetId()] && random.IntN(2) == 0 {
				continue
			}
			r := api.Clone(r)
			if x, ok := r.(*api.Task); ok {
				x.Meta.Index, x.Status = uint64(random.IntN(1000)), &api.TaskStatus{State: api.TaskState_TASK_RUNNING,
					Error: strings.Repeat("x", random.IntN(2000))}
			}
			objects = append(objects, store.Wrap(r))
		}
		views[i] = storetest.New(t, objects...).View()
	}

	for name, r := range map[string]*api.BrowseRequest{
		"nodes": {Kind: api.Kind_KIND_NODE}, "secrets": {Kind: api.Kind_KIND_SECRET},
		"services": {Kind: api.Kind_KIND_SERVICE}, "tasks": {Kind: api.Kind_KIND_TASK},
		"some secrets": {Kind: api.Kind_KIND_SECRET, Filters: []*api.Filter{{Key: "name", Values: []string{"secret-1", "secret-3"}}}},
		"tasks by ID":  {Kind: api.Kind_KIND_TASK, Filters: []*api.Filter{{Key: "id", Values: []string{"a"}}}},
		"given services": {Kind: api.Kind_KIND_SERVICE,
			Services: []string{services[7].Id, services[2].Id, services[7].Id, services[140].Id}},
		"tasks of services":    {Kind: api.Kind_KIND_TASK, Services: []string{services[2].Id, services[0].Id}},
		"tasks on nodes":       {Kind: api.Kind_KIND_TASK, Nodes: []string{nodes[4].Id, nodes[0].Id, nodes[4].Id}},
		"one's tasks on nodes": {Kind: api.Kind_KIND_TASK, Nodes: []string{nodes[4].Id, nodes[0].Id}, Services: []string{services[1].Id}},
	} {
		wanted := func(x store.Record) bool {
			line := &api.Line{Object: store.Wrap(x)}
			kind, _ := store.Unwrap(line.Object)
			s, n := x.GetId(), ""
			if t, ok := x.(*api.Task); ok {
				s, n = t.ServiceId, t.NodeId
			}
			return kind == r.Kind && line.Fits(kind, r.Filters) &&
				(len(r.Services) == 0 || slices.Contains(r.Services, s)) && (len(r.Nodes) == 0 || slices.Contains(r.Nodes, n))
		}
		l, pieces, more := lister{r: r}, 0, true
		var got []store.Record
		for ; more; pieces++ {
			var reply *api.BrowseReply
			if reply, more = l.next(views[pieces%len(views)], pieces == 0); len(reply.Lines) > pieceLines {
				t.Errorf("%s: a piece of %d lines", name, len(reply.Lines))
			}
			for _, line := range reply.Lines {
				_, x := store.Unwrap(line.Object)
				got = append(got, x)
			}
		}
		seen := map[string]int{}
		for i, x := range got {
			if seen[x.GetId()]++; !wanted(x) {
				t.Errorf("%s: has %v", name, x)
			}
			if i > 0 && compare(got[i-1], x) >= 0 {
				t.Errorf("%s: line %d is %v, after %v", name, i, x, got[i-1])
			}
		}
		stay := 0
		for _, x := range records {
			if !wanted(x) || comes[x.GetId()] {
				continue
			}
			if stay++; seen[x.GetId()] != 1 {
				t.Errorf("%s: %v is there %d times, want once", name, x, seen[x.GetId()])
			}
		}
		if stay == 0 || stay > pieceLines && pieces < 2 {
			t.Errorf("%s: %d lines stay in %d pieces: this shows nothing", name, stay, pieces)
		}
	}
}

func compare(a, b store.Record) int {
	name := func(r store.Record) string {
		switch r := r.(type) {
		case *api.Node:
			return r.Hostname + "\x00" + r.Id
		case *api.Secret:
			return r.Name
		case *api.Service:
			return r.Spec.Name
		}
		return ""
	}
	if x, ok := a.(*api.Task); ok {
		return api.CompareTasks(x, b.(*api.Task))
	}
	return strings.Compare(name(a), name(b))
}
