package status

import (
	"strings"
	"testing"
	"time"

	"warden/api"
	"warden/internal/clients/finding"
)

func TestSealFindings(t *testing.T) {
	now := time.Now()
	for name, c := range map[string]struct {
		seal *api.KeySeal
		age  time.Duration
		kind *finding.Kind // nil if nothing is wrong
		text string
	}{
		"not sealed":     {},
		"sealed":         {seal: &api.KeySeal{Sealed: true}, age: time.Hour},
		"just sealed":    {seal: &api.KeySeal{Sealed: true, KeyWasClear: true}, age: time.Second},
		"not renewed":    {&api.KeySeal{Sealed: true, KeyWasClear: true}, clearKeyGrace, finding.KeyWasClear, "replaced yet: w1"},
		"a failed trial": {&api.KeySeal{Sealed: true, Failure: "no TPM"}, 0, finding.SealFailing, `locked after a restart: "no TPM"`},
		"still in clear": {&api.KeySeal{KeyWasClear: true, Failure: "no TPM"}, time.Hour, finding.SealFailing, "could not seal"},
		"a zone key":     {&api.KeySeal{Sealed: true, ClearZoneKey: "k"}, 0, finding.ZoneKeyWasClear, "pci was stored in clear on w1,"},
		"a file":         {&api.KeySeal{Sealed: true, ClearKeyFile: "/pci.key"}, 0, finding.ClearKeyFile, `w1 (n1): the file "/pci.key"`},
		"a hostile text": {&api.KeySeal{Failure: strings.Repeat("x\nxx", 1<<14)}, 0, finding.SealFailing, `"x\nxx`},
	} {
		n := &api.Node{Id: "n1", Hostname: "w1", Zone: "pci", Meta: &api.Meta{UpdatedNs: now.Add(-c.age).UnixNano()},
			Description: &api.NodeDescription{Seal: c.seal}}
		found := sealFindings([]*api.Node{n}, now)
		if c.kind == nil {
			if len(found) > 0 {
				t.Errorf("sealFindings(%s) = %v, want none", name, found)
			}
		} else if len(found) != 1 || !found.Has(c.kind) || !strings.Contains(found[0].Text, c.text) || len(found[0].Text) > 1000 {
			t.Errorf("sealFindings(%s) = %.1000v, want one short %s with %q", name, found, c.kind.Code, c.text)
		}
	}
}
