package main

import "testing"

func TestCounted(t *testing.T) {
	for n, want := range []string{"0 workers", "1 worker", "2 workers"} {
		if got := counted(n, "worker"); got != want {
			t.Errorf("counted(%d) = %q, want %q", n, got, want)
		}
	}
}
