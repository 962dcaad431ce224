package taskspec_test

import (
	"strings"
	"testing"

	"pgregory.net/rapid"

	"warden/taskspec"
)

// Whatever name a source gives, its glob covers the name, and meets every glob that does so too.
func TestAVolumeGlobMissesNoName(t *testing.T) {
	parts := rapid.SliceOfN(rapid.SampledFrom([]string{"a", "1", "{{.Task.Slot}}", "{{ .Service.Name }}", " {{- .Node.Hostname -}} ",
		`{{"a"}}`, "{{\f.Task.Slot}}"}), 1, 3)
	facts := taskspec.Facts{ServiceName: "a", Slot: 1, NodeHostname: "a1"}
	rapid.Check(t, func(t *rapid.T) {
		globs := map[string]string{}
		for range 30 {
			source := strings.Join(parts.Draw(t, "parts"), "")
			expanded, _ := facts.VolumeName(source)
			glob := taskspec.VolumeGlob(source, "a")
			for _, name := range []string{expanded, taskspec.VolumeName(source, "a", 1)} {
				if taskspec.CheckVolumeName(name) != nil {
					continue
				}
				if other, met := globs[name]; !taskspec.GlobsMeet(name, glob) || met && !taskspec.GlobsMeet(other, glob) {
					t.Fatalf("VolumeGlob(%q) = %q, which misses the name %q or the glob %q", source, glob, name, other)
				}
				globs[name] = glob
			}
		}
	})
	for _, apart := range [][2]string{{"a", "ab"}, {"a*", "b*"}, {"*a", "*b"}, {"ab*ba", "aba"}} {
		if taskspec.GlobsMeet(apart[0], apart[1]) {
			t.Errorf("GlobsMeet(%q) = true, want false", apart)
		}
	}
}
