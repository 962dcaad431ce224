package access

import (
	"testing"

	"warden/api"
)

func TestAnExportedKeyIsNoWayBack(t *testing.T) {
	o := &api.Operator{Name: "alice", Keys: []*api.OperatorKey{{Id: "own"}, {Id: "exported", ParentId: "own"}}}
	if got := waysBack(o, nil, []string{"own"}); len(got) > 0 {
		t.Errorf("waysBack(the parent has ended) = %q, want none", got)
	}
}
