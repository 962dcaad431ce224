package backupcmd

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"warden"
	"warden/internal/state/backupfile"
)

const storedBackup = "../../../backup/testdata/format1"

func verifyBackup(t *testing.T, args ...string) error {
	cmd := Verify("warden")
	cmd.SetArgs(append(args, "--identity", storedBackup+".key"))
	cmd.SetOut(io.Discard)
	cmd.SetErr(io.Discard)
	return cmd.ExecuteContext(t.Context())
}

func TestVerifyWaitsForNoPipe(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"-", pipe} {
		if err := verifyBackup(t, path); warden.CodeOf(err) != warden.CodeInvalid || !strings.Contains(err.Error(), "from a pipe") {
			t.Errorf("verify %s = %v, want the refusal of a pipe", path, err)
		}
	}
}

// The name of a scheduled backup has only the start of the cluster's ID.
func TestVerifyAsksForTheWholeClusterID(t *testing.T) {
	file, err := os.Open(storedBackup + ".age")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	label, err := backupfile.ReadLabel(file)
	if err != nil {
		t.Fatal(err)
	}
	for id, want := range map[string]warden.Code{
		strings.ToUpper(label.ClusterID): "", label.ClusterID[:12]: warden.CodeUsage, "": warden.CodeUsage, warden.NewID(): warden.CodeWrongCluster,
	} {
		if err := verifyBackup(t, file.Name(), "--cluster", id); warden.CodeOf(err) != want {
			t.Errorf("verify --cluster %q = %v, want the code %q", id, err, want)
		}
	}
}
