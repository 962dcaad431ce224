package confine

import (
	"encoding/binary"
	"io"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// Foreign reports whether the file at path is a 32-bit program for this machine. The filter kills
// such a program with SIGSYS at its first system call. Foreign returns false for scripts and for
// files that it cannot read.
func Foreign(path string) bool {
	// O_NONBLOCK keeps the open from blocking if the file is a FIFO.
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return false
	}
	defer f.Close()
	// class and machine are offsets in the ELF header (elf(5)). class32 is ELFCLASS32.
	const class, class32, machine = 4, 1, 18
	var header [20]byte
	if _, err := io.ReadFull(f, header[:]); err != nil || string(header[:class]) != "\x7fELF" || header[class] != class32 {
		return false
	}
	return slices.Contains(foreignMachines, binary.LittleEndian.Uint16(header[machine:]))
}
