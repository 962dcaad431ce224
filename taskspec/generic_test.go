package taskspec_test

import (
	"maps"
	"testing"

	"warden/taskspec"
)

func TestAddGeneric(t *testing.T) {
	all := map[string]int64{}
	for _, text := range []string{"gpu=2", "fpga=1"} {
		if err := taskspec.AddGeneric(all, text); err != nil {
			t.Errorf("AddGeneric(%q) = %v", text, err)
		}
	}
	if !maps.Equal(all, map[string]int64{"gpu": 2, "fpga": 1}) {
		t.Errorf("there are %v", all)
	}
	for _, text := range []string{"", "gpu", "gpu=", "disk=many", "disk=1.5", "=1", "disk=0", "disk=-1", "a b=1", "gpu=3"} {
		if err := taskspec.AddGeneric(maps.Clone(all), text); err == nil {
			t.Errorf("AddGeneric(%q) = nil, want a refusal", text)
		}
	}
}
