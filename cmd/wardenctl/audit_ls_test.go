package main

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"warden/api"
	"warden/cmd/wardenctl/internal/ui"
)

func TestAuditLsRefusesBadFilters(t *testing.T) {
	for args, want := range map[string]string{
		"audit ls --object servce/web":   "the kinds are cluster, config,",
		"audit ls --object service/":     "must not be empty",
		"audit ls --operator=":           "must not be empty",
		"audit ls --since yesterday":     "want a time",
		"audit ls --since 1h --until 2h": "counts back from now",
		"events --since 1h --until 2h":   "counts back from now",
	} {
		var out strings.Builder
		exit := run(t.Context(), append(strings.Fields(args), "--host", "unix://"+t.TempDir()+"/none"), nil, &out, &out)
		if exit != ui.ExitUsage || !strings.Contains(out.String(), want) {
			t.Errorf("wardenctl %s = %d %q, want %d and %q", args, exit, out.String(), ui.ExitUsage, want)
		}
	}
}

// SearchAudit answers with a note about the retention, and then with a record that repeats the
// request.
func (m *auditManager) SearchAudit(r *api.SearchAuditRequest, to grpc.ServerStreamingServer[api.SearchAuditReply]) error {
	to.Send(&api.SearchAuditReply{KeptSinceNs: 1e18})
	action := fmt.Sprintf("local=%t denied=%t zone=%s tail=%d\x1b[2J", r.Local, r.Denied, r.Zone, r.Tail)
	return to.Send(&api.SearchAuditReply{Records: []*api.AuditRecord{{Number: 7, Action: action}}})
}

func TestAuditLsPassesFiltersAndNotesTheRetention(t *testing.T) {
	out := newAuditManager(t).audit("", "ls --local --denied --zone pci -n 3", 0,
		"local=true denied=true zone=pci tail=3", "note: retention has removed the records before 2001-09-09")
	if strings.Contains(out, "retention") || strings.Contains(out, "\x1b") {
		t.Errorf("standard output = %q, want neither the note nor a control character", out)
	}
}
