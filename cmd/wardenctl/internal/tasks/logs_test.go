package tasks

import (
	"strings"
	"testing"

	"warden"
	"warden/api"
)

func TestLogWriter(t *testing.T) {
	chunk := &api.LogChunk{TaskId: "task56789012345", NodeId: "node56789012345"}
	task := &api.Task{ServiceId: "service89012345", ServiceName: "web", Slot: 2}
	for flags, want := range map[logFlags]string{
		{}:                                 "web.2.task56789012@w1",
		{noTaskIDs: true}:                  "web.2@w1",
		{noTaskIDs: true, noResolve: true}: "service89012.2@node56789012",
		{noTrunc: true}:                    "web.2.task56789012345@w1",
		{noResolve: true}:                  "service89012.2.task56789012@node56789012",
		{noResolve: true, noTrunc: true}:   "service89012345.2.task56789012345@node56789012345",
	} {
		if got := flags.writer(chunk, task, "w1"); got != want {
			t.Errorf("%+v: writer() = %q, want %q", flags, got, want)
		}
	}
}

func TestInterruptionGivesTheManagersReason(t *testing.T) {
	const why = "the grants of operator bea have changed"
	if got := interruption("m1", api.Error(warden.Errorf(warden.CodeUnavailable, "", why))); !strings.Contains(got, ": "+why+";") {
		t.Errorf("interruption() = %q, want %q", got, why)
	}
}
