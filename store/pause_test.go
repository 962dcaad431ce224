package store_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store"
	"warden/store/storetest"
)

const tooOld = warden.OldestVersion - 2

// pausedStore returns the store of a cluster that is too old. Of its managers, m1 is upgraded, m2
// and m3 are not, and "demoted" is about to become a worker. The worker w1 is not upgraded.
func pausedStore(t *testing.T, cfg store.Config) *store.Store {
	cfg.ClusterID, cfg.NodeID, cfg.PausesBelowOldest = warden.NewID(), warden.NewID(), true
	cluster := storetest.Cluster(cfg.ClusterID)
	cluster.ApplyVersion = tooOld
	objects := []*api.Object{store.Wrap(cluster), store.Wrap(storetest.Zone(warden.DefaultZone))}
	const manager, worker = api.Role_ROLE_MANAGER, api.Role_ROLE_WORKER
	for _, c := range []struct {
		name          string
		role, desired api.Role
		version       uint32
	}{
		{"m1", manager, manager, warden.ApplyVersion},
		{"m2", manager, manager, tooOld},
		{"m3", manager, manager, tooOld},
		{"demoted", manager, worker, tooOld},
		{"w1", worker, worker, tooOld},
	} {
		objects = append(objects, store.Wrap(&api.Node{Id: warden.NewID(), Hostname: c.name, Zone: warden.DefaultZone,
			Role: c.role, DesiredRole: c.desired, Description: &api.NodeDescription{Hostname: c.name, ApplyVersion: c.version}}))
	}
	return storetest.Configured(t, cfg, objects...)
}

func raiseTo(s *store.Store, version uint32) *api.Operation {
	next := api.Clone(s.View().Cluster())
	next.ApplyVersion = version
	return store.Put(next, next.Meta.Version)
}

func describeAsUpgraded(t *testing.T, s *store.Store, hostname string) {
	t.Helper()
	id, err := s.View().Resolve(api.Kind_KIND_NODE, hostname)
	if err != nil {
		t.Fatal(err)
	}
	d := &api.DescribeNode{NodeId: id, Description: &api.NodeDescription{Hostname: hostname, ApplyVersion: warden.ApplyVersion}}
	storetest.Propose(t, s, &api.Operation{Of: &api.Operation_DescribeNode{DescribeNode: d}})
}

func TestChangesPauseUntilTheRaise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := pausedStore(t, store.Config{})
		change := store.Put(storetest.Zone("pci"), 0)
		refuses := func(op *api.Operation, code warden.Code, ending string) {
			t.Helper()
			before := s.View().Index()
			_, err := s.Propose(t.Context(), storetest.Command(op))
			if warden.CodeOf(err) != code || !strings.HasSuffix(err.Error(), ending) || !strings.Contains(warden.HintOf(err), "warden recover") {
				t.Errorf("Propose() = %v, want [%s], the ending %q and a hint", err, code, ending)
			}
			if s.View().Index() != before {
				t.Error("the refused command is in the log")
			}
		}
		refuses(change, warden.CodeUnsupported, "are upgraded: m2, m3")
		refuses(raiseTo(s, warden.OldestVersion-1), warden.CodeUnsupported, "are upgraded: m2, m3")
		describeAsUpgraded(t, s, "m2")
		refuses(change, warden.CodeUnsupported, "are upgraded: m3")
		describeAsUpgraded(t, s, "m3")
		refuses(change, warden.CodeUnavailable, "until all managers are up")
		storetest.Propose(t, s, raiseTo(s, warden.OldestVersion))
		storetest.Propose(t, s, change)
	})
}

// A reset of the time is a change, so the raise must come first.
func TestAClockThatWasAheadDoesNotPreventTheRaise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ahead atomic.Int64
		ahead.Store(int64(365 * 24 * time.Hour))
		s := pausedStore(t, store.Config{Now: func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }})
		describeAsUpgraded(t, s, "m2")
		ahead.Store(0)
		storetest.Propose(t, s, raiseTo(s, warden.ApplyVersion))
		if _, err := s.Propose(t.Context(), storetest.Command(store.Put(storetest.Zone("pci"), 0))); warden.CodeOf(err) != warden.CodeClock {
			t.Errorf("Propose() after the raise = %v, want [clock]", err)
		}
	})
}
