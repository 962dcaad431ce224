//go:build linux

// Package diskspace measures a file system, and says when it is short of space.
package diskspace

import (
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// Space is the size and the free room of a file system. A size of 0 means that there is no limit.
type Space struct{ Size, Free, Inodes, FreeInodes int64 }

// Of measures the file system of a path. It can hang on a network share.
func Of(path string) (Space, error) {
	var fs unix.Statfs_t
	err := os.NewSyscallError("statfs", unix.Statfs(path, &fs))
	// Some file systems report the largest number for "no limit".
	count := func(n uint64) int64 { return int64(min(n, 1<<40)) }
	return Space{count(fs.Blocks) * int64(fs.Frsize), count(fs.Bavail) * int64(fs.Frsize), count(fs.Files), count(fs.Ffree)}, err
}

// ShortBytes returns the free room below which a disk of this size is short. That is a tenth of the
// disk, and at most 4 GiB. For a small disk, it is 64 MiB, but at most a quarter of the disk.
func ShortBytes(size int64) int64 { return min(max(size/10, min(64<<20, size/4)), 4<<30) }

// ShortInodes is like ShortBytes for the number of inodes.
func ShortInodes(inodes int64) int64 { return min(inodes/20, 100_000) }

// InodesAhead is how many files a writer may create between two calls of Room.
const InodesAhead = 64

// Room returns how many bytes the disk can take before it is short of space. The result is negative
// if the disk is already short of space, or if InodesAhead more files would make it short of
// inodes.
func (s Space) Room() int64 {
	switch {
	case s.Size == 0:
		return math.MaxInt64
	case s.Inodes > 0 && s.FreeInodes < ShortInodes(s.Inodes)+InodesAhead:
		return -1
	}
	return s.Free - ShortBytes(s.Size)
}
