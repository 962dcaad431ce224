package docker_test

import (
	"testing"
	"time"

	"warden/executor/docker"
	"warden/taskspec"
)

func TestDeprecatedAnswers(t *testing.T) {
	_, running := newFake(t)
	for host, want := range map[string]bool{running: true, running + ".missing": false, "no socket": false} {
		if got := docker.Answers(t.Context(), host, time.Minute); got != want {
			t.Errorf("Answers(%q) = %v, want %v", host, got, want)
		}
	}
}

func TestDeprecatedPidsMax(t *testing.T) {
	if limit := (taskspec.Program{}).PidsLimit(); limit != docker.PidsMax {
		t.Errorf("PidsLimit() of a program without settings = %d, want PidsMax", limit)
	}
}
