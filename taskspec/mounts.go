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

	// DriverOptions make a volume a network share or a folder of the node; see Effective and Share.
	DriverOptions map[string]string
	// FillsEmpty says that the source gets the image's files if it is an empty folder. Effective
	// sets it.
	FillsEmpty bool
	// Allowed lists the paths that the task's zone lets tasks mount. The node fills it in for a
	// bind mount. No symbolic link may lead outside these paths.
	Allowed []string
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

// WhyNoSlave explains why tasks cannot have the propagations rslave and slave. mount_setattr(2)
// changes only existing mounts, so a mount that propagates later keeps the options that it has on
// the node.
const WhyNoSlave = "what the node mounts there later would be writable in the task, with its devices and set-uid programs"

// checkAskedMounts refuses mounts that older managers accepted but that nodes refuse.
func checkAskedMounts(mounts []Mount) error {
	for _, m := range mounts {
		if strings.HasSuffix(m.Propagation, "slave") {
			return warden.Hint(invalid("the mount at %s has the propagation %s: %s", warden.Clip(m.Target), m.Propagation, WhyNoSlave),
				"leave out bind-propagation. Tasks see what is mounted when they start: `wardenctl service update --force SERVICE` replaces them")
		}
	}
	return nil
}

// checkMounts refuses mounts that no task can have. holdConfigs says whether a config may lie
// inside a volume or a bind mount. Errors: CodeInvalid, CodeTooLarge.
func checkMounts(mounts []Mount, configs []File, holdConfigs bool) error {
	if len(mounts) > mountsMax {
		return tooLarge("%d mounts; the limit is %d", len(mounts), mountsMax)
	}
	targets := make(map[string]bool, len(mounts))
	for _, m := range mounts {
		if targets[m.Target] {
			return warden.Hint(invalid("two mounts have the target %s", warden.Clip(m.Target)), "give each mount its own target")
		}
		targets[m.Target] = true
		if err := m.check(); err != nil {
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

func (m Mount) check() error {
	switch t := m.Target; {
	case !cleanPath(t) || t == "/":
		return warden.Hint(invalid("the target %q of a mount is not the absolute path of a file or folder", warden.Clip(t)), "write it as target=/data")
	case t == "/proc" || t == "/sys" || t == "/dev" || strings.HasPrefix(t, "/proc/"):
		return warden.Hint(invalid("a mount cannot have the target %s: it is the kernel's", warden.Clip(t)), "choose another target")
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
