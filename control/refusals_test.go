package control

import (
	"path"
	"strings"
	"testing"

	"warden/policy"
)

func TestEveryCallHasAnActionForItsRefusal(t *testing.T) {
	calls := 0
	for _, action := range policy.Actions() {
		if !strings.HasPrefix(action, "/warden.v1.Control/") {
			continue
		}
		if calls++; attempts[path.Base(action)].action == "" {
			t.Errorf("%s has no row in attempts", action)
		}
	}
	if len(attempts) != calls {
		t.Errorf("attempts has %d rows for %d calls", len(attempts), calls)
	}
}
