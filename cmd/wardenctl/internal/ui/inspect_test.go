package ui

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/dockerview"
)

// Every field of the facts is shown, under a name of its own.
func TestFactsView(t *testing.T) {
	check := func(d protoreflect.MessageDescriptor, o dockerview.Object) {
		seen := map[string]bool{}
		for _, m := range o {
			if seen[m.Key] || m.Key == "" || strings.ContainsAny(m.Key, "_ ") {
				t.Errorf("%s shows %q", d.Name(), m.Key)
			}
			seen[m.Key] = true
		}
		if len(o) != d.Fields().Len() {
			t.Errorf("%s shows %d of %d fields", d.Name(), len(o), d.Fields().Len())
		}
	}
	f := &api.Facts{Node: &api.NodeFacts{}, Manager: &api.ManagerFacts{Raft: &api.RaftFacts{}}, Cluster: &api.ClusterFacts{},
		Leader: &api.LeaderFacts{}}
	for _, m := range []protoreflect.Message{f.ProtoReflect(), f.Node.ProtoReflect(), f.Manager.ProtoReflect(), f.Manager.Raft.ProtoReflect(),
		f.Cluster.ProtoReflect(), f.Leader.ProtoReflect(),
		(&api.Histogram{}).ProtoReflect(), (&api.ManagerLock{}).ProtoReflect()} {
		check(m.Descriptor(), MessageView(m))
	}
	if FactsView(nil) != nil {
		t.Error("no facts show as some")
	}
}

// WriteObjects prints the JSON of the golden file, and an empty array for no objects. A bad
// template is a usage error.
func TestInspectOutput(t *testing.T) {
	nodes, states := clitest.Nodes()
	task := clitest.Tasks()[1]
	task.Spec.Secrets = []*api.SecretReference{{SecretId: "sid", SecretName: "db", Version: 2, Target: "password", Mode: 0o400}}
	task.Spec.StopGraceNs = int64(10 * time.Second)
	task.Spec.Restart = api.RestartCondition_RESTART_ON_FAILURE
	task.States = []*api.StateTime{{State: api.TaskState_TASK_PENDING, TimeNs: clitest.Before(time.Minute)},
		{State: api.TaskState_TASK_RUNNING, TimeNs: clitest.Before(59 * time.Second)}}
	var out bytes.Buffer
	if err := WriteObjects(&out, []dockerview.Object{dockerview.Node(nodes[1], states[0], nil), dockerview.Task(task)}, ""); err != nil {
		t.Fatal(err)
	}
	if !json.Valid(out.Bytes()) {
		t.Error("inspect prints no valid JSON")
	}
	clitest.Golden(t, "inspect.json", out.Bytes())

	out.Reset()
	if err := WriteObjects(&out, nil, ""); err != nil || out.String() != "[]\n" {
		t.Errorf("writeObjects(nothing) = %q, %v, want an empty array", out.String(), err)
	}
	for _, format := range []string{"{{.Nonsense}}", "{{.ID", "{{.ID.Deeper}}", "{{nope .}}"} {
		if err := WriteObjects(&out, []dockerview.Object{dockerview.Task(task)}, format); warden.CodeOf(err) != warden.CodeUsage {
			t.Errorf("writeObjects(%q) = %v, want usage", format, err)
		}
	}
}
