package metrics_test

import (
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"warden/test/testcluster"
)

// These tests concern the files in dist/monitoring. TestPrometheusRaisesAlerts in test/e2e checks
// the scrape configuration, and runs the dashboard's queries.

const shipped = "../dist/monitoring/"

func read(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// A rule about a metric that does not exist never fires, and nothing else would say so.
func TestShippedFilesNameRealMetrics(t *testing.T) {
	own, named := documented(t)
	settings, dashboard := read(t, shipped+"settings.yml"), read(t, shipped+"grafana.json")
	if !json.Valid([]byte(dashboard)) {
		t.Error("grafana.json is no JSON")
	}
	page := read(t, "testdata/metrics.txt") // It has the series of the histograms.
	for file, text := range map[string]string{"alerts.yml": read(t, shipped+"alerts.yml"), "grafana.json": dashboard} {
		uses := regexp.MustCompile(`\b(warden[_:]\w+)(?:\{([^}]*)\})?`).FindAllStringSubmatch(text, -1)
		if len(uses) < 30 {
			t.Errorf("%s names only %d metrics", file, len(uses))
		}
		for _, use := range uses {
			name := use[1]
			if _, ok := named[name]; ok || strings.Contains(settings, `"`+name+`"`) {
				continue
			}
			if !strings.Contains(page, "\n"+name+" ") && !strings.Contains(page, "\n"+name+"{") {
				t.Errorf("%s names %s, which does not exist", file, name)
			}
			for _, label := range regexp.MustCompile(`(\w+)[=!]`).FindAllStringSubmatch(use[2], -1) {
				if !strings.Contains(", "+own[name]+",", ", "+label[1]+",") {
					t.Errorf("%s selects %s by the label %s, which it does not have", file, name, label[1])
				}
			}
		}
	}
}

func TestEveryAlertHasACase(t *testing.T) {
	cases := read(t, "testdata/alerts_test.yml")
	for _, m := range regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(read(t, shipped+"alerts.yml"), -1) {
		if !strings.Contains(cases, `case="`+m[1]+`"`) {
			t.Errorf("testdata/alerts_test.yml has no case for %s", m[1])
		}
	}
}

func TestAlertsWithPromtool(t *testing.T) {
	testcluster.Need(t, "promtool")
	rules, err := filepath.Abs(shipped + "alerts.yml")
	findings := filepath.Join(t.TempDir(), "findings.yml")
	if err := cmp.Or(err, os.WriteFile(findings, []byte(casesOfFindings(rules)), 0o600)); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("promtool", "test", "rules", "testdata/alerts_test.yml", findings)
	cmd.Env = append(os.Environ(), "TMPDIR="+t.TempDir())
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool test rules = %v\n%s", err, out)
	}
}
