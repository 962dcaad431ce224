package mounts_test

import (
	"testing"

	"pgregory.net/rapid"

	"warden/executor/mounts"
)

// TestExchange checks that Exchange swaps two IDs and leaves all others unchanged, and that Disk is
// the inverse of Host.
func TestExchange(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const size = 50
		m := mounts.IDMap{{HostID: 1000, Size: size}}
		a, b := rapid.IntRange(0, size-1).Draw(t, "a"), rapid.IntRange(0, size-1).Draw(t, "b")
		ids := mounts.IDs{UIDs: m, GIDs: m}.Exchange(a, b)
		for disk := range size {
			want := disk
			switch disk {
			case a:
				want = b
			case b:
				want = a
			}
			if got := ids.UIDs.Host(disk); got != 1000+want {
				t.Fatalf("after Exchange(%d, %d), Host(%d) = %d, want %d", a, b, disk, got, 1000+want)
			}
			if back, _ := ids.Disk(1000+want, 0); back != disk {
				t.Fatalf("after Exchange(%d, %d), Disk(%d) = %d, want %d", a, b, 1000+want, back, disk)
			}
		}
	})
}
