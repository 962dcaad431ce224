package docker_test

import (
	"strings"
	"testing"

	"warden/executor"
	"warden/executor/conformance"
)

// TestOldestEngine repeats, on Docker Engine 20.10, the main story and the tests of what differs
// most between engines: the image store, the messages about pulls, logs, and the files in /etc.
func TestOldestEngine(t *testing.T) {
	t.Parallel()
	t.Run("Story", TestStory)
	t.Run("SecretsLeaveNoTrace", TestSecretsLeaveNoTrace)
	t.Run("Registries", TestRegistries)
	t.Run("PlatformsOfAnIndex", TestPlatformsOfAnIndex)
	t.Run("ForeignImage", TestForeignImage)
	t.Run("Names", TestNames)
	t.Run("LogsOfBytes", TestLogsOfBytes)
	t.Run("Conformance", func(t *testing.T) {
		t.Parallel()
		l := engineLab(t)
		h := l.conforms(t)
		h.Only = []string{"Logs", "LogsExact", "LogsSlowSubscriber", "Isolation", "NetworkOwn"}
		conformance.Run(t, func(t *testing.T) executor.Executor { return l.executor(t, tasksDir(t)) }, h)
	})
}

// wantsOldest reports whether the test is a part of TestOldestEngine.
func wantsOldest(t testing.TB) bool { return strings.HasPrefix(t.Name(), "TestOldestEngine/") }
