//go:build linux

// Package unowned marks the root of a volume whose owner a restore had to guess. The first task
// that may write to the volume takes the root, and clears the mark. Tasks cannot set the mark. It
// is an extended attribute, so it stays with the data in a move or a backup.
package unowned

import (
	"errors"

	"golang.org/x/sys/unix"
)

const attribute = "trusted.warden.unowned"

// Mark marks a folder.
func Mark(dir string) error { return unix.Setxattr(dir, attribute, []byte("1"), 0) }

// Is reports whether a folder has the mark.
func Is(dir string) bool {
	_, err := unix.Getxattr(dir, attribute, nil)
	return err == nil
}

// Clear removes the mark, if the folder still has it.
func Clear(dir string) error {
	if err := unix.Removexattr(dir, attribute); !errors.Is(err, unix.ENODATA) {
		return err
	}
	return nil
}
