package state

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestManualNamesEveryField holds docs/reference/audit-records.md to the closed list of fields.
func TestManualNamesEveryField(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/audit-records.md")
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile("audit_fields.go")
	if err != nil {
		t.Fatal(err)
	}
	fields := regexp.MustCompile(`\bf\.\w+\("(\w+)",`).FindAllSubmatch(source, -1)
	if len(fields) == 0 {
		t.Fatal("audit_fields.go adds no field")
	}
	for _, field := range fields {
		if !strings.Contains(string(page), "`"+string(field[1])+"`") {
			t.Errorf("docs/reference/audit-records.md does not name the field %s", field[1])
		}
	}
}
