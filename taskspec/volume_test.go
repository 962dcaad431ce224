package taskspec_test

import (
	"strings"
	"testing"

	"warden"
	"warden/taskspec"
)

func TestVolumeNames(t *testing.T) {
	for source, want := range map[string]string{
		"pgdata": "pgdata", "My_Project.data-1": "My_Project.data-1", "7b": "7b", strings.Repeat("a", 255): strings.Repeat("a", 255),
		"data-{{.Task.Slot}}": "data-3", "{{ .Service.Name }}_{{.Task.Slot}}": "web_3",
	} {
		if err := taskspec.CheckVolumeSource(source); err != nil {
			t.Errorf("CheckVolumeSource(%q) = %v", source, err)
		}
		if got := taskspec.VolumeName(source, "web", 3); got != want || taskspec.CheckVolumeName(got) != nil {
			t.Errorf("VolumeName(%q) = %q, want %q, a valid name", source, got, want)
		}
	}
	for source, want := range map[string]string{
		"": "not the name of a volume", "a": "not the name of a volume", "..": "not the name of a volume", ".data": "not the name of a volume", "a/b": "not the name of a volume", "/data": "not the name of a volume", "a b": "not the name of a volume", "dätä": "not the name of a volume", "a\n": "not the name of a volume",
		strings.Repeat("a", 256): "not the name of a volume", strings.Repeat("a", 200) + "{{.Service.Name}}": "longer than",
		"data-{{.Node.Hostname}}": "cannot have {{.Node.Hostname}}", "data-{{.Task.Slot": "not the name of a volume", "data-{{.Task.Slot}}/x": "not the name of a volume",
	} {
		if err := taskspec.CheckVolumeSource(source); warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), want) {
			t.Errorf("CheckVolumeSource(%q) = %v, want %q", source, err, want)
		}
	}
}
