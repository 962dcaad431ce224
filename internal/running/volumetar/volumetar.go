// Package volumetar writes the files of a volume as a tar archive, and unpacks such an archive.
//
// The format is POSIX pax with GNU's extensions for holes (sparse format 1.0) and extended
// attributes (SCHILY.xattr). An archive has numeric owners, modes, modification times, hard and
// symbolic links, and named pipes. It has no sockets and no device nodes. GNU tar unpacks all of it
// with --numeric-owner --xattrs --xattrs-include='*'.
//
// Unpack also takes what other tools write: compression, ACLs as text, and no entry for the root.
//
// Invariants:
//   - Write reads nothing outside the folder, even while another process replaces paths with links.
//   - Unpack writes nothing outside the folder, whatever the archive has.
//   - A symbolic link is data. It may have any target, and neither function follows it.
//   - Memory does not depend on the size or the number of files, except that Write remembers a file
//     with several hard links until it has seen all of them.
//
// Writing and unpacking need Linux 5.6 and /proc; Check runs on any system. The package leaves
// encryption and syncing to the caller.
package volumetar

import (
	"strconv"
	"strings"
)

const (
	blockBytes  = 512
	bufferBytes = 256 << 10
	// pathMax bounds a path in an archive, and with it the number of open folders.
	pathMax = 4095
	// specialMax is the most that archive/tar reads as a pax header, or as a map of holes.
	specialMax = 1 << 20
	// aclsMax bounds the default ACLs of the open folders, which Unpack keeps in memory.
	aclsMax = 8 << 20

	xattrPrefix = "SCHILY.xattr."
	accessACL   = "system.posix_acl_access"
	defaultACL  = "system.posix_acl_default"
)

var zeros [bufferBytes]byte

// padding returns the zeros that fill the last block of n bytes.
func padding(n int64) []byte { return zeros[:-n&(blockBytes-1)] }

// extent is a part of a file between holes.
type extent struct{ offset, length int64 }

// A key in a pax header cannot have "=", so GNU tar escapes it in the names of attributes.
var (
	escapeXattr   = strings.NewReplacer("%", "%25", "=", "%3D")
	unescapeXattr = strings.NewReplacer("%25", "%", "%3D", "=")
)

// kept reports whether an extended attribute belongs to the data. The others, such as SELinux's
// labels, belong to the host.
func kept(name string) bool {
	return strings.HasPrefix(name, "user.") || strings.HasPrefix(name, "trusted.") ||
		name == "security.capability" || name == accessACL || name == defaultACL
}

// pathOf returns a path that leads to the open file itself, even if that file is a symbolic link.
func pathOf(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }
