package secrets

import "testing"

func TestShowsData(t *testing.T) {
	t.Parallel()
	for format, want := range map[string]bool{
		"{{.ID}}": false,
		"{{.Spec.Name}} has version {{.DataVersion}}.": false,
		"{{json .Spec.Labels}} {{.Version.Index}}":     false,
		"{{.Spec.Data}}":         true,
		"{{.ID}} {{json .Spec}}": true,
		"{{json .}}":             true,
		"{{json $}}":             true,
		`{{index .Spec "Data"}}`: true,
		`{{printf "}}%v" .}}`:    true,
		"json":                   true,
	} {
		if got := showsData(format); got != want {
			t.Errorf("showsData(%q) = %t, want %t", format, got, want)
		}
	}
}
