package orchestrator_test

import (
	"slices"
	"testing"

	"warden"
	"warden/api"
	"warden/store/storetest"
)

// A volume whose name depends on the node is recorded under its real name, and draws its task back.
func TestVolumesNamedAfterTheirNodes(t *testing.T) {
	b, nodes := volumeBed(t, "a", "b", "c")
	describe := func(name string, version uint32) {
		b.t.Helper()
		d := &api.NodeDescription{Hostname: name, ApplyVersion: version, Executor: "process"}
		b.apply(&api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: &api.DescribeNode{NodeId: nodes[name].Id, Description: d}}})
	}
	describe("a", warden.OldestVersion-1)
	describe("b", warden.OldestVersion-1)
	describe("c", warden.ApplyVersion)
	db := b.service("db", 1, func(s *api.Service) { storetest.Mount(s, "data-{{ .Node.Hostname }}").Spec.Task.Templates = true })
	b.settle()
	b.want(db, "1:assigned@c")
	b.runAll(db)

	describe("a", warden.ApplyVersion)
	b.changeService(db, func(s *api.Service) { s.Spec.Task.Force++ })
	b.later()
	b.endAll()
	b.later()
	b.want(db, "1:assigned@c 1:shutdown@c")
	b.changeService(db, func(s *api.Service) { s.Spec.Replicas = 2 })
	b.later()
	var got []string
	for _, v := range b.s.View().Volumes() {
		got = append(got, v.Name)
	}
	if slices.Sort(got); !slices.Equal(got, []string{"data-a", "data-c"}) {
		t.Errorf("the volumes are %q, want data-a and data-c", got)
	}
}
