package manager

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/door"
	"warden/store"
	"warden/store/storetest"
)

func TestTheLeaderRemovesEachGrantAtItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := storetest.Cluster(warden.NewID())
		s := storetest.Configured(t, store.Config{ClusterID: cluster.Id, NodeID: warden.NewID()}, store.Wrap(cluster))
		go endGrants(t.Context(), s, store.System("grants", ""), slog.New(slog.DiscardHandler))
		synctest.Wait()
		first, second := time.Now().Add(10*time.Second), time.Now().Add(4*time.Hour+time.Second)
		o := &api.Operator{Id: warden.NewID(), Name: "alice",
			Grants: []*api.Grant{{Role: "admin", EndsNs: second.UnixNano()}, {Role: "auditor"}, {Role: "backup", EndsNs: first.UnixNano()}}}
		storetest.Propose(t, s, store.Put(o, 0))
		const margin = 100 * time.Millisecond
		for i, at := range []time.Time{first.Add(-margin), first.Add(margin), second.Add(-margin), second.Add(margin)} {
			time.Sleep(time.Until(at))
			if got, want := s.View().Operator(o.Id).Grants, []int{3, 2, 2, 1}[i]; len(got) != want {
				t.Errorf("the grants at %s = %s, want %d", at, api.GrantsText(got), want)
			}
		}
	})
}

// The door does not wait for the leader, which may be unable to commit.
func TestTheEndOfAGrantCutsTheConnection(t *testing.T) {
	cluster := storetest.Cluster(warden.NewID())
	s := storetest.Configured(t, store.Config{ClusterID: cluster.Id, NodeID: warden.NewID()}, store.Wrap(cluster))
	now := time.Now()
	end := time.Unix(now.Unix()+3600, 0)
	storetest.Propose(t, s, store.Put(&api.Operator{Id: warden.NewID(), Name: "alice", Subjects: []string{"CN=alice"},
		Grants: []*api.Grant{{Role: "admin", EndsNs: end.UnixNano()}, {Role: "auditor"}}}, 0))
	voucher := door.Voucher{Subject: "CN=alice", NotAfter: now.Add(24 * time.Hour)}
	o, _ := judgeSubject(s.View(), voucher, now)
	if until, err := judgeConnection(s.View(), o, now); err != nil || !until.Equal(end) {
		t.Errorf("judgeConnection before the end = %s, %v, want %s", until, err, end)
	}
	if _, err := judgeConnection(s.View(), o, end); warden.CodeOf(err) != warden.CodeUnavailable {
		t.Errorf("judgeConnection at the end = %v, want a cut", err)
	}
	if o, err := judgeSubject(s.View(), voucher, end); err != nil || o.Grants != "auditor" {
		t.Errorf("a new connection has the grants %q, %v, want auditor", o.Grants, err)
	}
}

// An admin pastes the hint, and the client's certificate chooses the subject.
func TestTheHintAboutAnUnboundSubjectQuotesIt(t *testing.T) {
	cluster := storetest.Cluster(warden.NewID())
	s := storetest.Configured(t, store.Config{ClusterID: cluster.Id, NodeID: warden.NewID()}, store.Wrap(cluster))
	_, err := judgeSubject(s.View(), door.Voucher{Subject: "CN=O'Neil"}, time.Now())
	if got, want := warden.HintOf(err), `'CN=O'\''Neil'`; strings.Count(got, want) != 2 {
		t.Errorf("judgeSubject(CN=O'Neil) has the hint %q, want %s in both commands", got, want)
	}
}
