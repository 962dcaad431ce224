package metrics_test

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"warden/api"
	"warden/internal/clients/finding"
	"warden/metrics"
)

// seriesOf returns the series of the gauge that the port shows for one finding of the kind, or "".
func seriesOf(k *finding.Kind) string {
	page := httptest.NewRecorder()
	metrics.HandlerWithFindings(func() *api.Facts { return &api.Facts{} }, func() []*api.Finding { return finding.List{k.New()} },
		slog.New(slog.DiscardHandler)).ServeHTTP(page, httptest.NewRequest("GET", "/metrics", nil))
	return regexp.MustCompile(`warden_findings\{.*\}`).FindString(page.Body.String())
}

func TestCodesAboutTheftsStayOffThePort(t *testing.T) {
	for _, k := range finding.Kinds() {
		switch got := seriesOf(k); {
		case !k.Hidden && !strings.Contains(got, `code="`+k.Code+`"`):
			t.Errorf("the series for %s = %q, want that code", k.Code, got)
		case k.Hidden && k.Severity == finding.Problem && got != seriesOf(finding.Other):
			t.Errorf("the series for %s = %q, want that of the code other", k.Code, got)
		case k.Hidden && k.Severity != finding.Problem && got != "":
			t.Errorf("the series for %s = %q, want none", k.Code, got)
		}
	}
}

func TestEveryCodeNamesAShippedAlert(t *testing.T) {
	rules := read(t, shipped+"alerts.yml")
	for _, k := range finding.Kinds() {
		if alert := cmp.Or(k.Alert, finding.GeneralAlert); !strings.Contains(rules, "- alert: "+alert+"\n") {
			t.Errorf("%s names %s, which is not shipped", k.Code, alert)
		}
	}
}

// casesOfFindings returns a test for promtool. Each kind has a cluster of its own, of which
// Prometheus sees only the gauge on the port without authentication. Every problem must raise an
// alert, and no note.
func casesOfFindings(rules string) string {
	var input, firing string
	for _, k := range finding.Kinds() {
		series := seriesOf(k)
		if k.Severity != finding.Difference && series != "" {
			input += fmt.Sprintf("      - {series: '%s,cluster=%q}', values: 1x5}\n", strings.TrimSuffix(series, "}"), k.Code)
		}
		if k.Severity == finding.Problem || k.Severity == finding.Warning && !k.Hidden {
			firing += fmt.Sprintf("          - {labels: '{cluster=%q}', value: 1}\n", k.Code)
		}
	}
	return fmt.Sprintf(`rule_files: [%q]
tests:
  - interval: 1m
    input_series:
%s    promql_expr_test:
      - eval_time: 5m
        expr: count by (cluster) (ALERTS{alertstate="firing"})
        exp_samples:
%s`, rules, input, firing)
}
