package orchestrator

import (
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

func TestSlotSetAgreesWithAMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s, model, number := slotSet{}, map[uint64]bool{}, rapid.Uint64Range(0, 200)
		for range 5 {
			for n, last := number.Draw(t, "first"), number.Draw(t, "last"); n <= last; n++ {
				s.add(n)
				model[n] = true
			}
			n := number.Draw(t, "dropped")
			s.drop(n)
			delete(model, n)
		}
		if got, want := slices.Collect(s.all), slices.Sorted(maps.Keys(model)); !slices.Equal(got, want) || s.size != len(want) {
			t.Fatalf("all = %v with size %d, want %v", got, s.size, want)
		}
		for n := range uint64(202) {
			want := n
			for model[want] {
				want++
			}
			if got := s.skip(n); got != want {
				t.Fatalf("skip(%d) = %d, want %d", n, got, want)
			}
		}
	})
}
