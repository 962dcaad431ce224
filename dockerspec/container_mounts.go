package dockerspec

import (
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"warden/api"
	"warden/internal/typed"
)

// shmBytes is the size of /dev/shm in every task.
const shmBytes = 64 << 20

// volumes turns all ways to ask for a mount into the mounts of a service.
func (p *containerParser) volumes() {
	h := p.host
	if h.VolumeDriver != "" && h.VolumeDriver != api.VolumeDriver {
		p.refuse("--volume-driver", "there is no volume driver "+quote(h.VolumeDriver), useShare)
	}
	if !p.fits("--volume", len(h.Mounts)+len(h.Binds)+len(h.Tmpfs)+len(p.config.Volumes), listMax) {
		return
	}
	mounts := slices.Clone(h.Mounts)
	for _, bind := range h.Binds {
		mounts = append(mounts, p.bind(bind))
		p.storeOrigin(mounts[len(mounts)-1].Target, fromBinds, bind)
	}
	for _, target := range slices.Sorted(maps.Keys(h.Tmpfs)) {
		mounts = append(mounts, p.tmpfs(target, h.Tmpfs[target]))
		p.storeOrigin(target, fromTmpfs, h.Tmpfs[target])
	}
	if h.ShmSize != 0 && h.ShmSize != shmBytes {
		mounts = append(mounts, mount.Mount{Type: mount.TypeTmpfs, Target: "/dev/shm", TmpfsOptions: &mount.TmpfsOptions{SizeBytes: h.ShmSize}})
		p.storeOrigin("/dev/shm", fromShmSize, "")
	}
	// Libraries also list the targets of the other mounts here.
	for _, target := range slices.Sorted(maps.Keys(p.config.Volumes)) {
		if !slices.ContainsFunc(mounts, func(m mount.Mount) bool { return cleanPath(m.Target) == cleanPath(target) }) {
			mounts = append(mounts, mount.Mount{Type: mount.TypeVolume, Target: target})
			p.storeOrigin(target, fromVolumes, "")
		}
	}
	p.program.Mounts = mounts
}

// bind reads TARGET, or SOURCE:TARGET with optional options after another colon.
func (p *containerParser) bind(text string) mount.Mount {
	flag := "--volume " + quote(text)
	source, rest, hasSource := strings.Cut(text, ":")
	if !hasSource {
		return mount.Mount{Type: mount.TypeVolume, Target: text}
	}
	target, options, _ := strings.Cut(rest, ":")
	m := mount.Mount{Type: mount.TypeVolume, Source: source, Target: target}
	switch {
	case source == "":
		p.refuse(flag, "the source is empty", "name a volume or a path on the node, or leave out the colon")
	case strings.HasPrefix(source, "/"):
		m.Type = mount.TypeBind
	}
	list := strings.FieldsFunc(options, func(r rune) bool { return r == ',' })
	for _, option := range list {
		switch {
		case option == "ro":
			m.ReadOnly = true
		case option == "rw":
		case option == "nocopy":
			m.VolumeOptions = &mount.VolumeOptions{NoCopy: true}
		case option == "z", option == "Z":
			p.warn(flag, "nodes do not change SELinux labels, so the option "+option+" has no effect", leaveItOut)
		case option == "cached", option == "delegated", option == "consistent":
			m.Consistency = mount.Consistency(option)
		case slices.Contains(mount.Propagations, mount.Propagation(option)):
			m.BindOptions = &mount.BindOptions{Propagation: mount.Propagation(option)}
		default:
			p.refuse(flag, quote(option)+" is not an option of a mount", "use ro, rw or nocopy")
		}
	}
	if m.ReadOnly && slices.Contains(list, "rw") {
		p.refuse(flag, "the options ro and rw contradict each other", "keep one of them")
	}
	return m
}

func (p *containerParser) tmpfs(target, options string) mount.Mount {
	m, unknown := ParseTmpfs(target, options)
	if slices.Contains(slices.Concat(m.TmpfsOptions.Options...), "exec") {
		unknown = append(unknown, "exec")
	}
	// Every tmpfs is noexec.
	m.TmpfsOptions.Options = slices.DeleteFunc(m.TmpfsOptions.Options, func(o []string) bool { return len(o) == 1 })
	for _, option := range unknown {
		p.refuse("--tmpfs "+quote(target), "the option "+quote(option)+" is not supported",
			"use ro, rw, size=64m, mode=1777, uid=1000 or gid=1000; programs can run from a volume")
	}
	return m
}

// ParseTmpfs reads the options of a tmpfs as `docker run --tmpfs` and stack files write them, such
// as "size=64m,ro". It also returns the options that it does not know.
func ParseTmpfs(target, options string) (m mount.Mount, unknown []string) {
	m = mount.Mount{Type: mount.TypeTmpfs, Target: target, TmpfsOptions: &mount.TmpfsOptions{}}
	for option := range strings.SplitSeq(options, ",") {
		key, value, _ := strings.Cut(option, "=")
		size, sizeErr := typed.Size(value)
		mode, modeErr := strconv.ParseUint(value, 8, 12)
		_, idErr := strconv.ParseUint(value, 10, 32)
		switch {
		case option == "", option == "nosuid", option == "nodev":
			// Every tmpfs has these options.
		case option == "ro", option == "rw":
			m.ReadOnly = option == "ro"
		case option == "exec", option == "noexec":
			m.TmpfsOptions.Options = append(m.TmpfsOptions.Options, []string{option})
		case (key == "uid" || key == "gid") && idErr == nil:
			m.TmpfsOptions.Options = append(m.TmpfsOptions.Options, []string{key, value})
		case key == "size" && sizeErr == nil:
			m.TmpfsOptions.SizeBytes = size
		case key == "mode" && modeErr == nil && mode != 0: // 0 would select the default mode.
			m.TmpfsOptions.Mode = os.FileMode(mode)
		default:
			unknown = append(unknown, option)
		}
	}
	return m, unknown
}
