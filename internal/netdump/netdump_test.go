package netdump

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/vishvananda/netlink/nl"
)

// Whole repeats an interrupted dump a bounded number of times, and returns any other result at
// once.
func TestWhole(t *testing.T) {
	for _, c := range []struct {
		name        string
		interrupted int   // how many dumps are interrupted
		then        error // the error of the next dump
		calls       int
		want        error
	}{
		{"quiet", 0, nil, 1, nil},
		{"interrupted twice", 2, nil, 3, nil},
		{"another error", 1, syscall.EPERM, 2, syscall.EPERM},
		{"never quiet", 1000, nil, attempts, nl.ErrDumpInterrupted},
	} {
		calls := 0
		got, err := Whole(func() (int, error) {
			if calls++; calls <= c.interrupted {
				return calls, fmt.Errorf("listing: %w", nl.ErrDumpInterrupted)
			}
			return calls, c.then
		})
		if got != c.calls || !errors.Is(err, c.want) {
			t.Errorf("%s: Whole() = result of call %d, %v; want call %d, %v", c.name, got, err, c.calls, c.want)
		}
	}
}
