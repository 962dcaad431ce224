// Package tally counts events for the statistics that a daemon reports.
//
// It knows nothing about Prometheus or other consumers. Counting must be nearly free, so a
// Histogram takes no lock, and Pairs locks only for one map access. Both use bounded memory,
// whatever they count. Their zero values are ready to use.
package tally

import (
	"cmp"
	"maps"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"warden/api"
)

// bounds are the upper bounds of the buckets of all histograms, in seconds. They range from the
// time of one append to the log up to a delay that needs an operator's attention.
var bounds = [...]float64{.0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10}

// Histogram counts durations. Safe for concurrent use.
type Histogram struct {
	counts [len(bounds) + 1]atomic.Uint64 // the last bucket counts durations above all bounds
	sum    atomic.Int64                   // nanoseconds
}

// Observe counts d. A negative duration, which clock skew can cause, counts as zero. A call takes a
// few nanoseconds.
func (h *Histogram) Observe(d time.Duration) {
	d = max(d, 0)
	h.counts[sort.SearchFloat64s(bounds[:], d.Seconds())].Add(1)
	h.sum.Add(int64(d))
}

// Read returns the current counts. Concurrent observations may or may not be included.
func (h *Histogram) Read() *api.Histogram {
	r := &api.Histogram{Bounds: slices.Clone(bounds[:]), Counts: make([]uint64, len(bounds)), SumSeconds: time.Duration(h.sum.Load()).Seconds()}
	for i := range h.counts {
		n := h.counts[i].Load()
		r.Count += n
		if i < len(bounds) {
			r.Counts[i] = n
		}
	}
	return r
}

// pairsMax limits the distinct pairs in a Pairs. Further pairs are counted under Other.
const pairsMax = 256

// Other replaces both words of a new pair once a Pairs is full.
const Other = "other"

// Pair is a pair of words with its count.
type Pair struct {
	A, B  string
	Count uint64
}

// Pairs counts pairs of words. Safe for concurrent use.
type Pairs struct {
	mu sync.Mutex // guards n; held for map access only
	n  map[[2]string]uint64
}

// Add increments the count of the pair (a, b). The words must come from a closed set, because they
// become metric labels.
func (p *Pairs) Add(a, b string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := [2]string{a, b}
	if _, known := p.n[key]; !known && len(p.n) >= pairsMax {
		key = [2]string{Other, Other}
	}
	if p.n == nil {
		p.n = map[[2]string]uint64{}
	}
	p.n[key]++
}

// Read returns all pairs, sorted.
func (p *Pairs) Read() []Pair {
	p.mu.Lock()
	out := make([]Pair, 0, len(p.n))
	for k, n := range p.n {
		out = append(out, Pair{k[0], k[1], n})
	}
	p.mu.Unlock()
	slices.SortFunc(out, func(a, b Pair) int { return cmp.Or(cmp.Compare(a.A, b.A), cmp.Compare(a.B, b.B)) })
	return out
}

// Tasks converts a map of task counts into a list, in the order in which tasks pass through the
// states.
func Tasks(n map[api.TaskState]uint64) []*api.TaskCount {
	out := make([]*api.TaskCount, 0, len(n))
	for _, s := range slices.Sorted(maps.Keys(n)) {
		out = append(out, &api.TaskCount{State: s.Word(), Count: n[s]})
	}
	return out
}

// Result returns the label for an outcome: the error code, or "ok" if code is empty.
func Result(code string) string { return cmp.Or(code, "ok") }
