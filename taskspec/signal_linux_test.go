package taskspec

import (
	"strconv"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSignalsAreTheKernels(t *testing.T) {
	for n := 1; n < 32; n++ {
		name := unix.SignalName(unix.Signal(n))
		if got := SignalName(strconv.Itoa(n)); got != name {
			t.Errorf("SignalName(%d) = %q, want %q", n, got, name)
		}
		if got := SignalNumber(name); got != n {
			t.Errorf("SignalNumber(%q) = %d, want %d", name, got, n)
		}
	}
}
