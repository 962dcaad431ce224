package plane

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"warden/internal/privilege"
)

// checkPrivileges checks that a running network process has dropped what it does not use.
func checkPrivileges(t *testing.T, process int) {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", process))
	for _, want := range []string{"\nNoNewPrivs:\t1\n", "\nSeccomp:\t2\n"} {
		if !strings.Contains(string(status), want) {
			t.Errorf("status of the network process = %s, %v; want %q", status, err, want)
		}
	}
	for c := range unix.CAP_LAST_CAP + 1 {
		if privilege.Droppable() && hasCapability(process, c) && !slices.Contains(capabilities, c) {
			t.Errorf("the network process has kept the capability %d", c)
		}
	}
}
