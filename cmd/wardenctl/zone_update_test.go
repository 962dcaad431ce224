package main

import (
	"strings"
	"testing"

	"warden/cmd/wardenctl/internal/ui"
)

func TestZoneUpdateRemindsAPersonOfTheClusterFile(t *testing.T) {
	t.Parallel()
	update := []string{"--host", serveManager(t), "zone", "update", "--exec", "forbid", "default"}
	const note = "`wardenctl swarm apply` undoes it"
	if exit, screen := screenOf(t, t.Context(), func(string) {}, update...); exit != ui.ExitDone || !strings.Contains(screen, note) {
		t.Errorf("zone update at a terminal = exit %d, %q, want %q", exit, screen, note)
	}
	var piped strings.Builder
	if exit := run(t.Context(), update, nil, &piped, &piped); exit != ui.ExitDone || strings.Contains(piped.String(), note) {
		t.Errorf("zone update in a script = exit %d, %q, want no note", exit, &piped)
	}
}
