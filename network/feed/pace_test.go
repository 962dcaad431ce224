package feed

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"warden"
	"warden/api"
	"warden/store/storetest"
)

// TestCrowdHearsOfAdditionsLessOften also checks which changes do not wait.
func TestCrowdHearsOfAdditionsLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		idle := storetest.New(t).Watch()
		defer idle.Close()
		s := newSite(t, 2*crowd)
		var subscribers []*Subscriber
		for id := range s.nodes {
			subscribers = append(subscribers, s.feed.Follow(id, "a", nil, func() {}))
		}
		check := func(what string, want int) {
			t.Helper()
			told := 0
			for _, sub := range subscribers {
				told += min(1, drain(t, sub, nil))
			}
			if told != want {
				t.Errorf("%s: %d nodes got a set, want %d", what, told, want)
			}
		}
		check("at first", len(subscribers))
		for i := range atOnce {
			s.scale(i + 1)
			s.commit()
			check("a task after an idle time", len(subscribers))
		}
		s.scale(atOnce + 1)
		s.putNode(2*crowd, "a", warden.ApplyVersion)
		// The feed's view has the task one index before the feed is told of it.
		early := s.tasks[fmt.Sprint("t", s.made)]
		early.Meta = &api.Meta{Index: s.index + 2}
		s.commit()
		check("one more task, and a new node", 1)
		s.note(api.Kind_KIND_TASK, early.Id)
		s.commit()
		check("the index of that task", 1)
		began := time.Now()
		changes, err := s.feed.await(t.Context(), idle)
		if want := crowdInterval(len(subscribers)); err != nil || time.Since(began) != want {
			t.Errorf("await() = %v after %v, want nil after %v", err, time.Since(began), want)
		}
		s.feed.take(changes)
		check("after the interval", len(subscribers)-1)
		s.scale(1)
		s.commit()
		check("tasks end", len(subscribers))
	})
}
