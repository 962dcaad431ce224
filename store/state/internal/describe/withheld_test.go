package describe

import (
	"strings"
	"testing"

	"warden/internal/pasted"
)

// The apply has its own copy of the pattern, so that a new kind of key cannot change the apply
// unnoticed.
func TestTheApplyWithholdsEveryKindOfKey(t *testing.T) {
	if !strings.Contains(pastedKey().String(), pasted.SecretPrefix) {
		t.Errorf("pastedKey = %s, want the prefixes %s; a change needs a new apply version", pastedKey(), pasted.SecretPrefix)
	}
}
