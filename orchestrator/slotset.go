package orchestrator

import (
	"maps"
	"math/bits"
	"slices"
)

// slotSet is a set of slot numbers. The zero value is empty.
type slotSet struct {
	words map[uint64]uint64 // bit n%64 of words[n/64] stands for the number n
	size  int
}

func (s *slotSet) add(n uint64) { s.store(n/64, s.words[n/64]|1<<(n%64)) }

func (s *slotSet) drop(n uint64) {
	if word := s.words[n/64]; word != 0 {
		s.store(n/64, word&^(1<<(n%64)))
	}
}

func (s *slotSet) store(at, word uint64) {
	if s.words == nil {
		s.words = make(map[uint64]uint64)
	}
	s.size += bits.OnesCount64(word) - bits.OnesCount64(s.words[at])
	if s.words[at] = word; word == 0 {
		delete(s.words, at)
	}
}

// skip returns the lowest number from n on that is not in the set.
func (s *slotSet) skip(n uint64) uint64 {
	for {
		run := bits.TrailingZeros64(^(s.words[n/64] >> (n % 64)))
		if run == 0 {
			return n
		}
		n += uint64(run)
	}
}

// all yields the numbers in ascending order.
func (s *slotSet) all(yield func(uint64) bool) {
	for _, at := range slices.Sorted(maps.Keys(s.words)) {
		for word := s.words[at]; word != 0; word &= word - 1 {
			if !yield(at*64 + uint64(bits.TrailingZeros64(word))) {
				return
			}
		}
	}
}

// lowest returns the count lowest numbers, or all numbers if the set has fewer.
func (s *slotSet) lowest(count int) (numbers []uint64) {
	for n := range s.all {
		if len(numbers) == count {
			break
		}
		numbers = append(numbers, n)
	}
	return numbers
}
