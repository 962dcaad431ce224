package control_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/control"
	"warden/store"
	"warden/store/storetest"
)

// honestUsage is the answer of a node whose tasks have each used one core for the given number of
// seconds.
func honestUsage(v *store.View, nodeID string, seconds int64) *api.NodeUsage {
	u := &api.NodeUsage{ReadNs: seconds * 1e9}
	for _, t := range v.TasksByNode(nodeID) {
		u.Tasks = append(u.Tasks, &api.TaskUsage{TaskId: t.Id, CpuNanos: new(uint64(seconds * 1e9)), MemoryBytes: new(uint64(100)),
			MemoryKills: new(uint64(1)), SentBytes: new(uint64(seconds * 1000))})
	}
	return u
}

// metered is a cluster in which the nodes a and b of zone pci each run a task of web, and node c of
// zone lab runs the task of db.
type metered struct {
	staffed
	began time.Time
	mu    sync.Mutex // guards the fields below
	asked map[string]int
	// twist changes the answer of node a.
	twist func(context.Context, *api.NodeUsage) error
}

func inMetered(t *testing.T, test func(*testing.T, *metered)) {
	synctest.Test(t, func(t *testing.T) {
		web, db := storetest.Service("web", "pci"), storetest.Service("db", "lab")
		records := []store.Record{web, db}
		for i, s := range []*api.Service{web, web, db} {
			n := worker("abc"[i : i+1])
			n.Zone = s.Spec.Task.Zone
			task := storetest.Placed(storetest.Task(s, uint64(i%2+1)), n.Id)
			task.Status.State = api.TaskState_TASK_RUNNING
			records = append(records, n, task)
		}
		w := &metered{staffed: newStaffed(t, records...), began: time.Now().Add(-time.Minute), asked: map[string]int{}}
		w.config.NodeUsage = func(ctx context.Context, nodeID string) (*api.NodeUsage, error) {
			v := w.store.View()
			name, u := v.Node(nodeID).Hostname, honestUsage(v, nodeID, int64(time.Since(w.began).Seconds()))
			w.mu.Lock()
			w.asked[name]++
			twist := w.twist
			w.mu.Unlock()
			if name == "a" && twist != nil {
				return u, twist(ctx, u)
			}
			return u, nil
		}
		w.Server = control.New(w.config)
		test(t, w)
	})
}

// usage returns the replies by host name.
func (w *metered) usage(who *api.Actor, r *api.UsageRequest) (map[string]*api.NodeUsage, error) {
	replies := map[string]*api.NodeUsage{}
	err := w.As(who).Usage(r, &stream[api.NodeUsage]{ctx: w.t.Context(), send: func(u *api.NodeUsage) error {
		replies[u.Hostname] = u
		return nil
	}})
	return replies, api.FromError(err)
}

// Usage answers for the requested services, tasks and nodes, within the caller's zones.
func TestUsageSelects(t *testing.T) {
	t.Parallel()
	inMetered(t, func(t *testing.T, w *metered) {
		index, dbTask := w.store.View().Index(), w.store.View().TasksByService(w.store.View().ServiceByName("db").Id)[0].Id
		for _, c := range []struct{ who, references, nodes, want string }{
			{"vic", "", "", "a a:web.1 b b:web.2 pci-1"},
			{"dana", "", "", "a a:web.1 b b:web.2 c c:db.1 lab-1 pci-1"},
			{"dana", "web web " + dbTask, "", "a a:web.1 b b:web.2 c c:db.1"},
			{"dana", "web", "b c", "b b:web.2"},
			{"dana", "", "c pci-1 c", "c c:db.1 pci-1"},
			{"dana", "pci-web", "", ""},
		} {
			replies, err := w.usage(staffActor(c.who), &api.UsageRequest{References: strings.Fields(c.references), Nodes: strings.Fields(c.nodes)})
			var got []string
			for name, u := range replies {
				got = append(got, name)
				for _, task := range u.Tasks {
					if task.GetMemoryBytes() == 100 {
						got = append(got, name+":"+task.Name)
					}
				}
			}
			if slices.Sort(got); err != nil || strings.Join(got, " ") != c.want {
				t.Errorf("Usage(%+v) = %q, %v", c, got, err)
			}
		}
		if got, want := fmt.Sprint(w.asked), "map[a:1 b:1 c:1]"; got != want || w.store.View().Index() != index {
			t.Errorf("the nodes were asked %s times, want %s and no change of the state", got, want)
		}
		for _, r := range []*api.UsageRequest{{References: []string{"db"}}, {References: []string{dbTask}}, {Nodes: []string{"c"}}} {
			_, err := w.usage(staffActor("vic"), r)
			wantError(t, fmt.Sprintf("Usage(%v) of another zone", r), err, warden.CodeNotFound)
		}
		_, err := w.usage(staffActor("nobody"), &api.UsageRequest{})
		wantError(t, "Usage() without a grant", err, warden.CodeDenied)
		_, err = w.usage(root, &api.UsageRequest{References: slices.Repeat([]string{"web"}, 1001)})
		wantError(t, "Usage(1,001 references)", err, warden.CodeInvalid, "at most 1000")
	})
}

