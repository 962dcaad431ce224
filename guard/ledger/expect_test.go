package ledger

import (
	"path/filepath"
	"strings"
	"testing"

	"warden/api"
	"warden/guard"
	"warden/test/guardtest"
)

func TestAnExpectedPinLeadsOnlyAlongTheStoredChain(t *testing.T) {
	z := guardtest.New(t, "pci")
	fork, other := *z, guardtest.New(t, "pci")
	fork.Order(fork.Spec("fork", "true"))
	z.Order(z.Spec("web", "true"))
	dir, own := filepath.Join(t.TempDir(), "guard"), z.Charter.PinAt(1)
	stored := z.Part(0)
	take(t, Open(dir, own, z.Keys), stored, "", 2)
	z.Order(z.Spec("db", "true"))

	for _, c := range []struct {
		name     string
		expected guard.Hash
		part     *api.CharterPart
		want     uint64
	}{
		{"a stored pin", own, nil, 2},
		{"another chain", other.Charter.Pin(), other.Part(0), 0},
		{"another branch", fork.Charter.Pin(), fork.Part(0), 0},
		{"a withheld entry", z.Charter.Pin(), stored, 0},
		{"a later entry", z.Charter.Pin(), z.Part(0), 3},
	} {
		l := Open(dir, own, z.Keys)
		l.Expect(c.expected)
		if _, err := l.Receiver().Take(c.part); err != nil || l.Charter().Length() != c.want {
			t.Errorf("Take(%s) = %v with %d entries in force, want %d", c.name, err, l.Charter().Length(), c.want)
		}
		if trouble := l.Report().Trouble; strings.Contains(trouble, "continues its own chain") != (c.want == 0) {
			t.Errorf("the trouble after %s = %q", c.name, trouble)
		}
		if l.Repin(own); l.Charter().Length() != max(2, c.want) {
			t.Errorf("after %s, the stored chain has %d entries, want %d", c.name, l.Charter().Length(), max(2, c.want))
		}
	}
}
