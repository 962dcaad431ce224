package taskspec

import (
	"path"
	"slices"

	"warden"
	"warden/internal/lazy"
)

// initPaths lists the paths at which images keep an init of any make. s6-overlay has /init.
var initPaths = []string{"/init", "/sbin/init", "/usr/sbin/init"}

// initName matches the file name of an init, including the names of the downloads of tini and
// dumb-init, such as tini-static-amd64 and dumb-init_1.2.5_x86_64.
var initName = lazy.Regexp(`^((tini(-static|-muslc)?|dumb-init)([-_]v?[0-9][0-9.]*)?([-_.](amd64|x86_64|arm64|aarch64))?` +
	`|docker-init|catatonit|s6-svscan|my_init)$`)

// IsFirst reports whether the program is process 1 of its task, instead of Warden's init. command
// is the result of Program.CommandLine. Pure.
func (c Container) IsFirst(command []string) bool {
	if c.Init != "" || c.Edition < warden.EditionsVersion || len(command) == 0 {
		return c.Init == InitNever
	}
	return slices.Contains(initPaths, path.Clean(command[0])) || initName().MatchString(path.Base(command[0]))
}
