//go:build linux

package volumetar

import (
	"archive/tar"
	"fmt"

	"golang.org/x/sys/unix"

	"warden/internal/running/unowned"
)

// rootOwner chooses the owner of a root that the archive does not describe, as after `tar -c *`.
type rootOwner struct {
	former    *tar.Header // the root of the replaced data, or nil
	hasFormer bool        // an entry belongs to the owner of that root
	taken     bool        // the archive gives the root to another user
	uid, gid  int         // the first owner in the archive other than root
}

// newRootOwner takes the folder of the replaced data, or "".
func newRootOwner(old string) (*rootOwner, error) {
	if old == "" || unowned.Is(old) {
		return &rootOwner{}, nil
	}
	var stat unix.Stat_t
	if err := unix.Stat(old, &stat); err != nil {
		return nil, fmt.Errorf("reading the volume's owner: %w", err)
	}
	h := &tar.Header{Uid: int(stat.Uid), Gid: int(stat.Gid), Mode: int64(stat.Mode), PAXRecords: map[string]string{}}
	for _, name := range []string{accessACL, defaultACL} {
		if value := attribute(old, name); value != "" {
			h.PAXRecords[xattrPrefix+name] = value
		}
	}
	return &rootOwner{former: h}, nil
}

func (o *rootOwner) see(h *tar.Header) {
	if o.uid == 0 && max(h.Uid, h.Gid) < 1<<16 { // A task cannot take a folder from a higher ID.
		o.uid, o.gid = h.Uid, h.Gid
	}
	if o.former != nil && h.Uid == o.former.Uid {
		o.hasFormer = true
	} else if h.Name == "." {
		o.taken = true
	}
}

// missing returns the former owner if others own the root or all entries, and otherwise 0.
func (o *rootOwner) missing() uint32 {
	if o.former == nil || o.hasFormer && !o.taken {
		return 0
	}
	return uint32(o.former.Uid)
}

// give makes the root like the former one. Without that, the root goes to the owner of the files,
// which suits an image that starts as root and then changes its user.
func (o *rootOwner) give(root *folder) error {
	if o.former != nil {
		root.acl = o.former.PAXRecords[xattrPrefix+defaultACL]
		return describe(root.fd, ".", o.former)
	}
	// If the mark cannot be set, the folder keeps the guessed owner.
	_ = unowned.Mark(pathOf(root.fd))
	return unix.Fchown(root.fd, o.uid, o.gid)
}

// attribute returns an extended attribute of a file, or "".
func attribute(path, name string) string {
	if n, _ := unix.Getxattr(path, name, nil); n > 0 {
		value := make([]byte, n)
		if n, err := unix.Getxattr(path, name, value); err == nil {
			return string(value[:n])
		}
	}
	return ""
}
