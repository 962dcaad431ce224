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
	var fields [][][]byte
	for _, name := range []string{"audit_fields.go", "internal/describe/facts.go", "internal/describe/record.go",
		"internal/describe/oidc.go", "internal/describe/company_ca.go"} {
		source, err := os.ReadFile(name)
		added := regexp.MustCompile(`\bf\.\w+\("(\w+)",`).FindAllSubmatch(source, -1)
		if len(added) == 0 {
			t.Fatalf("%s adds no field: %v", name, err)
		}
		fields = append(fields, added...)
	}
	for _, field := range fields {
		if !strings.Contains(string(page), "`"+string(field[1])+"`") {
			t.Errorf("docs/reference/audit-records.md does not name the field %s", field[1])
		}
	}
}