func TestUsageOfABadNode(t *testing.T) {
	t.Parallel()
	type twist = func(*metered, context.Context, *api.NodeUsage) error
	lie := func(f func(*api.NodeUsage, *api.TaskUsage)) twist {
		return func(_ *metered, _ context.Context, u *api.NodeUsage) error { f(u, u.Tasks[0]); return nil }
	}
	fail := func(code warden.Code) twist {
		return func(*metered, context.Context, *api.NodeUsage) error { return warden.Errorf(code, "", "\x1b[2J") }
	}
	for _, c := range []struct {
		want  string
		twist twist
	}{
		{"a task of another node", func(w *metered, _ context.Context, u *api.NodeUsage) error {
			u.Tasks = append(u.Tasks, &api.TaskUsage{TaskId: w.tasks["lab-web"]})
			return nil
		}},
		{"a task twice", lie(func(u *api.NodeUsage, t *api.TaskUsage) { u.Tasks = append(u.Tasks, t) })},
		{"more than 4096 tasks", lie(func(u *api.NodeUsage, _ *api.TaskUsage) { u.Tasks = slices.Repeat(u.Tasks, 4097) })},
		{"without a valid ID", lie(func(_ *api.NodeUsage, t *api.TaskUsage) { t.TaskId = "\x1b[2J" })},
		{"no time", lie(func(u *api.NodeUsage, _ *api.TaskUsage) { u.ReadNs = -1 })},
		{"higher than on any machine", lie(func(_ *api.NodeUsage, t *api.TaskUsage) { *t.MemoryBytes = 1 << 60 })},
		{"higher than on any machine", lie(func(_ *api.NodeUsage, t *api.TaskUsage) { *t.SentBytes = 1 << 63 })},
		{"gone back", lie(func(_ *api.NodeUsage, t *api.TaskUsage) { *t.CpuNanos = 1 })},
		{"gone back", lie(func(_ *api.NodeUsage, t *api.TaskUsage) { *t.MemoryKills = 0 })},
		{"more processor time", lie(func(u *api.NodeUsage, t *api.TaskUsage) { u.ReadNs, *t.CpuNanos = 1<<60, 1<<60 })},
		{"more processor time", lie(func(u *api.NodeUsage, _ *api.TaskUsage) { u.ReadNs -= 2e9 - 1 })},
		{"too large", fail(warden.CodeTooLarge)},
		{"waits for an upgrade", fail(warden.CodeUnsupported)},
		{"no session", fail(warden.CodeUnavailable)},
		{"answered with an error", fail(warden.CodeInternal)},
		{"within 3s", func(_ *metered, ctx context.Context, _ *api.NodeUsage) error { <-ctx.Done(); return ctx.Err() }},
		// These answers are possible.
		{"", lie(func(_ *api.NodeUsage, t *api.TaskUsage) { *t.SentBytes = 0 })},
		{"", lie(func(u *api.NodeUsage, _ *api.TaskUsage) {
			u.Tasks = append(u.Tasks, &api.TaskUsage{TaskId: warden.NewID()})
		})},
		{"", lie(func(u *api.NodeUsage, t *api.TaskUsage) { u.Hostname, u.Error, t.Name = "b", "forged", "forged" })},
	} {
		inMetered(t, func(t *testing.T, w *metered) {
			first, _ := w.usage(root, &api.UsageRequest{})
			time.Sleep(api.UsagePeriod)
			w.twist = func(ctx context.Context, u *api.NodeUsage) error { return c.twist(w, ctx, u) }
			got, err := w.usage(root, &api.UsageRequest{})
			if err != nil {
				t.Fatalf("%q: Usage() = %v", c.want, err)
			}
			a, b := got["a"], got["b"]
			if !strings.Contains(a.Error, c.want) || (a.Error == "") != (c.want == "") || !warden.Printable(a.Error) ||
				len(a.Tasks) != 1 || a.Tasks[0].Name != "web.1" || (a.Tasks[0].MemoryBytes == nil) != (c.want != "") {
				t.Errorf("Usage() = %v for the bad node, want its one task and the error %q", a, c.want)
			}
			if r := b.Rates(first["b"], b.Tasks[0].TaskId); b.Error != "" || *r.Cores != 1 || *r.Sent != 1000 || r.Received != nil {
				t.Errorf("%q: Usage() = %v for the honest node, after %v", c.want, b, first["b"])
			}
		})
	}
}

// However many callers there are, a node is asked once per api.UsagePeriod. A caller who asks too
// often is slowed down, and other callers are not.
func TestUsageIsShared(t *testing.T) {
	t.Parallel()
	inMetered(t, func(t *testing.T, w *metered) {
		w.twist = func(context.Context, *api.NodeUsage) error { time.Sleep(time.Second); return nil }
		var callers sync.WaitGroup
		for range 300 {
			callers.Go(func() {
				if got, err := w.usage(staffActor("vic"), &api.UsageRequest{}); err != nil || got["a"].GetReadNs() == 0 {
					t.Errorf("Usage() = %v, %v", got, err)
				}
			})
		}
		callers.Wait()
		if time.Sleep(time.Hour); w.asked["a"] != 1 {
			t.Errorf("300 callers and an idle hour made %d calls to a node, want 1", w.asked["a"])
		}
		w.twist = nil
		took := func(who string, calls int) time.Duration {
			began := time.Now()
			for range calls {
				_, _ = w.usage(staffActor(who), &api.UsageRequest{})
			}
			return time.Since(began)
		}
		if greedy, other := took("vic", 5000), took("dana", 1); greedy < time.Second || other != 0 {
			t.Errorf("5,000 calls took %v, and another operator's call %v; want only the first to wait", greedy, other)
		}
	})
}
