package api

import (
	"fmt"
	"slices"

	"warden"
)

// ShortDisksMax is the maximum number of short disks in a node's description.
const ShortDisksMax = 8

// Full reports whether the disk has so little room that no task can start on its node.
func (d *ShortDisk) Full() bool { return d.GetFreeBytes() <= 0 }

// Text describes the disk's lack of room. The path comes from a node, so it is quoted and cut.
func (d *ShortDisk) Text() string {
	disk := fmt.Sprintf("the disk of %q", warden.Cut(d.GetPath(), warden.LabelKeyMax))
	switch {
	case d.Full() && d.GetInodes():
		return disk + " has no free inodes"
	case d.Full():
		return disk + " is full"
	case d.GetInodes():
		return disk + " has few free inodes"
	}
	return fmt.Sprintf("%s has less than %s of %s free", disk, diskSize(d.GetFreeBytes()), diskSize(d.GetSizeBytes()))
}

// diskSize formats a number of bytes, rounded up to a whole MiB or to a tenth of a GiB.
func diskSize(bytes int64) string {
	if bytes < 1<<30 {
		return fmt.Sprintf("%d MiB", (bytes+1<<20-1)>>20)
	}
	tenths := (bytes>>20*10 + 1<<10 - 1) >> 10
	if tenths%10 == 0 {
		return fmt.Sprintf("%d GiB", tenths/10)
	}
	return fmt.Sprintf("%d.%d GiB", tenths/10, tenths%10)
}

// WorstDisk returns a full disk of the node, or else its first short disk, or else nil.
func (d *NodeDescription) WorstDisk() *ShortDisk {
	disks := d.GetShortDisks()
	if len(disks) == 0 {
		return nil
	}
	return disks[max(0, slices.IndexFunc(disks, (*ShortDisk).Full))]
}
