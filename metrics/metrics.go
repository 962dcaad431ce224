// Package metrics serves the facts of a daemon to Prometheus, as one HTTP page that is generated
// for each scrape.
//
// The package counts nothing itself. It shows api.Facts and the findings, which `wardenctl status
// --json` prints too, so the two cannot differ. It uses its own registry, so that no library can
// add to the page. It serves only GET /metrics, and neither pprof nor expvar. There is no TLS or
// authentication, so the default address is loopback.
//
// Invariants: the set of label values does not grow with use, so no label holds a task ID, the name
// of a secret or service, or the address of a peer. Only facts and codes are shown, and they
// contain nothing secret. Requests are bounded in size, time and number. Package dockerapi serves
// the metrics that carry names.
package metrics

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"warden/api"
)

// family describes one metric: its name, help text and labels, and how to read its values from the
// facts. A metric whose name ends in _total is a counter. Any other with read is a gauge.
type family struct {
	name, help string
	labels     []string
	read       func(f *api.Facts, set func(value float64, labels ...string))
	histogram  func(f *api.Facts) *api.Histogram
}

// These are the values of the state metrics. Each value always has a series, so that an alert rule
// sees 0 instead of a missing series.
var (
	nodeStates = []string{"uninitialized", "locked", "running", "evicted"}
	lockStates = []string{"locked", "old-key", "resealing", "unlocked"}
)

// labelMax bounds the value of a label, in bytes.
const labelMax = 128

// Collector is a prometheus.Collector for the facts that a function returns.
type Collector struct {
	facts func() *api.Facts
	descs []*prometheus.Desc // in the order of families
}

var _ prometheus.Collector = (*Collector)(nil)

// NewCollector returns a collector that calls facts once per scrape. facts must be safe for
// concurrent use.
func NewCollector(facts func() *api.Facts) *Collector {
	c := &Collector{facts: facts}
	for _, f := range families {
		c.descs = append(c.descs, prometheus.NewDesc(f.name, f.help, f.labels, nil))
	}
	return c
}

// Describe implements prometheus.Collector.
func (c *Collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range c.descs {
		out <- d
	}
}

// Collect implements prometheus.Collector. An absent part of the facts, such as the leader's part
// on a follower, produces no series.
func (c *Collector) Collect(out chan<- prometheus.Metric) {
	facts := c.facts()
	for i, f := range families {
		desc := c.descs[i]
		if f.histogram != nil {
			if h := f.histogram(facts); h != nil {
				out <- histogram(desc, h)
			}
			continue
		}
		kind := prometheus.GaugeValue
		if strings.HasSuffix(f.name, "_total") {
			kind = prometheus.CounterValue
		}
		f.read(facts, func(value float64, labels ...string) {
			for i, l := range labels {
				labels[i] = label(l)
			}
			m, err := prometheus.NewConstMetric(desc, kind, value, labels...)
			if err != nil {
				m = prometheus.NewInvalidMetric(desc, err)
			}
			out <- m
		})
	}
}

// label truncates s to labelMax bytes and removes invalid UTF-8.
func label(s string) string { return strings.ToValidUTF8(s[:min(len(s), labelMax)], "") }

func histogram(desc *prometheus.Desc, h *api.Histogram) prometheus.Metric {
	buckets := make(map[float64]uint64, len(h.Bounds)) // cumulative
	var sum uint64
	for i, bound := range h.Bounds {
		if i < len(h.Counts) {
			sum += h.Counts[i]
		}
		buckets[bound] = sum
	}
	m, err := prometheus.NewConstHistogram(desc, h.Count, h.SumSeconds, buckets)
	if err != nil {
		return prometheus.NewInvalidMetric(desc, err)
	}
	return m
}
