package scheduler_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"warden"
	"warden/scheduler"
)

var sentence = regexp.MustCompile(`^(the node|volume "\w+") (is|has|lacks|cannot|does not|did not) `)

// TestClass checks that each reason from Place has the class of the last filter that rejected a
// node. The class must not depend on the wording of a constraint, or on where the text is
// truncated.
func TestClass(t *testing.T) {
	away := node("a", func(n *scheduler.Node) { n.Zone = "dmz" })
	var long []scheduler.Constraint // long[i] rejects the node lacking[i]
	var lacking []scheduler.Node
	for i := range 6 {
		long = append(long, must(t, fmt.Sprintf("node.labels.%d!=%s", i, strings.Repeat("x", 200))))
		lacking = append(lacking, node(fmt.Sprint(i), func(n *scheduler.Node) { n.Labels = map[string]string{fmt.Sprint(i): strings.Repeat("x", 200)} }))
	}
	http := scheduler.Port{Protocol: "tcp", Number: 80}
	for _, test := range []struct {
		want  string
		nodes []scheduler.Node
		group scheduler.Group
	}{
		{scheduler.ClassNoNodes, nil, scheduler.Group{}},
		{scheduler.ClassZone, []scheduler.Node{away}, scheduler.Group{}},
		{scheduler.ClassZone, []scheduler.Node{away, node("b", func(n *scheduler.Node) { n.Zone = "z2" }), node("c", func(n *scheduler.Node) { n.Zone = "z3" }),
			node("d", func(n *scheduler.Node) { n.Zone = "z4" })}, scheduler.Group{}},
		{scheduler.ClassSecretZone, []scheduler.Node{away, node("b")}, scheduler.Group{SecretZones: [][]string{{"pci"}}}},
		{scheduler.ClassDown, []scheduler.Node{away, node("b", func(n *scheduler.Node) { n.Ready = false })}, scheduler.Group{}},
		{scheduler.ClassInactive, []scheduler.Node{away, node("b", func(n *scheduler.Node) { n.Active = false })}, scheduler.Group{}},
		{scheduler.ClassAbility, []scheduler.Node{away, node("b")}, scheduler.Group{Needs: scheduler.RunImage}},
		{scheduler.ClassAbility, []scheduler.Node{away, node("b", func(n *scheduler.Node) { n.Trouble = "2 CPUs; 1 node down" })}, scheduler.Group{Needs: scheduler.RunImage}},
		{scheduler.ClassNetwork, []scheduler.Node{away, node("b", func(n *scheduler.Node) { n.NetworkTrouble = "UDP port 51820; taken" })}, scheduler.Group{Needs: scheduler.Connect}},
		{scheduler.ClassNetwork, []scheduler.Node{away, node("b")}, scheduler.Group{Needs: scheduler.ShareHost}},
		{scheduler.ClassPort, []scheduler.Node{away, node("b", func(n *scheduler.Node) { n.Ports = map[scheduler.Port]bool{http: true} })}, scheduler.Group{Ports: []scheduler.Port{{Protocol: "udp", Number: 80}, http}}},
		{scheduler.ClassConstraint, []scheduler.Node{away, node("b")}, scheduler.Group{Constraints: []scheduler.Constraint{must(t, "node.labels.cpu==down")}}},
		{scheduler.ClassConstraint, lacking, scheduler.Group{Constraints: long}},
		{scheduler.ClassMemory, append(lacking, node("b")), scheduler.Group{Constraints: long, MemoryBytes: 99 * gib}},
		{scheduler.ClassVolume, []scheduler.Node{away, node("b"), node("c")}, scheduler.Group{Volumes: []scheduler.Volume{{Name: "data", Home: "b"}, {Name: "wal", Home: "c"}}}},
		{scheduler.ClassVolume, []scheduler.Node{away, node("b", func(n *scheduler.Node) { n.Volumes = map[string]scheduler.VolumeUse{"data": scheduler.VolumeClosed} })}, scheduler.Group{Volumes: []scheduler.Volume{{Name: "data"}}}},
		{scheduler.ClassFull, []scheduler.Node{away, node("b", func(n *scheduler.Node) { n.Tasks = warden.AssignTasksMax })}, scheduler.Group{}},
		{scheduler.ClassCPU, []scheduler.Node{away, node("b")}, scheduler.Group{NanoCPUs: 99e9}},
		{scheduler.ClassCPU, []scheduler.Node{node("b", func(n *scheduler.Node) { n.NanoCPUs = 0 })}, scheduler.Group{NanoCPUs: 1}},
		{scheduler.ClassMemory, []scheduler.Node{away, node("b"), node("c")}, scheduler.Group{MemoryBytes: 99 * gib}},
		{scheduler.ClassMemory, []scheduler.Node{node("b", func(n *scheduler.Node) { n.MemoryBytes = 0 })}, scheduler.Group{MemoryBytes: 1}},
	} {
		test.group.ServiceID, test.group.Zone, test.group.TaskIDs = "s", "default", []string{"t"}
		_, unplaced := scheduler.Place(test.nodes, []scheduler.Group{test.group})
		if len(unplaced) != 1 {
			t.Fatalf("%s: %v is not unplaced", test.want, test.group)
		}
		if got := unplaced[0].Reason; got.Class != test.want || !strings.HasPrefix(got.Text, "no suitable node (") {
			t.Errorf("Place() gives the reason %q, want class %q", got, test.want)
		}
		// Explain's reasons stand alone, so each one needs a subject and a verb.
		for _, v := range scheduler.Explain(test.nodes, test.group) {
			if !sentence.MatchString(v.Why.Text) {
				t.Errorf("Explain() gives the reason %q, want a sentence", v.Why.Text)
			}
		}
	}
}
