package plane

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"warden/api"
	"warden/network"
	"warden/network/rules"
	"warden/test/wire"
)

func TestSurveyReportsWhatLasts(t *testing.T) {
	var s survey
	for i, isFound := range "xxx-xxxxx-" {
		var found []*api.NetworkFinding
		if isFound == 'x' {
			found = slices.Repeat([]*api.NetworkFinding{{Class: api.FindingPool}}, api.NetworkFindingsMax+1)
		}
		want := map[int]int{7: api.NetworkFindingsMax, 8: api.NetworkFindingsMax}[i]
		if got := s.lasting(found); len(got) != want {
			t.Errorf("lasting() in round %d has %d faults, want %d", i, len(got), want)
		}
	}
}

func TestSurveyPingsFewPeers(t *testing.T) {
	peers := strings.Split("abcdefghijk", "")
	for silent, want := range map[string]string{
		"":            "[a b c d e f g h i j]",
		"h":           "[a b c d e f g h hi hj]",
		"abcdefghijk": "[a ab abc abcd abcde abcdef abcdefg abcdefgh abcdefgh abcdefgh]",
	} {
		var s survey
		var got []string
		for range 10 {
			due := s.due(peers)
			got = append(got, strings.Join(due, ""))
			s.lasting(testAll(due, func(id string) *api.NetworkFinding {
				if strings.Contains(silent, id) {
					return &api.NetworkFinding{Class: api.FindingSilent, PeerId: id}
				}
				return nil
			}))
		}
		if fmt.Sprint(got) != want {
			t.Errorf("due() with the silent peers %q = %v, want %s", silent, got, want)
		}
	}
}

func TestSurveyFindsAHostWithoutBPF(t *testing.T) {
	wire.NeedRoot(t)
	t.Chdir(t.TempDir())
	rc := unattended(t)
	blind, err := rules.New(rules.Config{NoEgress: true})
	if err != nil {
		t.Fatal(err)
	}
	rc.made.rules.Close()
	rc.made.rules = blind
	give(t, rc, func(*api.NetworkSettings) {})
	if err := rc.open(); err != nil {
		t.Fatal(err)
	}
	found := rc.surveyRound(t.Context(), &survey{})
	if !slices.ContainsFunc(found, func(f *api.NetworkFinding) bool {
		return f.Class == api.FindingUnprotected && strings.Contains(f.Text, "BPF")
	}) {
		t.Errorf("surveyRound() = %v, want the lack of BPF", found)
	}
}

// surveyed returns an unattended reconciler that has set up the host's network.
func surveyed(t testing.TB) *reconciler {
	t.Helper()
	wire.NeedRoot(t)
	t.Chdir(t.TempDir())
	rc := unattended(t)
	give(t, rc, func(*api.NetworkSettings) {})
	if err := rc.open(); err != nil {
		t.Fatal(err)
	}
	return rc
}

// givePeers tells the reconciler of other nodes and their tasks. The nodes have no keys, so a ping
// fails without sending a packet.
func givePeers(t testing.TB, rc *reconciler, nodes, tasksEach int, isReady bool) {
	t.Helper()
	peers := &api.NetworkScope{Id: network.PeersScope(address.Zone), Whole: true}
	tasks := &api.NetworkScope{Id: network.PortsScope(address.Zone), Whole: true}
	for n := range nodes {
		block := fmt.Sprintf("10.%d.%d.", 193+n/256, n%256)
		peers.PutPeers = append(peers.PutPeers,
			&api.NetworkPeer{NodeId: fmt.Sprint("peer", n), Number: uint32(n + 2), Address: block + "1", Blocks: []string{block + "0/24"}})
		for i := range tasksEach {
			tasks.PutTasks = append(tasks.PutTasks,
				&api.TaskEndpoint{TaskId: fmt.Sprint("task", n*tasksEach+i), Address: fmt.Sprint(block, i+2), Ready: isReady})
		}
	}
	err := rc.take(&api.NetworkSet{Index: rc.state.Index + 1, Scopes: []*api.NetworkScope{peers, tasks}})
	if trouble := rc.status.trouble(); err != nil || trouble != "" {
		t.Fatalf("take() = %v, with the trouble %q", err, trouble)
	}
}

// BenchmarkSurvey measures a round without its pings, on a node that may call all tasks of 1,000
// other nodes.
func BenchmarkSurvey(b *testing.B) {
	const nodes = 1000
	for _, tasks := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(tasks), func(b *testing.B) {
			rc, s := surveyed(b), &survey{}
			givePeers(b, rc, nodes, tasks/nodes, true)
			b.ReportAllocs()
			for b.Loop() {
				rc.surveyRound(b.Context(), s)
			}
			if s.last == "" {
				b.Error("no round has chosen a peer")
			}
		})
	}
}

// A peer without a ready task may be down, or may not have opened its tunnel yet.
func TestSurveySkipsPeersWithoutAReadyTask(t *testing.T) {
	rc, s := surveyed(t), &survey{}
	for _, isReady := range []bool{false, true, false} {
		givePeers(t, rc, 1, 1, isReady)
		found := rc.surveyRound(t.Context(), s)
		if got := slices.ContainsFunc(found, func(f *api.NetworkFinding) bool { return f.PeerId == "peer0" }); got != isReady {
			t.Errorf("surveyRound() = %v, want a finding about the peer: %t", found, isReady)
		}
		if got := needed(&rc.state); !slices.Equal(got, []string{"peer0"}) {
			t.Errorf("needed() = %v, want the peer", got)
		}
	}
}

// On hardened hosts, all peers ignore pings. The survey must still reach a peer with a worse fault,
// and its report must then stay the same.
func TestSurveyGoesPastPeersThatIgnorePings(t *testing.T) {
	var peers []string
	for letter := 'a'; letter <= 'z'; letter++ {
		peers = append(peers, string(letter))
	}
	s := &survey{last: "c"}
	for round := range 3 * len(peers) {
		var found []*api.NetworkFinding
		for _, id := range s.due(peers) {
			f := dropped(id)
			if id == "x" {
				f.Class = api.FindingLarge
			}
			found = append(found, f)
		}
		reported := ""
		for _, f := range s.lasting(found) {
			reported += f.PeerId
		}
		if round > len(peers) && reported != "defgx" {
			t.Fatalf("round %d reports the peers %q, want the first four and x", round, reported)
		}
	}
}
