package process_test

import (
	"testing"

	"warden/executor/process"
	"warden/taskspec"
)

func TestDeprecatedPidsMax(t *testing.T) {
	if limit := (taskspec.Program{}).PidsLimit(); limit != process.PidsMax {
		t.Errorf("PidsLimit() of a program without settings = %d, want PidsMax", limit)
	}
}
