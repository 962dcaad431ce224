package ui

import "testing"

func TestAmount(t *testing.T) {
	for n, want := range map[uint64]string{0: "0 B", 40: "40 B", 2560: "2.5 KiB", 52428: "51.2 KiB", 52429: "0.1 MiB", 3 << 20: "3.0 MiB"} {
		if got := Amount(n); got != want {
			t.Errorf("Amount(%d) = %q, want %q", n, got, want)
		}
	}
}
