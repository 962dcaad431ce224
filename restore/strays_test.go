package restore_test

import (
	"slices"
	"strings"
	"testing"

	"warden/api"
	"warden/restore"
	"warden/store"
	"warden/store/storetest"
)

const (
	noStrays     = api.Strays_STRAYS_NONE
	onNode       = api.Strays_STRAYS_ON_NODE
	onFormerHost = api.Strays_STRAYS_ON_FORMER_HOST
)

func drain(n *api.Node)    { n.Availability = api.Availability_AVAILABILITY_DRAIN }
func activate(n *api.Node) { n.Availability = api.Availability_AVAILABILITY_ACTIVE }

// writer places the task of a new exclusive service on the node, and lets it reach the state.
func (c cluster) writer(name string, n *api.Node, state api.TaskState) *api.Task {
	edit(c, c.View().Zone("default"), func(z *api.Zone) { z.TaskPolicy = &api.TaskPolicy{BindMounts: []string{"/srv"}} })
	s := storetest.Service(name, "default")
	s.Spec.Task.Exclusive = true
	s.Spec.Task.Mounts = []*api.Mount{{Type: api.MountType_MOUNT_TYPE_BIND, Source: "/srv/db", Target: "/db"}}
	task := storetest.Placed(storetest.Task(s, 1), n.Id)
	c.do(store.Put(s, 0), store.Put(task, 0), storetest.Report(task, state))
	return task
}

// move takes the node through the steps of a move to a zone.
func (c cluster) move(n *api.Node, zone string) {
	edit(c, n, func(n *api.Node) { n.NextZone = zone })
	edit(c, n, func(n *api.Node) { n.Zone = zone })
}

func warnsOf(r restore.Report, text string) bool {
	return slices.ContainsFunc(r.Warnings, func(w string) bool { return strings.Contains(w, text) })
}

func TestTheRestoreMarksEachHostThatMayHaveStrays(t *testing.T) {
	c := newCluster(t)
	self := c.View().Managers()[0]
	edit(c, self, activate)
	worker, drained := c.join("worker", api.Role_ROLE_WORKER), c.join("drained", api.Role_ROLE_WORKER)
	removed := c.join("removed", api.Role_ROLE_WORKER)
	active, idle := c.join("z-active", api.Role_ROLE_MANAGER), c.join("z-idle", api.Role_ROLE_MANAGER)
	draining, woken := c.join("z-draining", api.Role_ROLE_MANAGER), c.join("z-woken", api.Role_ROLE_MANAGER)
	c.writer("db", draining, api.TaskState_TASK_RUNNING)
	for _, n := range []*api.Node{drained, idle, draining, woken} {
		edit(c, n, drain)
	}
	c.do(store.Put(storetest.Zone("pci"), 0))
	f := c.backUp()
	edit(c, woken, activate)
	c.move(removed, "pci")
	c.evict(removed)
	newcomer, thief := c.join("newcomer", api.Role_ROLE_WORKER), c.join("thief", api.Role_ROLE_WORKER)
	c.evict(thief)

	in := input(f, c.export(1))
	in.Manager = self
	v, report := prepare(t, in)
	for n, want := range map[*api.Node]api.Strays{self: onFormerHost, worker: onNode, drained: onNode, removed: onNode, active: onNode,
		idle: noStrays, draining: onNode, woken: onNode, newcomer: onNode, thief: onNode} {
		if got := max(v.Node(n.Id).GetStrays(), v.Tombstone(n.Id).GetStrays()); got != want {
			t.Errorf("the mark of %s = %s, want %s", n.Hostname, got, want)
		}
	}
	wantAll(t, map[string]bool{
		"the mark of a node is in its last zone": v.Tombstone(removed.Id).GetZone() == "pci",
		"the mark of a newcomer is in its zone":  v.Tombstone(newcomer.Id).GetZone() == "default",
		"a newcomer is not told to wipe itself":  v.Tombstone(newcomer.Id).GetLeftBehind(),
		"the report names the hosts":             warnsOf(report, "m1, newcomer, thief, z-active, z-draining, z-woken. "),
	})
}

func TestAnIdleManagerHasNoFormerHost(t *testing.T) {
	c := newCluster(t)
	c.writer("db", c.join("w", api.Role_ROLE_WORKER), api.TaskState_TASK_RUNNING)
	_, report := prepare(t, input(c.backUp(), ""))
	wantAll(t, map[string]bool{
		"the manager has no mark":                report.Self.Strays == noStrays,
		"the report asks for no confirmation":    !warnsOf(report, "confirm-off"),
		"the report says what it cannot know of": warnsOf(report, "cannot wait for a host that joined"),
	})
}

func TestTheRestoreGivesUpNoWriter(t *testing.T) {
	c := newCluster(t)
	self := c.View().Managers()[0]
	worker, manager := c.join("w", api.Role_ROLE_WORKER), c.join("z-manager", api.Role_ROLE_MANAGER)
	removed, demoted := c.join("removed", api.Role_ROLE_WORKER), c.join("z-demoted", api.Role_ROLE_MANAGER)
	var running []*api.Task
	for _, n := range []*api.Node{worker, manager, removed, demoted} {
		running = append(running, c.writer("on-"+n.Hostname, n, api.TaskState_TASK_RUNNING))
	}
	unstarted := c.writer("unstarted", worker, api.TaskState_TASK_PREPARING)
	f := c.backUp()
	c.evict(removed)
	c.do(store.Delete(c.View().Service(running[2].ServiceId)))
	edit(c, demoted, func(n *api.Node) { n.Role, n.DesiredRole = api.Role_ROLE_WORKER, api.Role_ROLE_WORKER })
	// The record of a confirmation must not hide the node's keys and zone from the restore.
	c.do(&api.Operation{Of: &api.Operation_ClearNode{ClearNode: &api.ClearNode{NodeId: worker.Id, Off: true}}})

	in := input(f, c.export(1))
	in.Manager = self
	v, _ := prepare(t, in)
	for _, task := range running {
		if got := v.Task(task.Id); !got.Holds() || got.DesiredState != api.TaskState_TASK_RUNNING {
			t.Errorf("task %s is %v, want it unchanged", task.Name(), got.GetStatus())
		}
	}
	wantAll(t, map[string]bool{
		"a task that had not started is told to stop": v.Task(unstarted.Id).DesiredState == api.TaskState_TASK_SHUTDOWN,
		"that task still counts as a writer":          v.Task(unstarted.Id).Holds(),
		"the confirmed node keeps its key":            v.Node(worker.Id).HasKey([32]byte(worker.KeyHash)),
	})
}

// A node changes its zone only after it has reported that it has no task left.
func TestAFinishedMoveProvesTheEndOfAWriter(t *testing.T) {
	c := newCluster(t)
	moved, leaving := c.join("moved", api.Role_ROLE_WORKER), c.join("leaving", api.Role_ROLE_WORKER)
	ended, running := c.writer("a", moved, api.TaskState_TASK_RUNNING), c.writer("b", leaving, api.TaskState_TASK_RUNNING)
	c.do(store.Put(storetest.Zone("pci"), 0))
	f := c.backUp()
	c.do(storetest.Report(ended, api.TaskState_TASK_SHUTDOWN))
	c.move(moved, "pci")
	edit(c, leaving, func(n *api.Node) { n.NextZone = "pci" })

	v, _ := prepare(t, input(f, c.export(1)))
	wantAll(t, map[string]bool{
		"the task of the moved node has ended":     !v.Task(ended.Id).Holds(),
		"the task of the leaving node is a writer": v.Task(running.Id).Holds(),
	})
}
