package liveness

import (
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

// watched is a table that judges three workers of a real store, under a fake clock.
type watched struct {
	*Table
	t       *testing.T
	store   *store.Store
	workers []string
}

func newWatched(t *testing.T) *watched {
	w := &watched{Table: newTable(), t: t, store: storetest.New(t)}
	token := storetest.Token(api.Role_ROLE_WORKER)
	storetest.Propose(t, w.store, storetest.Genesis(warden.NewID(), warden.NewID())...)
	storetest.Propose(t, w.store, store.Put(token, 0))
	for _, name := range []string{"a", "b", "c"} {
		n := storetest.Node(name, token)
		storetest.Propose(t, w.store, storetest.Join(n)...)
		w.workers = append(w.workers, n.Id)
	}
	w.Begin(time.Now())
	w.run(time.Minute, 3)
	return w
}

// run lets d pass. The first workers answer every second, and answering is their number.
func (w *watched) run(d time.Duration, answering int) {
	for range d / time.Second {
		time.Sleep(time.Second)
		req := &api.ReportRequest{TimeNs: time.Now().UnixNano(), LockState: "unlocked"}
		for _, id := range w.workers[:answering] {
			req.Claims = append(req.Claims, &api.SessionClaim{NodeId: id, SessionId: id, SeenNs: req.TimeNs})
		}
		w.Take("m", req, time.Now())
		w.judge(w.store.View())
	}
}

// want checks the verdict on the last worker.
func (w *watched) want(liveness api.Liveness, absence api.Absence) {
	w.t.Helper()
	id := w.workers[2]
	if got := w.at(id, time.Now()); got != liveness {
		w.t.Fatalf("the worker is %s, want %s", got, liveness)
	}
	if got := w.absence(w.store.View(), id); liveness == api.Liveness_LIVENESS_DOWN && got != absence {
		w.t.Fatalf("the worker has %s, want %s", got, absence)
	}
}

func (w *watched) change(f func(*api.Cluster)) {
	c := api.Clone(w.store.View().Cluster())
	f(c)
	storetest.Propose(w.t, w.store, store.Put(c, c.Meta.Version))
}

func TestWorkerIsDownAfterFourPeriods(t *testing.T) {
	for _, period := range []time.Duration{0, time.Second, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			w := newWatched(t)
			w.change(func(c *api.Cluster) { c.HeartbeatNs = int64(time.Hour) })
			w.run(time.Second, 3)
			w.change(func(c *api.Cluster) { c.HeartbeatNs = int64(period) })
			w.run(time.Minute, 3)
			before := api.Liveness_LIVENESS_READY
			if period == time.Minute {
				before = api.Liveness_LIVENESS_UNKNOWN
			}
			w.run(4*w.store.View().Cluster().Heartbeat()-time.Second, 2)
			w.want(before, 0)
			w.run(time.Second, 2)
			w.want(api.Liveness_LIVENESS_DOWN, api.Absence_ABSENCE_UNSPECIFIED)
		})
	}
}

func TestReleaseEndsTheBrake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatched(t)
		w.run(time.Hour, 0)
		w.want(api.Liveness_LIVENESS_DOWN, api.Absence_ABSENCE_BRAKED)
		w.change(func(c *api.Cluster) { c.BrakeReleasedNs = time.Now().UnixNano() })
		w.run(time.Second, 0)
		w.want(api.Liveness_LIVENESS_DOWN, api.Absence_ABSENCE_UNSPECIFIED)
	})
}

// A node that has passed the offline limit has stopped its tasks, so the brake protects nothing.
func TestOfflineLimitEndsTheBrake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatched(t)
		zone := api.Clone(w.store.View().Zone(warden.DefaultZone))
		zone.OfflineLimitNs = int64(10 * time.Minute)
		storetest.Propose(t, w.store, store.Put(zone, zone.Meta.Version))
		w.run(10*time.Minute+warden.LeaseHold, 0)
		w.want(api.Liveness_LIVENESS_DOWN, api.Absence_ABSENCE_BRAKED)
		w.run(time.Second, 0)
		w.want(api.Liveness_LIVENESS_DOWN, api.Absence_ABSENCE_FINAL)
	})
}

// A node that has passed the offline limit has stopped its tasks, however long the heartbeat is.
func TestOfflineLimitOverrulesALongHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatched(t)
		zone := api.Clone(w.store.View().Zone(warden.DefaultZone))
		zone.OfflineLimitNs = int64(time.Minute)
		storetest.Propose(t, w.store, store.Put(zone, zone.Meta.Version))
		w.change(func(c *api.Cluster) { c.HeartbeatNs = int64(time.Hour) })
		w.run(time.Second, 3)
		w.run(time.Minute+warden.LeaseHold, 2)
		w.want(api.Liveness_LIVENESS_UNKNOWN, 0)
		w.run(time.Second, 2)
		w.want(api.Liveness_LIVENESS_DOWN, api.Absence_ABSENCE_FINAL)
		w.Begin(time.Now()) // In a new term, the node may have had another manager all along.
		w.want(api.Liveness_LIVENESS_UNKNOWN, 0)
	})
}

// The operator has decided about a drained worker, so its silence says nothing about the network.
func TestDrainedWorkerDoesNotCountForTheBrake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWatched(t)
		n := api.Clone(w.store.View().Node(w.workers[1]))
		n.Availability = api.Availability_AVAILABILITY_DRAIN
		storetest.Propose(t, w.store, store.Put(n, n.Meta.Version))
		w.run(time.Minute, 1)
		w.want(api.Liveness_LIVENESS_DOWN, api.Absence_ABSENCE_UNSPECIFIED)
	})
}

// A new leader learns from a task's record how long the task's worker has been silent.
func TestElectionDoesNotRestartTheBrake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, web := newWatched(t), storetest.Service("web", warden.DefaultZone)
		task := storetest.Placed(storetest.Task(web, 1), w.workers[2])
		storetest.Propose(t, w.store, store.Put(web, 0), store.Put(task, 0))
		w.run(warden.NodeDownAfter, 1)
		task = api.Clone(w.store.View().Task(task.Id))
		task.AbsentSinceNs = time.Now().UnixNano()
		storetest.Propose(t, w.store, store.Put(task, task.Meta.Version))
		w.run(brakeTime/2, 1)
		w.Begin(time.Now())
		w.run(brakeTime/2-warden.NodeDownAfter-time.Second, 1)
		w.want(api.Liveness_LIVENESS_DOWN, api.Absence_ABSENCE_BRAKED)
		w.run(time.Second, 1)
		w.want(api.Liveness_LIVENESS_DOWN, api.Absence_ABSENCE_UNSPECIFIED)
	})
}
