// Package netdump reads lists from the kernel while other programs change them.
//
// The kernel sends a netlink dump in pieces. If the list changes between two pieces, the kernel
// marks the dump as interrupted, because entries may be missing or repeated. The reader must then
// ask again.
package netdump

import (
	"errors"

	"github.com/vishvananda/netlink/nl"
)

// attempts limits the repetitions, because another program may never stop changing the list.
const attempts = 10

// Whole calls list again whenever the kernel interrupts the dump, and returns the last result. If
// every attempt is interrupted, the error is nl.ErrDumpInterrupted.
func Whole[T any](list func() (T, error)) (result T, err error) {
	for range attempts {
		if result, err = list(); !errors.Is(err, nl.ErrDumpInterrupted) {
			break
		}
	}
	return result, err
}
