package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"warden/api"
	"warden/internal/clients/finding"
)

// findingCollector is a prometheus.Collector for the findings that it returns.
type findingCollector func() []*api.Finding

var findingDesc = prometheus.NewDesc(finding.GaugeName, finding.GaugeHelp, []string{"code", "level", "alert"}, nil)

func (findingCollector) Describe(out chan<- *prometheus.Desc) { out <- findingDesc }

func (c findingCollector) Collect(out chan<- prometheus.Metric) {
	for _, s := range finding.List(c()).Public().Series() {
		out <- prometheus.MustNewConstMetric(findingDesc, prometheus.GaugeValue, float64(s.Count), s.Code, s.Level, s.Alert)
	}
}
