package audit

import (
	"strings"
	"testing"

	"warden/api"
)

// A changed field is shown as OLD->NEW. The short form abbreviates IDs, and leaves out the
// unchanged settings of an update.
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
			"replicas=1->3 ports=none->80 secrets=a,b->none changed=replicas",
			"zone=pci replicas=1->3 ports=none->80 secrets=a,b->none changed=replicas"},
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

func TestARemovedNodeShowsItsID(t *testing.T) {
	o := &api.AuditObject{Kind: api.Kind_KIND_TOMBSTONE, Name: "w4", Id: "8pz1nhyax7v1ckgzcnde0mp0j"}
	if got, want := auditRow(&api.AuditRecord{}, o, nil, false)["Details"], "id="+o.Id; got != want {
		t.Errorf("auditRow() has the details %q, want %q", got, want)
	}
}
