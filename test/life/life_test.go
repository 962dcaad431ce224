package life

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"warden/test/bed"
	"warden/test/leaktest"
)

func TestMain(m *testing.M) { bed.Main(); leaktest.Main(m) }

const (
	// lifeVar names the environment variable that says for how long TestLife draws new years.
	lifeVar = "WARDEN_LIFE"
	// eventsVar names the environment variable that replaces the drawn episodes of TestLife, for
	// example "full disk + wrong clock for 8s, remove a host for 0s".
	eventsVar = "WARDEN_LIFE_EVENTS"

	episodesOfAYear = 24
)

// holds are the lengths, in seconds, for which the events of a drawn episode may overlap.
var holds = []time.Duration{1, 1, 8, 11, 13, 16, 25, 60}

// TestYear has fixed episodes, and draws only their details.
func TestYear(t *testing.T) {
	s := newStory(t)
	s.tell("the wrong file + no zone + a hasty drain for 0s")
	// A silent node is down after 12 s.
	s.tell("cut the managers off + remove an operator for 16s")
	s.tell("unplug the database + wrong clock + stop the log receiver + widen the egress list for 16s")
	s.tell("back up the database + reboot the database + full disk + reboot a manager + the managers' clocks jump for 1s")
	s.tell("rotate secrets + a hundred days + remove the host of the database for 0s")
	s.tell("reload a firewall + move the database for 0s")
	s.tell("rotate the root CA + rotate the workload CA + evict a guarded host for 0s")
	// The end of the thefts rotates the application's password, whose file stays as it is.
	s.tell("evict a manager + lose all managers + end the thefts + restore the database + a bad release for 0s")
	s.sabotage()
}

// A cluster must pass the checks of each episode of one to three drawn events, until the duration
// in lifeVar is over. eventsVar replaces the draw with given episodes.
func TestLife(t *testing.T) {
	if os.Getenv(lifeVar) == "" {
		t.Skipf("%s is not set: `make life` runs it", lifeVar)
	}
	d, err := time.ParseDuration(os.Getenv(lifeVar))
	if err != nil {
		t.Fatal(err)
	}
	end := time.Now().Add(d)
	for year := 1; time.Now().Before(end) && !t.Failed(); year++ {
		t.Run(fmt.Sprint(year), func(t *testing.T) {
			s := newStory(t)
			if list := os.Getenv(eventsVar); list != "" {
				for episode := range strings.SplitSeq(list, ",") {
					s.tell(episode)
				}
				return
			}
			for i := 0; i < episodesOfAYear && time.Now().Before(end); i++ {
				drawn := make([]event, 1+s.b.Rand.IntN(3))
				for i := range drawn {
					drawn[i] = pick(s.b.Rand, events)
				}
				s.episode(pick(s.b.Rand, holds)*time.Second, drawn...)
			}
		})
	}
}

// tell runs an episode that is written as in the timeline: "full disk + wrong clock for 8s".
func (s *story) tell(episode string) {
	s.t.Helper()
	names, length, _ := strings.Cut(episode, " for ")
	hold, err := time.ParseDuration(length)
	if err != nil {
		s.t.Fatalf("the episode %q does not end like \" for 8s\": %v", episode, err)
	}
	var found []event
	for name := range strings.SplitSeq(names, "+") {
		i := slices.IndexFunc(events, func(e event) bool { return e.name == strings.TrimSpace(name) })
		if i < 0 {
			s.t.Fatalf("no event is named %q", name)
		}
		found = append(found, events[i])
	}
	s.episode(hold, found...)
}
