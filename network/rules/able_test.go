package rules

import (
	"testing"

	"warden/test/wire"
)

// TestAble checks that Able succeeds on a host that can run the tests of this package.
func TestAble(t *testing.T) {
	wire.NeedRoot(t)
	if err := Able(); err != nil {
		t.Errorf("Able() = %v", err)
	}
}
