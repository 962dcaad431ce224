package discovery

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"warden"
	"warden/test/leaktest"
	"warden/test/testcluster"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// env holds the only variables that a test's source sees.
type env map[string]string

func (e env) get(name string) string { return e[name] }

// patient is for tests on a loaded machine, in which no timeout may pass and nothing may expire.
var patient = timing{server: time.Minute, find: 2 * time.Minute, ttl: 10 * time.Minute, check: 20 * time.Millisecond, leave: time.Minute}

func source(t testing.TB, text string, e env) *Source {
	t.Helper()
	s, err := Parse(text, e.get)
	if err != nil {
		t.Fatalf("Parse(%q) = %v", text, err)
	}
	s.timing = patient
	return s
}

// has returns an error unless the source has exactly these addresses, in any order.
func has(s *Source, want ...string) error {
	got, err := s.Find(context.Background())
	if len(want) == 0 && warden.CodeOf(err) == warden.CodeNotFound {
		return nil
	}
	if slices.Sort(got); err != nil || !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		return fmt.Errorf("Find(%s) = %q, %v, want %q", s, got, err, want)
	}
	return nil
}

func wantAddresses(t testing.TB, s *Source, want ...string) {
	t.Helper()
	if err := has(s, want...); err != nil {
		t.Error(err)
	}
}

func awaitAddresses(t testing.TB, s *Source, want ...string) {
	t.Helper()
	testcluster.Await(t, 3*time.Minute, func() error { return has(s, want...) })
}
