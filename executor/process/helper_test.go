package process_test

import (
	"os"
	"path/filepath"
	"testing"

	"warden/executor"
	"warden/executor/conformance"
	"warden/executor/process"
)

// TestConformanceHelper runs the cases that differ for the image "host", whose tasks see the host's
// files and network. It uses the helper binary that the build embeds in the daemon, and runs it
// from memory. test/guest repeats some of these cases under systemd and cgroup v2.
func TestConformanceHelper(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("the process executor needs root")
	}
	helper := process.InMemory(t, process.BuildHelper(t))
	// Other tests must not fork before this point, because a child would inherit the helper's file
	// while it is open for writing.
	t.Parallel()
	h := host(true)
	h.Only = []string{
		"Exit", "Refusals", "Environment", "LogsByPath", "Health", "Adopt",
		"Secrets", "SecretsNowhereElse", "SecretsOfOthers", "SecretsBesideVarRun", "SecretPaths", "SecretPathsRefused",
		"SecretEnv", "Configs", "FolderOwners", "Identity", "Next",
		"Volumes", "MountOverSecrets", "VolumeFill", "UnownedVolume", "EmptyFolder", "BindMounts", "HostSys", "Shares", "Socket", "Tmpfs",
		"Isolation", "SystemCalls", "LimitsVisible", "MemoryLimit", "PidsLimit", "Usage", "UsageNetwork",
		"NetworkHost", "NetworkNone", "NetworkOwn", "NetworkFails",
	}
	conformance.Run(t, func(t *testing.T) executor.Executor {
		return openWith(t, helper, filepath.Join(t.TempDir(), "tasks"))
	}, h)
}
