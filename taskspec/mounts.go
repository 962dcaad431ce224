package taskspec

import (
	"path"
	"slices"
	"strings"

	"warden"
)

// Mount is a volume, bind mount or tmpfs in a task's file system. Its fields mirror api.Mount.
type Mount struct {
	Type string // MountVolume, MountBind or MountTmpfs
	// Source is a volume's name, or a bind mount's absolute path on the node. A volume without a
	// name is deleted with the task.
	Source        string
	Target        string // absolute path in the task
	ReadOnly      bool
	Propagation   string // of a bind mount; "": rprivate
	NonRecursive  bool
	WritableBelow bool // submounts of a read-only bind mount stay writable
	NoCopy        bool
	Subpath       string
	Labels        map[string]string
	TmpfsBytes    int64  // 0: as much as the task may have
	TmpfsMode     uint32 // 0: 01777
	// TmpfsUID and TmpfsGID own a tmpfs. 0 means root, or with strict confinement the task's user.
	TmpfsUID, TmpfsGID uint32

	// DriverOptions make a volume a network share or a folder of the node; see Effective and Share.
	DriverOptions map[string]string
	// FillsEmpty says that the source gets the image's files if it is an empty folder. Effective
	// sets it.
	FillsEmpty bool
	// Allowed lists the paths that the task's zone lets tasks mount. The node fills it in for a
	// bind mount. No symbolic link may lead outside these paths.
	Allowed []string
	// MayPropagate says that the zone allows the propagations rslave and slave. The node fills it
	// in.
	MayPropagate bool
	// Socket is the path of a socket that the node has made for this task. If the node fills it in,
	// the task gets that socket instead of Source, and Allowed does not apply.
	Socket string
	// Cluster and Zone identify whose data a volume may hold. Node names the node in messages. The
	// node fills in all three.
	Cluster, Zone, Node string
	// Only a guarded node sets the next two fields. Service is the name of the task's service, and
	// Literal says that the spec names the source without a placeholder.
	Service string
	Literal bool
}

// Types of mounts.
const (
	MountVolume = "volume"
	MountBind   = "bind"
	MountTmpfs  = "tmpfs"
)

// Bounds of mounts.
const (
	mountsMax    = 256
	mountPathMax = 2048
)

// Propagations lists the mount propagations that a spec can have. "shared" is absent, because it
// would let a task create mounts on its node.
var Propagations = []string{"rprivate", "private", "rslave", "slave"}

// checkTmpfsOwners refuses an owner that a mount cannot have.
func checkTmpfsOwners(mounts []Mount) error {
	for _, m := range mounts {
		if id := max(m.TmpfsUID, m.TmpfsGID); id != 0 && m.Type != MountTmpfs {
			return invalid("the mount at %s has type=%s and options of another type", warden.Clip(m.Target), m.Type)
		} else if id > idMax {
			return invalid("the uid or gid of the mount at %s is too large; the highest is %d", warden.Clip(m.Target), idMax)
		}
	}
	return nil
}

// checkMounts refuses mounts that no task can have. holdConfigs says whether a config may lie
// inside a volume or a bind mount, and knowsSys whether the node's /sys may be at /sys. Errors:
// CodeInvalid, CodeTooLarge.
func checkMounts(mounts []Mount, configs []File, holdConfigs, knowsSys bool) error {
	if len(mounts) > mountsMax {
		return tooLarge("%d mounts; the limit is %d", len(mounts), mountsMax)
	}
	targets := make(map[string]bool, len(mounts))
	for _, m := range mounts {
		if targets[m.Target] {
			return warden.Hint(invalid("two mounts have the target %s", warden.Clip(m.Target)), "give each mount its own target")
		}
		targets[m.Target] = true
		if err := m.check(knowsSys); err != nil {
			return err
		}
		// A tmpfs, such as one at /run, may contain a reserved directory, because a tmpfs is
		// private to the task and ends with it.
		for _, taken := range [][2]string{{warden.SecretsDir, "secrets"}, {"/.warden", "Warden itself"}} {
			if dir := taken[0]; Within(m.Target, dir) || m.Type != MountTmpfs && Within(dir, m.Target) {
				return errTaken(m, dir, taken[1])
			}
		}
		for _, f := range configs {
			if Within(m.Target, f.Target) || !holdConfigs && m.Type != MountTmpfs && Within(f.Target, m.Target) {
				return errTaken(m, f.Target, "the config "+warden.Clip(f.Secret))
			}
		}
	}
	return nil
}

