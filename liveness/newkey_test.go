package liveness

import (
	"testing"
	"time"

	"warden/api"
)

// A thief with a node's old key takes the session over. The node's new key must stay in sight, or
// `node approve --all` would approve the thief.
func TestANewKeyOutlastsItsSession(t *testing.T) {
	table, start, waiting := newTable(), time.Now(), map[string]string{"node": "192.0.2.7"}
	table.Take("manager", &api.ReportRequest{Waiting: waiting, NewKeys: map[string][]byte{"node": {1}}}, start)
	for passed := time.Second; passed < 2*newKeyKept; passed += time.Second {
		table.Take("manager", &api.ReportRequest{Waiting: waiting}, start.Add(passed))
		if got := table.newKey("node"); (got != nil) != (passed <= newKeyKept) {
			t.Fatalf("newKey() after %s = %v", passed, got)
		}
	}
}
