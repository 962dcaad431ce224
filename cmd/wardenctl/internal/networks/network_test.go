package networks

import (
	"testing"

	"warden"
	"warden/cmd/wardenctl/internal/opt"
)

// A filter fits if one of its values does, and a key without a filter always fits. A malformed
// filter or an unknown key is a usage error.
func TestFilters(t *testing.T) {
	f, err := opt.ParseFilters([]string{"name=web", "name=db", "label=a=b", "ID=x"}, "name", "label", "id")
	if err != nil {
		t.Fatal(err)
	}
	labels := map[string]string{"a": "b", "empty": ""}
	for _, c := range []struct {
		what string
		got  bool
		want bool
	}{
		{"first of two values", f.Fits("name", opt.Prefix("web-1")), true},
		{"second of two values", f.Fits("name", opt.Prefix("db")), true},
		{"no value", f.Fits("name", opt.Prefix("other")), false},
		{"not in the middle", f.Fits("name", opt.Prefix("my-web")), false},
		{"key without filter", f.Fits("zone", opt.Word("x")), true},
		{"label with its value", f.Fits("label", label(labels)), true},
		{"keys are not case-sensitive", f.Fits("id", opt.Prefix("xyz")), true},
		{"label by key", label(labels)("a"), true},
		{"label without value", label(labels)("empty="), true},
		{"label with another value", label(labels)("a=c"), false},
		{"missing label", label(labels)("z"), false},
		{"words fold case", opt.Word("running")("Running"), true},
	} {
		if c.got != c.want {
			t.Errorf("%s = %v, want %v", c.what, c.got, c.want)
		}
	}
	for _, flag := range []string{"name", "name=", "=x", "colour=red"} {
		if _, err := opt.ParseFilters([]string{flag}, "name"); warden.CodeOf(err) != warden.CodeUsage {
			t.Errorf("parseFilters(%q) = %v, want usage", flag, err)
		}
	}
}