// errTaken refuses the mount because it would cover path, which is for whose.
func errTaken(m Mount, path, whose string) error {
	return warden.Hint(invalid("a mount cannot have the target %s: %s is for %s", warden.Clip(m.Target), warden.Clip(path), whose), "choose another target")
}

// cleanPath reports whether text is a clean absolute path.
func cleanPath(text string) bool {
	return path.IsAbs(text) && path.Clean(text) == text && len(text) <= mountPathMax && !strings.ContainsAny(text, "\x00\n")
}

func errKernelTarget(target string) error {
	return warden.Hint(invalid("a mount cannot have the target %s: it is the kernel's", warden.Clip(target)), "choose another target")
}

func (m Mount) check(knowsSys bool) error {
	switch t := m.Target; {
	case !cleanPath(t) || t == "/":
		return warden.Hint(invalid("the target %q of a mount is not the absolute path of a file or folder", warden.Clip(t)), "write it as target=/data")
	case t == sysDir && knowsSys && m.IsHostSys():
	case t == sysDir && knowsSys:
		return warden.Hint(errKernelTarget(t),
			"choose another target. If the zone allows it, a task can have the node's /sys read-only: /sys:/sys:ro")
	case m.IsHostSys():
		return warden.Hint(errKernelTarget(t), "choose another target. A zone can allow this one when all managers are upgraded")
	case t == "/proc" || t == sysDir || t == "/dev" || strings.HasPrefix(t, "/proc/"):
		return errKernelTarget(t)
	}
	isVolume, isBind, isTmpfs := m.Type == MountVolume, m.Type == MountBind, m.Type == MountTmpfs
	switch {
	case !isVolume && !isBind && !isTmpfs:
		return invalid("the mount at %s has the type %q; it must be volume, bind or tmpfs", warden.Clip(m.Target), warden.Clip(m.Type))
	case isTmpfs && m.Source != "":
		return warden.Hint(invalid("the mount at %s has type=tmpfs and a source", warden.Clip(m.Target)), "leave out the source")
	case isBind && !cleanPath(m.Source):
		return warden.Hint(invalid("the source %q of the mount at %s is not an absolute path", warden.Clip(m.Source), warden.Clip(m.Target)), "write the path that the nodes have, or use type=volume")
	case !isVolume && (m.NoCopy || m.Subpath != "" || len(m.Labels) > 0), !isBind && (m.Propagation != "" || m.NonRecursive || m.WritableBelow),
		!isTmpfs && (m.TmpfsBytes != 0 || m.TmpfsMode != 0):
		return invalid("the mount at %s has type=%s and options of another type", warden.Clip(m.Target), m.Type)
	case m.WritableBelow && (!m.ReadOnly || m.NonRecursive):
		return invalid("the mount at %s keeps what is below writable, and is not read-only or has nothing below", warden.Clip(m.Target))
	case m.TmpfsBytes < 0 || m.TmpfsBytes > resourceMax:
		return invalid("the mount at %s has a size of %d bytes; it must be from 0 to %d", warden.Clip(m.Target), m.TmpfsBytes, int64(resourceMax))
	case m.TmpfsMode > 0o7777:
		return invalid("the mount at %s has the mode %#o; it has more than the bits 07777", warden.Clip(m.Target), m.TmpfsMode)
	case m.Subpath != "" && (!cleanPath("/"+m.Subpath) || m.Source == ""):
		return warden.Hint(invalid("the mount at %s has the subpath %q", warden.Clip(m.Target), warden.Clip(m.Subpath)), "name a volume, and a folder in it without \"..\" or a / at its begin or end")
	}
	if m.Propagation != "" && !slices.Contains(Propagations, m.Propagation) {
		return warden.Hint(invalid("the mount at %s has the propagation %q", warden.Clip(m.Target), warden.Clip(m.Propagation)),
			"leave it out: the mounts of a task and of its node are apart, as with rprivate")
	}
	if isVolume && m.Source != "" {
		if err := CheckVolumeSource(m.Source); err != nil {
			if path.IsAbs(m.Source) {
				return warden.Hint(err, "to mount a path of the node, use type=bind")
			}
			return err
		}
	}
	return warden.CheckLabels("labels of a volume", m.Labels)
}
