package dashboard

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/control"
	"warden/store"
	"warden/store/storetest"
	"warden/test/localtest"
)

const fullNodes, fullServices, fullTasks = 1_000, 200, 10_000

// present stands in for the sessions of a thousand daemons: it says that every node is ready.
type present struct{ control.Cluster }

func (present) NodeStates(ids []string) (states []*api.NodeState) {
	for _, id := range ids {
		states = append(states, &api.NodeState{NodeId: id, Liveness: api.Liveness_LIVENESS_READY, Reachable: true, Raft: "voter"})
	}
	return states
}

func (present) Managers() *api.ManagerList                     { return &api.ManagerList{} }
func (present) AwaitManagers(context.Context, uint64) []string { return nil }

// fullSize serves a real Control over a real store, which has 1,000 workers in two zones and 10,000
// running tasks. It returns the socket, the store, and the last task of the last worker.
func fullSize(t testing.TB) (socket string, s *store.Store, last *api.Task) {
	t.Helper()
	needChromium(t)
	clusterID, self := warden.NewID(), warden.NewID()
	var objects []*api.Object
	for _, o := range storetest.Genesis(clusterID, self) {
		objects = append(objects, o.GetPut().GetObject())
	}
	add := func(r store.Record) { objects = append(objects, store.Wrap(r)) }
	for _, zone := range []string{"east", "west"} {
		add(storetest.Zone(zone))
		var nodes []*api.Node
		for i := range fullNodes / 2 {
			nodes = append(nodes, storetest.Node(fmt.Sprintf("%s-%d", zone, i+1), &api.Token{Role: api.Role_ROLE_WORKER, Zone: zone}))
			nodes[i].LeafNotBeforeNs = time.Now().UnixNano()
			nodes[i].LeafNotAfterNs = time.Now().Add(90 * 24 * time.Hour).UnixNano()
			add(nodes[i])
		}
		for i := range fullServices / 2 {
			secret := storetest.Secret(fmt.Sprintf("%s-key-%d", zone, i+1), zone)
			service := storetest.Service(fmt.Sprintf("%s-app-%d", zone, i+1), zone, storetest.Reference(secret))
			service.Spec.Replicas = fullTasks / fullServices
			add(secret)
			add(storetest.SecretVersion(secret, 1))
			add(service)
			for slot := range service.Spec.Replicas {
				// The services take turns, so that each node gets ten different ones.
				last = storetest.Placed(storetest.Task(service, slot+1), nodes[int(slot)*10+i/10].Id)
				last.Status = &api.TaskStatus{State: api.TaskState_TASK_RUNNING, TimeNs: 1}
				add(last)
			}
		}
	}
	s = storetest.Open(t, clusterID, self, objects...)

	socket = filepath.Join(t.TempDir(), "sock")
	l, err := net.Listen("unix", socket)
	check(t, err)
	server := grpc.NewServer()
	manager := control.New(control.Config{NodeID: self, ClusterID: clusterID, Store: s, Cluster: present{}, Logger: slog.New(slog.DiscardHandler)})
	api.RegisterControlServer(server, manager.As(&api.Actor{Kind: "uid", Name: "0", Via: self}))
	api.RegisterLocalServer(server, localtest.CurrentDaemon{})
	go server.Serve(l) // ends with Stop
	t.Cleanup(server.Stop)
	return socket, s, last
}

// TestThousandNodes: each view draws only a part of a large cluster, and the rest can be reached.
func TestThousandNodes(t *testing.T) {
	socket, s, last := fullSize(t)
	p := open(t, atSocket(t, socket))
	p.see(".figures", "Tasks running 10,000 of 10,000")
	p.see(".entries", "Ready") // Autolock is off, so the manager is listed with its health.
	for _, view := range views {
		p.visit(view)
		if got := eval[int](p, `() => document.querySelectorAll('*').length`); got > fullTasks/2 {
			t.Errorf("the view %s has %d elements, want at most %d", view, got, fullTasks/2)
		}
		p.shot("full-size-" + view)
	}

	p.visit("nodes")
	eval[bool](p, `() => (scrollTo(0, 1e9), true)`)
	p.see(".cell", "west-500 Ready 10 tasks$")
	p.holds(`document.querySelectorAll('.cell').length < 400`)
	storetest.Propose(t, s, storetest.Report(last, api.TaskState_TASK_FAILED))
	p.see(".cell", "west-500 Ready (9 tasks|10 tasks, 1 not running)$")

	p.search("west-499")
	p.see(".card", `^west-499 Worker Ready west-app-81\.50 `)

	// The focus leads on into rows that were not drawn at first.
	p.visit("theft")
	p.see("#view tbody th", "east-23$")
	eval[bool](p, `() => ([...document.querySelectorAll('#view tbody a')].at(-1).focus(), true)`)
	p.see("#view tbody th", "east-47")
	p.press(kb.Tab)
	p.see(":focus", "^east-24$")

	// The Back button returns to the same rows.
	eval[bool](p, `() => (document.querySelector('[data-block$=" 480"]').scrollIntoView(), true)`)
	p.follow("east-485")
	p.see("h1", "^If east-485 were stolen$")
	eval[bool](p, `() => (history.back(), true)`)
	p.see("#view tbody th", "east-485")
}

// BenchmarkFirstPicture measures the time from opening a one-time address to the first frame with
// the overview of 1,000 nodes and 10,000 tasks, and the time from there to the frame with the
// nodes. In "cold", wardenctl has only just printed its address. In "warm", it has served another
// tab.
//
// Chromium is already running, and has no GPU. A real store answers, but no agents are connected.
// The goal is 1 s.
func BenchmarkFirstPicture(b *testing.B) {
	socket, _, _ := fullSize(b)
	c := atSocket(b, socket)
	measure := func(b *testing.B, dashboard func() *command) {
		var first, nodes float64
		for b.Loop() {
			c := dashboard()
			p := newTab(b, c.origin)
			p.expect("net::ERR_") // The command may end before the tab.
			p.do(chromedp.Navigate(c.address(b)))
			times := eval[[]float64](p, p.script("first.js"))
			first, nodes = first+times[0], nodes+times[1]
			p.do(chromedp.Navigate("about:blank"))
		}
		b.ReportMetric(first*float64(time.Millisecond)/float64(b.N), "ns/op")
		b.ReportMetric(nodes/float64(b.N), "ms/nodes-view")
	}
	b.Run("warm", func(b *testing.B) {
		open(b, c)
		measure(b, func() *command { return c })
	})
	b.Run("cold", func(b *testing.B) {
		measure(b, func() *command {
			c.end()
			c = atSocket(b, socket)
			return c
		})
	})
}
