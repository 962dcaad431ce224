package host_test

import (
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"warden/internal/host"
	"warden/test/leaktest"
)

// printVerb is the argument that makes the test binary print BootTime.
const printVerb = "print-boot-time"

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == printVerb {
		fmt.Print(host.BootTime().Format(time.RFC3339Nano))
		return
	}
	leaktest.Main(m)
}

func TestAContainerBootsWithItsFirstProcess(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("a PID namespace needs root")
	}
	before := time.Now().Add(-20 * time.Millisecond) // The kernel rounds the start time down.
	out, err := exec.Command("unshare", "--pid", "--fork", "--mount-proc", os.Args[0], printVerb).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if got, err := time.Parse(time.RFC3339Nano, string(out)); err != nil || got.Before(before) || got.After(time.Now()) {
		t.Errorf("BootTime() in a new PID namespace = %s, %v, want a time after %s", out, err, before)
	}
}
