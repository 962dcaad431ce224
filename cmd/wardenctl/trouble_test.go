package main

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
)

// TestStatusLeadsWithTheCause: the error of status has the daemon's first trouble and its hint, and
// not the effects of that trouble.
func TestStatusLeadsWithTheCause(t *testing.T) {
	troubles := []*api.ErrorDetail{{Text: "the disk is full", Hint: "make room"}, {Text: "another trouble", Hint: "another hint"}}
	for _, h := range []*health{
		{info: &api.InfoReply{State: "running", Role: api.Role_ROLE_WORKER, Troubles: troubles}},
		{info: &api.InfoReply{State: "running", Role: api.Role_ROLE_MANAGER, Troubles: troubles}, cluster: &api.StatusReply{Unwell: []string{"no leader answers"}}},
	} {
		if err := h.verdict(testNow); err == nil || !strings.Contains(err.Error(), "the disk is full") || warden.HintOf(err) != "make room" {
			t.Errorf("verdict(%v) = %v, hint %q; want the first trouble and its hint", h.info, err, warden.HintOf(err))
		}
	}
}
