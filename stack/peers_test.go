package stack

import (
	"strings"
	"testing"

	"warden/guard/deploy"
	"warden/test/guardtest"
)

// Early peers are on by default, except in a guarded zone.
func TestEarlyPeers(t *testing.T) {
	for _, c := range []struct {
		key           string
		guarded, want bool
	}{{"", false, true}, {"early_peers: false", false, false}, {"", true, false}, {"early_peers: true", true, true}} {
		opt := Options{Resolve: ResolveNever}
		if c.guarded {
			opt.Guarded = deploy.New(signedZone{guardtest.New(t, "pci").Charter}, "")
		}
		p := newWorld(t).plan("name: app\nservices: {a: {image: registry.test/a@sha256:"+strings.Repeat("a", 64)+
			", x-warden: {"+c.key+"}}}", opt)
		if got := problemsOf(p); p.services[0].spec.EarlyPeers != c.want || got != "" {
			t.Errorf("the plan for %+v has the spec %v and the problems\n%s", c, p.services[0].spec, got)
		}
	}
}
