//go:build linux

package volumetar

import (
	"warden"
	"warden/internal/diskspace"
)

// Other programs write to the disk too, so room measures it again after this many bytes, or after
// diskspace.InodesAhead files.
const stepBytes = 4 << 20

// Disk says how much of its disk an archive may use.
type Disk struct {
	// Spare refuses the archive before the disk runs short. Without it, an uncompressed archive may
	// use the whole disk.
	Spare bool
	// Reclaim is called if the bytes that are needed next would make the disk short. It can free
	// space, or refuse the archive. It may be nil.
	Reclaim func(bytes int64) error
}

// room applies the limits of a Disk while an archive is unpacked.
type room struct {
	Disk
	dir                   string
	keptBytes, keptInodes int64 // what must stay free
	bytes, inodes         int64 // what may be used before the next measurement
}

func newRoom(dir string, disk Disk) (*room, error) {
	// A restore may be the repair of a node whose disk is already short. It then gets
	// half of what is left.
	kept := func(short, free int64) int64 {
		if free < short {
			return free / 2
		}
		return short
	}
	s, err := diskspace.Of(dir)
	return &room{Disk: disk, dir: dir, keptBytes: kept(diskspace.ShortBytes(s.Size), s.Free),
		keptInodes: kept(diskspace.ShortInodes(s.Inodes), s.FreeInodes)}, err
}

// take is like check, and also counts the bytes and inodes as used.
func (r *room) take(bytes, inodes int64) error {
	err := r.check(bytes, inodes)
	r.bytes, r.inodes = r.bytes-bytes, r.inodes-inodes
	return err
}

// check fails with CodeTooLarge unless the disk can spare the bytes and the inodes.
func (r *room) check(bytes, inodes int64) error {
	if bytes <= r.bytes && inodes <= r.inodes {
		return nil
	}
	s, err := diskspace.Of(r.dir)
	if err == nil && r.Reclaim != nil && s.Room() < bytes {
		if err = r.Reclaim(bytes); err == nil {
			s, err = diskspace.Of(r.dir)
		}
	}
	if err != nil {
		return err
	}
	const wouldLeave = "the archive is too large: it would leave the node's disk with "
	spareBytes, spareInodes := s.Free-r.keptBytes, s.FreeInodes-r.keptInodes
	switch {
	case !r.Spare: // A write reports the full disk.
	case s.Size > 0 && bytes > spareBytes:
		return NoRoom(wouldLeave+"less than %d MiB free", (r.keptBytes+1<<20-1)>>20)
	case s.Inodes > 0 && inodes > spareInodes:
		return NoRoom(wouldLeave+"fewer than %d free inodes", r.keptInodes)
	}
	// Measure again when the archive reaches the reserve, and then once per step.
	if r.bytes, r.inodes = stepBytes, diskspace.InodesAhead; s.Size > 0 && bytes <= spareBytes {
		r.bytes = min(r.bytes, spareBytes)
	}
	if s.Inodes > 0 && inodes <= spareInodes {
		r.inodes = min(r.inodes, spareInodes)
	}
	return nil
}

// NoRoom returns the error for an archive that does not fit on the disk. Its code is CodeTooLarge.
func NoRoom(format string, args ...any) error {
	return warden.Hint(warden.Errorf(warden.CodeTooLarge, "", format, args...),
		"the old data is unchanged; the disk needs room for both the old and the new data")
}
