package docker_test

import (
	"testing"

	"warden/executor"
	"warden/executor/conformance"
	"warden/taskspec"
)

// TestConfigs checks that tasks get their configs and mounts at any target path, even if the engine
// remaps users.
func TestConfigs(t *testing.T) {
	t.Parallel()
	for _, options := range [][]string{nil, {"--userns-remap=" + remapUser}} {
		own := newEngine(t, false, options...)
		own.run(t)
		host := conformance.Host{Image: own.base, Bridgeless: true, OwnFiles: true,
			Residue: func(t *testing.T, e executor.Executor, id string) []string { return own.residue(t, e.(opened).dir, id) },
			Paths:   func(e executor.Executor) []string { return []string{e.(opened).dir} },
			Reopen:  func(t *testing.T, e executor.Executor) executor.Executor { return own.executor(t, e.(opened).dir) }}
		conformance.Configs(t, own.executor(t, tasksDir(t)), host)
		if options != nil { // mounts without remapping are tested on the machine's own engine
			conformance.Mounts(t, own.executor(t, tasksDir(t)), host)
			conformance.Identity(t, own.executor(t, tasksDir(t)), host)
			pings := start(t, own.executor(t, tasksDir(t)), executor.Spec{Program: taskspec.Program{Image: own.base, Network: taskspec.NetworkNone,
				Command: script(`perl -e 'socket S, 2, 2, 1 or die $!'`)}})
			if exit := wait(t, pings); exit.Code != 0 {
				t.Errorf("a task with remapped users cannot open a socket for pings: %s", logs(t, pings))
			}
		}
	}
}
