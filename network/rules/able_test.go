package rules

import (
	"testing"

	"warden/test/wire"
)

// TestAble: a host that can run the tests of this package has all that a trial looks for, and the trial leaves nothing.
func TestAble(t *testing.T) {
	wire.NeedRoot(t)
	if err := Able(); err != nil {
		t.Errorf("Able() = %v", err)
	}
}
