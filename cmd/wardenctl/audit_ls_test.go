package main

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"warden/api"
)

func TestAuditDetails(t *testing.T) {
	object := func(change, fields string) *api.AuditObject {
		o := &api.AuditObject{Change: change}
		for field := range strings.FieldsSeq(fields) {
			name, values, _ := strings.Cut(field, "=")
			o.Fields = append(o.Fields, &api.AuditField{Name: name, Values: strings.FieldsFunc(values, func(r rune) bool { return r == ',' })})
		}
		return o
	}
	id := strings.Repeat("a", 25)
	for _, c := range []struct{ change, fields, short, whole string }{
		{"update", "zone=pci replicas=3 ports=80 old_replicas=1 old_ports= old_secrets=a,b changed=replicas",
			"replicas=1->3 ports=none->80 secrets=a,b->none changed=replicas", "zone=pci replicas=1->3 ports=none->80 secrets=a,b->none changed=replicas"},
		{"remove", "node=" + id + " hostname=" + id, "removed node=" + id[:12] + " hostname=" + id, "removed node=" + id + " hostname=" + id},
		{"update", "autolock=true issued_name=db", "issued_name=db", "autolock=true issued_name=db"},
		{"", "old_time=then", "old_time=then", "old_time=then"},
	} {
		o := object(c.change, c.fields)
		if short, whole := auditDetails(o, false), auditDetails(o, true); short != c.short || whole != c.whole {
			t.Errorf("auditDetails(%s %s) = %q and %q, want %q and %q", c.change, c.fields, short, whole, c.short, c.whole)
		}
	}
}

func TestRefusalShowsItsZone(t *testing.T) {
	for code, want := range map[string]string{"denied": "zone=lab,pci", "": ""} {
		o := &api.AuditObject{Kind: api.Kind_KIND_SERVICE, Name: "web", Zones: []string{"lab", "pci"}}
		if got := auditRow(&api.AuditRecord{Code: code}, o, nil, false)["Details"]; got != want {
			t.Errorf("auditRow(code %q) has the details %q, want %q", code, got, want)
		}
	}
}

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
		if exit != exitUsage || !strings.Contains(out.String(), want) {
			t.Errorf("wardenctl %s = %d %q, want %d and %q", args, exit, out.String(), exitUsage, want)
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
