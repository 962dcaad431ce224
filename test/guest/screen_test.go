package guest

import "testing"

func TestAHaltedKernelIsKilled(t *testing.T) {
	killed := false
	s := &screen{kill: func() { killed = true }}
	for i, part := range []string{"Reached target Power-Off.\n", "reboot: Sys", "tem halted\n"} {
		if _, err := s.Write([]byte(part)); err != nil || killed != (i == 2) || s.halted != killed {
			t.Errorf("Write(%q) = %v, with the kernel killed: %t; want a kill only after the last line", part, err, killed)
		}
	}
}
