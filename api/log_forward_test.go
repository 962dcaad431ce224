package api_test

import (
	"testing"

	"warden"
	"warden/api"
)

func TestRemovingTheZonesOwnLogDestination(t *testing.T) {
	const logs = "tcp://logs.test:514"
	policy := &api.TaskPolicy{LogForward: logs, LogDestinations: []string{logs}}
	for forward, refused := range map[*string]bool{nil: true, new(logs): true, new(""): false, new("journald"): false} {
		r := &api.UpdateZoneRequest{LogDestinationsRemove: []string{"tcp://logs.test"}, LogForward: forward}
		got, err := policy.Changed(r)
		if (err != nil) != refused || refused && warden.CodeOf(err) != warden.CodeInvalid || got.AllowsLogDestination(logs) {
			t.Errorf("Changed(%v) = %v, %v, want a refusal: %t", r, got, err, refused)
		}
	}
}
