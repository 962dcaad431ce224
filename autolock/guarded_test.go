package autolock_test

import (
	"bytes"
	"testing"

	"warden"
	"warden/autolock"
)

func TestOnlyAGuardedWorkerHasVersion3(t *testing.T) {
	worker, manager := newNode(t, testCluster, "worker"), newNode(t, testCluster, "manager")
	for guarded, version := range map[bool]string{false: "Version: 1\n", true: "Version: 3\n"} {
		worker.id.Guarded = guarded
		_, file := write(t, worker, nil)
		if f, err := autolock.ParseKeyFile(file); err != nil || f.Guarded != guarded || !bytes.Contains(file, []byte(version)) {
			t.Errorf("ParseKeyFile = %v, want Guarded = %t from a file with %q", err, guarded, version)
		}
	}
	manager.id.Guarded = true
	if err := autolock.WriteKeyFile(t.TempDir()+"/key", manager.id, nil); warden.CodeOf(err) != warden.CodeInvalid {
		t.Errorf("WriteKeyFile(a guarded manager) = %v, want [invalid]", err)
	}
}
