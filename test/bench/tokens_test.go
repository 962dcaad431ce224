package bench

import (
	"testing"
	"time"

	"warden"
	"warden/api"
)

const audience = "sts.amazonaws.com"

// Renewed counts the tasks whose token has changed since the last call that had mark set.
func (n *Nodes) Renewed(mark bool, count *int) error {
	for _, x := range n.all {
		x.mu.Lock()
		for _, t := range x.tasks {
			if token := t.identity.Tokens[audience]; token != t.token {
				if *count++; mark {
					t.token = token
				}
			}
		}
		x.mu.Unlock()
	}
	return nil
}

// BenchmarkTokens has 10,000 tasks with one audience on 100 nodes, and one manager. s/start is from
// the creation of the service until the store shows all its tasks running. s/renewal is from a
// change of the issuer until every task has a new token. entries/renewal counts the entries of the
// raft log after the entry for that change. Limit: one RSA signature for each task, on all
// processors but one.
//
// The nodes write no files. The goals are 15 s and no entry.
func BenchmarkTokens(b *testing.B) {
	const nodes, tasks = 100, 10_000
	f, c := newFleet(b), newCluster(b, 1)
	f.join(c, nodes, 64, true)
	f.open()
	c.awaitReady(f.ids)
	s, figures := c.leader().m.Store(), map[string][]float64{}
	call[api.ChangeReply](c, api.Control_UpdateZone_FullMethodName, &api.UpdateZoneRequest{Reference: warden.DefaultZone, AudiencesAdd: []string{audience}})
	renewed := func(mark bool) (count int) {
		f.call("Renewed", mark, &count)
		return count
	}
	for b.Loop() {
		r := withIdentity(service("tokens", tasks, "host"))
		r.Spec.Task.Identity.Audiences = []string{audience}
		start := time.Now()
		id := call[api.ChangeReply](c, api.Control_CreateService_FullMethodName, r).GetId()
		c.awaitTasks(id, tasks, running)
		figures["s/start"] = append(figures["s/start"], time.Since(start).Seconds())
		if got := renewed(true); got != tasks {
			b.Fatalf("%d tasks have started with a token, want %d", got, tasks)
		}
		// The end of the rollout is an entry of its own.
		await(b, "the rollout has ended", func() bool { return !s.View().Service(id).GetUpdateStatus().GetState().Ongoing() })

		start = time.Now()
		changed := call[api.ChangeReply](c, api.Control_UpdateCluster_FullMethodName,
			&api.UpdateClusterRequest{IdentityIssuer: new("https://example.org/" + warden.NewID())})
		await(b, "all tasks have a new token", func() bool {
			<-time.After(50 * time.Millisecond) // Counting takes processor time from the signer.
			return renewed(false) == tasks
		})
		figures["s/renewal"] = append(figures["s/renewal"], time.Since(start).Seconds())
		figures["entries/renewal"] = append(figures["entries/renewal"], float64(s.View().Index()-changed.GetIndex()))
		call[api.ChangeReply](c, api.Control_RemoveService_FullMethodName, &api.ReferenceRequest{Reference: r.Spec.Name})
		c.awaitGone()
	}
	for unit, values := range figures {
		b.ReportMetric(median(values), unit)
	}
}
