package e2e

import (
	"strings"
	"testing"

	"warden/test/bed"
)

// TestScaleUnderLoad: a service that grows and shrinks, also at once, and is updated meanwhile,
// fails no request.
func TestScaleUnderLoad(t *testing.T) {
	t.Parallel()
	_, hosts, client := networkBed(t)
	m := hosts[0]
	serve(m, "web", 2, "-p", "80:80")
	var ends []func() bed.Load
	for _, h := range hosts {
		callers(t, client, "tcp", h.IP+":80", 2, client.IP)
		ends = append(ends, client.Load(h.IP+":80"))
	}
	for range 3 {
		m.Ctl("service", "scale", "--detach=false", "web=6")
		m.Ctl("service", "scale", "--detach=false", "web=2")
		m.Ctl("service", "scale", "web=7")
		m.Ctl("service", "scale", "web=3")
	}
	m.Ctl("service", "update", "--env-add", "ROUND=2", "web")
	m.Ctl("service", "scale", "web=6")
	m.Ctl("service", "scale", "--detach=false", "web=2")
	for i, end := range ends {
		l := end()
		n := 0
		for _, k := range l.Answers {
			n += k
		}
		t.Logf("load on %s: %d answers of %d tasks, longest %s", hosts[i].Name, n, len(l.Answers), l.Longest)
		if l.Failures > 0 {
			t.Errorf("load on %s: %d failures, longest %s\n%s", hosts[i].Name, l.Failures, l.Longest, strings.Join(l.Failed, "\n"))
		}
	}
}
