package metrics

import (
	"log/slog"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"warden/api"
	"warden/internal/plainhttp"
)

// Purpose describes the metrics endpoint to package plainhttp.
var Purpose = plainhttp.Purpose{Name: "metrics", Flag: "--metrics", Shows: "versions, IDs of managers, and the state of nodes, tasks and certificates"}

const scrapesMax = 4 // concurrent scrapes; further ones are refused

// Handler answers GET /metrics with the facts and the metrics of the Go runtime and the process. It
// refuses all other requests.
func Handler(facts func() *api.Facts, logger *slog.Logger) http.Handler {
	return HandlerWithFindings(facts, func() []*api.Finding { return nil }, logger)
}

// HandlerWithFindings is like Handler, and also counts the findings by code, without the codes
// about thefts. It calls findings once per scrape.
func HandlerWithFindings(facts func() *api.Facts, findings func() []*api.Finding, logger *slog.Logger) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(findingCollector(findings))
	registry.MustRegister(NewCollector(facts), collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		MaxRequestsInFlight: scrapesMax, ErrorHandling: promhttp.ContinueOnError, ErrorLog: failures{logger},
	}))
	return mux
}

// failures logs errors that occur while metrics are collected.
type failures struct{ logger *slog.Logger }

// Println implements promhttp.Logger.
func (f failures) Println(v ...any) { f.logger.Warn("failed to collect metrics", "error", v) }
