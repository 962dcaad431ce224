package main

import (
	"testing"

	"warden"
)

// TestSimulatedVersion makes sure that later commits can compare themselves with this one.
func TestSimulatedVersion(t *testing.T) {
	if got, err := simulatedVersion("../../.."); got != warden.ApplyVersion || err != nil {
		t.Errorf("simulatedVersion(this tree) = %d, %v, want %d", got, err, warden.ApplyVersion)
	}
}
