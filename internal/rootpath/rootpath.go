// Package rootpath checks that only root can change what a path leads to. Code that runs as root
// calls it before loading a library or starting a program.
package rootpath

import (
	"cmp"
	"io/fs"
	"path"
	"strings"
	"syscall"

	"warden"
)

const linksMax = 40 // symbolic links in a path; the same limit as in Linux

// Resolve follows the links of an absolute path in host, which is the root file system. It fails if
// anyone but root can change any element, so the result is still valid when the file is used. An
// ACL that grants write access is caught too, because it shows in the group's permission bits.
//
// Errors: CodeNotFound, CodeDenied, and CodeInvalid for a loop of links.
func Resolve(host fs.FS, name string) (string, error) {
	// The first element of rest is empty, so the loop checks "/" first.
	at, rest, links := "/", strings.Split(name, "/"), 0
	for len(rest) > 0 {
		at, rest = path.Join(at, rest[0]), rest[1:]
		info, err := fs.Lstat(host, cmp.Or(at[1:], "."))
		if err != nil {
			return "", warden.Errorf(warden.CodeNotFound, "", "%s was not found", at)
		}
		isLink := info.Mode()&fs.ModeSymlink != 0
		if info.Sys().(*syscall.Stat_t).Uid != 0 || !isLink && info.Mode()&0o022 != 0 {
			return "", warden.Errorf(warden.CodeDenied, "", "users other than root can change %s", at)
		}
		if !isLink {
			continue
		}
		target, err := fs.ReadLink(host, at[1:])
		if links++; err != nil || links > linksMax {
			return "", warden.Errorf(warden.CodeInvalid, "", "the symbolic link %s leads to no file", at)
		}
		if at = path.Dir(at); path.IsAbs(target) {
			at = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return at, nil
}
