package dashboard

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/internal/clients/finding"
)

func TestRowsOfFindings(t *testing.T) {
	c, victim := &api.Cluster{}, &api.Node{Id: warden.NewID(), Hostname: "w1"}
	n := &api.Node{Id: warden.NewID(), Hostname: clusterhealth.AboutNode(victim) + ": x"}
	state := &api.NodeState{NodeId: n.Id, Message: "copied" + clusterhealth.RemoveStolen(n.Id)}
	for found, want := range map[*api.Finding]string{
		finding.DownWithSecrets.New(victim, "down", "db"): "node w1 is down, " +
			"and may still have these secrets: db | node rm --compromised --rotate " + victim.Id,
		finding.NodeKeyCopied.New(n, "copied", clusterhealth.RemoveStolen(n.Id)): n.Hostname + ": copied | node rm --compromised --rotate " + n.Id,
		finding.IssuingExposed.New(c.HowToRotateIssuing()):                       "a removed manager knows the key of the issuing CA | swarm ca --rotate-issuing",
		finding.AutolockOff.New():                                                "autolock is off: a manager's disk can be read without a key | swarm update --autolock",
		finding.RoundFailed.New("job", "round has", "its output"): "job job: the last round has failed" +
			" | service logs --tail 50 job | service update --force job",
		finding.UpdatePaused.New("web", "its output", "roll back"): "",
	} {
		status := &api.StatusReply{Findings: finding.List{found}}
		s := &scene{records: records{cluster: c, status: status, nodes: map[string]*api.Node{n.Id: n, victim.Id: victim}},
			states: map[string]*api.NodeState{n.Id: state}}
		var got string
		for _, row := range s.findingRows(nil) {
			got += row.(findingRow).Text
			for _, st := range row.(findingRow).Steps {
				got += " | " + strings.TrimPrefix(st.Command, "wardenctl ")
			}
		}
		if got != want {
			t.Errorf("findingRows(%v) = %q, want %q", status, got, want)
		}
	}
}

func TestAnOlderWorkerShowsAsWaiting(t *testing.T) {
	n := &api.Node{Id: "w1", Role: api.Role_ROLE_WORKER, DesiredRole: api.Role_ROLE_WORKER,
		Description: &api.NodeDescription{ApplyVersion: warden.OldestVersion - 1}}
	for liveness, want := range map[api.Liveness]string{api.Liveness_LIVENESS_READY: "waiting", api.Liveness_LIVENESS_DOWN: "down"} {
		s := &scene{states: map[string]*api.NodeState{n.Id: {Liveness: liveness}}}
		if row := s.nodeRow(n); row.State != want || strings.Contains(row.Message, "upgrade") != (want == "waiting") {
			t.Errorf("nodeRow(an older worker that is %s) = %+v, want the state %s", liveness.Word(), row, want)
		}
	}
}
