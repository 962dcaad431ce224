package dispatcher_test

import (
	"context"
	"crypto/ecdsa"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/ca"
	"warden/store"
	"warden/store/storetest"
)

func (n *node) Identify(_ context.Context, r *api.IdentifyRequest) (*api.IdentifyReply, error) {
	return n.identify(r), nil
}

// withIdentities returns a manager whose node has the task 'a' with an identity and the task 'c'
// without one. Another node has the task 'b'. key returns a key for one of the tasks.
func withIdentities(t *testing.T) (m *manager, key func(task string) *api.TaskKey) {
	own, other := strings.Repeat("n", warden.IDLength), strings.Repeat("o", warden.IDLength)
	a, b, c := task('a', own), task('b', other), task('c', own)
	a.Spec.Identity, b.Spec.Identity = &api.TaskIdentity{}, &api.TaskIdentity{}
	cluster := storetest.WithWorkloadCA(t, &api.Cluster{Id: warden.NewID(), LeafTtlNs: int64(warden.LeafTTLDefault)})
	private, _ := ca.NewKey()
	point, _ := private.Public().(*ecdsa.PublicKey).Bytes()
	return newManager(t, store.Wrap(cluster), store.Wrap(a), store.Wrap(b), store.Wrap(c)),
		func(task string) *api.TaskKey {
			return &api.TaskKey{TaskId: strings.Repeat(task, warden.IDLength), PublicKey: point}
		}
}

func (m *manager) identifyFor(d time.Duration, answer func(*api.IdentifyRequest) *api.IdentifyReply) {
	ctx, cancel := context.WithTimeout(m.t.Context(), d)
	defer cancel()
	m.serve(ctx, &node{identify: answer})
}

func TestI15ANodeGetsSVIDsOnlyForItsOwnTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, key := withIdentities(t)
		var got []*api.TaskSVID
		m.identifyFor(time.Second, func(r *api.IdentifyRequest) *api.IdentifyReply {
			if got = append(got, r.Svids...); len(got) > 0 {
				return &api.IdentifyReply{Settled: true}
			}
			return &api.IdentifyReply{Keys: []*api.TaskKey{key("a"), key("b"), key("c"), key("é"), key("€€€€")}}
		})
		if !slices.EqualFunc(got, []string{"", "no such task", "no identity", "no such task", "no such task"}, func(s *api.TaskSVID, refusal string) bool {
			return strings.HasSuffix(s.Refusal, refusal) && (len(s.Cert) > 0) == (refusal == "")
		}) {
			t.Errorf("the node got %v, want a certificate for the first key only", got)
		}
		if logged := m.log.count("refused a node's request for an SVID"); m.refused != 4 || logged != 1 {
			t.Errorf("%d refusals were counted and %d logged, want 4 and 1", m.refused, logged)
		}
	})
}

func TestANodeGetsTokensOnlyForItsOwnTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, key := withIdentities(t)
		var got []*api.TaskTokens
		m.identifyFor(time.Second, func(r *api.IdentifyRequest) *api.IdentifyReply {
			if got = append(got, r.Tokens...); len(got) > 0 {
				return &api.IdentifyReply{Settled: true}
			}
			return &api.IdentifyReply{TokensDue: []string{key("b").TaskId, key("c").TaskId, "€"}}
		})
		if m.refused != 3 || !slices.EqualFunc(got, []string{"no such task", "no identity", "no such task"}, func(a *api.TaskTokens, refusal string) bool {
			return strings.HasSuffix(a.Refusal, refusal) && len(a.Tokens) == 0
		}) {
			t.Errorf("the node got %v and %d refusals were counted, want three refusals", got, m.refused)
		}
	})
}

func TestANodeCannotAskForEndlessTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := withIdentities(t)
		answers, largest := 0, 0
		m.identifyFor(10*time.Second, func(r *api.IdentifyRequest) *api.IdentifyReply {
			answers, largest = answers+len(r.Tokens), max(largest, len(r.Tokens))
			return &api.IdentifyReply{TokensDue: slices.Repeat([]string{"x"}, warden.IdentityBatchMax+1)}
		})
		if limit := (warden.AudiencesMax + 1) * warden.AssignTasksMax; largest != warden.IdentityBatchMax || answers > limit {
			t.Errorf("the manager gave %d answers, up to %d at once, want at most %d, and %d at once", answers, largest, limit, warden.IdentityBatchMax)
		}
	})
}

func TestNoSVIDWithoutTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, key := withIdentities(t)
		calls := 0
		m.identifyFor(5*time.Second, func(*api.IdentifyRequest) *api.IdentifyReply {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.held, calls = true, calls+1
			return &api.IdentifyReply{Keys: []*api.TaskKey{key("a")}}
		})
		if calls != 1 {
			t.Errorf("the node was called %d times, want no call after the first", calls)
		}
	})
}

func TestANodeCannotKeepItsManagerBusy(t *testing.T) {
	for name, reply := range map[string]*api.IdentifyReply{
		"endless keys": {Keys: slices.Repeat([]*api.TaskKey{{TaskId: "x"}}, 1000)}, "never settled": {}, "always due": {Settled: true, DueNs: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, _ := withIdentities(t)
			calls, answers := 0, 0
			m.identifyFor(time.Minute, func(r *api.IdentifyRequest) *api.IdentifyReply {
				calls, answers = calls+1, answers+len(r.Svids)
				return reply
			})
			if calls < 10 || calls > 200 || answers > 6*warden.AssignTasksMax {
				t.Errorf("%s: the manager made %d calls with %d answers in a minute", name, calls, answers)
			}
		})
	}
}

func TestALaggingManagerUndoesNoStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, _ := withIdentities(t)
		m.lag = 2 * time.Second
		var calls []time.Duration
		start := time.Now()
		m.identifyFor(10*time.Second, func(*api.IdentifyRequest) *api.IdentifyReply {
			calls = append(calls, time.Since(start))
			return &api.IdentifyReply{Settled: true}
		})
		if len(calls) == 0 || calls[0] < m.lag {
			t.Errorf("the node was called after %v, want the first call when the manager has caught up", calls)
		}
	})
}
