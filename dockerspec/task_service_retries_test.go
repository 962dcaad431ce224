package dockerspec

import (
	"strings"
	"testing"

	"warden/api"
)

func TestAPauseSaysWhichVersionsItsRetriesGet(t *testing.T) {
	s := &api.Service{UpdateStatus: &api.UpdateStatus{State: api.UpdateState_UPDATE_PAUSED, Message: "web.1 ended",
		Retries: &api.Retries{OldVersions: []string{"db@1"}, NewVersions: []string{"db@2"}}}}
	const want = "update paused due to failure: web.1 ended; retries get db@1, or db@2 if that fails too"
	if got := updateStatus(s, nil).Message; !strings.HasPrefix(got, want) {
		t.Errorf("updateStatus().Message = %q, want %q", got, want)
	}
}
