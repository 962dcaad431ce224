package dockerspec

import (
	"maps"
	"os"
	"path"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"warden/api"
	"warden/taskspec"
)

// sizeOption is the local driver's limit of a volume's size, which Docker enforces only on XFS with
// project quotas. It has no effect here, and is stored at storedSize.
const (
	sizeOption = "size"
	storedSize = "VolumeOptions.DriverConfig.Options.size"
)

const useShare = "to use a network share, give the driver local the options type (nfs or cifs), device and o"

func (p *serviceParser) mounts(mounts []mount.Mount) {
	if !p.fits(mountsPath, len(mounts), listMax) {
		return
	}
	before := p.refusals
	var samples []*api.Mount
	for i := range mounts {
		at, was := indexed(mountsPath, i), p.refusals
		m := p.mount(at, &mounts[i])
		p.task.Mounts = append(p.task.Mounts, m)
		sample := api.Shallow(m)
		sample.DriverOptions = nil // volumeOptions has checked them
		if m.Type == api.MountType_MOUNT_TYPE_VOLUME && strings.Contains(m.Source, "{{") {
			var err error
			sample.Source, err = p.sampleFacts().VolumeName(m.Source)
			p.report(at+".Source", err)
		}
		samples = append(samples, sample)
		// A refused option must not hide a fault of the paths.
		if p.refusals != was {
			sample = &api.Mount{Type: api.MountType_MOUNT_TYPE_TMPFS, Target: m.Target}
		}
		p.check(at, &api.TaskSpec{Mounts: []*api.Mount{sample}})
	}
	if p.refusals == before && len(samples) > 1 {
		p.check(mountsPath, &api.TaskSpec{Mounts: samples})
	}
}

func (p *serviceParser) mount(at string, d *mount.Mount) *api.Mount {
	m := &api.Mount{Source: d.Source, Target: p.respell(mountSpelling, d.Target), ReadOnly: d.ReadOnly,
		Type: choose(p, at+".Type", d.Type, api.MountType_MOUNT_TYPE_BIND, api.MountType_MOUNT_TYPE_VOLUME, api.MountType_MOUNT_TYPE_TMPFS)}
	if m.Type == api.MountType_MOUNT_TYPE_BIND {
		m.Source = p.respell(sourceSpelling, m.Source)
	}
	switch c := mount.Consistency(strings.ToLower(string(d.Consistency))); c {
	case "", mount.ConsistencyDefault, mount.ConsistencyFull, mount.ConsistencyCached, mount.ConsistencyDelegated:
		p.store(storedMount(m.Target)+"Consistency", string(c))
	default:
		p.refuse(at+".Consistency", quote(c)+" is not supported", "leave it out: all values mean the same on Linux")
	}
	// Some clients send empty options of every type.
	belongs := func(field string, options any, kind api.MountType) bool {
		o := reflect.ValueOf(options)
		if !o.IsNil() && !o.Elem().IsZero() && m.Type != kind {
			p.refuse(at+field, "these options are for a mount of the type "+kind.Word(), "leave them out, or change the type")
		}
		return !o.IsNil() && m.Type == kind
	}
	if o := d.BindOptions; belongs(".BindOptions", o, api.MountType_MOUNT_TYPE_BIND) {
		p.bindOptions(at+".BindOptions", m, o)
	}
	if o := d.VolumeOptions; belongs(".VolumeOptions", o, api.MountType_MOUNT_TYPE_VOLUME) {
		p.volumeOptions(at+".VolumeOptions", m, o)
	}
	if o := d.TmpfsOptions; belongs(".TmpfsOptions", o, api.MountType_MOUNT_TYPE_TMPFS) {
		p.tmpfsOptions(at+".TmpfsOptions", m, o)
	}
	if o := d.ImageOptions; o != nil && o.Subpath != "" {
		p.refuse(at+".ImageOptions", "a task cannot mount an image", "copy the files into the service's image, or pass them as configs")
	}
	if d.ClusterOptions != nil {
		p.refuse(at+".ClusterOptions", "volumes are folders of their node, and there are no cluster volumes", useShare)
	}
	return m
}

// cleanPath mends spellings such as a slash at the end. It leaves a missing path empty.
func cleanPath(text string) string {
	if text == "" {
		return ""
	}
	return path.Clean(text)
}

func (p *serviceParser) bindOptions(at string, m *api.Mount, o *mount.BindOptions) {
	m.Propagation, m.NonRecursive = strings.ToLower(string(o.Propagation)), o.NonRecursive
	// Docker ignores the setting where it has no meaning, and Warden's spec must not have it there.
	m.WritableBelow = o.ReadOnlyNonRecursive && m.ReadOnly && !o.NonRecursive
	const leaveOut = "leave out the propagation: a task sees what is mounted on its node when the task starts"
	switch mount.Propagation(m.Propagation) {
	case "", mount.PropagationRPrivate, mount.PropagationPrivate:
	case mount.PropagationRSlave, mount.PropagationSlave: // The zone decides.
	case mount.PropagationRShared, mount.PropagationShared:
		p.refuse(at+".Propagation", m.Propagation+" is not supported: the task could create mounts on its node", leaveOut)
	default:
		p.refuse(at+".Propagation", quote(m.Propagation)+" is not a propagation", leaveOut)
	}
	if o.ReadOnlyNonRecursive && o.ReadOnlyForceRecursive {
		p.refuse(at+".ReadOnlyForceRecursive", "the option contradicts ReadOnlyNonRecursive", "set one of the two")
	}
	stored := storedMount(m.Target) + "BindOptions."
	p.storeIf(o.ReadOnlyNonRecursive && !m.WritableBelow, stored+"ReadOnlyNonRecursive", "true")
	// Nodes always behave as ReadOnlyForceRecursive asks.
	p.storeIf(o.ReadOnlyForceRecursive, stored+"ReadOnlyForceRecursive", "true")
	if o.CreateMountpoint {
		p.store(stored+"CreateMountpoint", "true")
		p.warn(at+".CreateMountpoint", "nodes do not create the source of a bind mount", "create "+quote(m.Source)+" on the nodes, or use a volume")
	}
}

func (p *serviceParser) volumeOptions(at string, m *api.Mount, o *mount.VolumeOptions) {
	m.NoCopy, m.Labels, m.Subpath = o.NoCopy, maps.Clone(o.Labels), p.respell(subpathSpelling, o.Subpath)
	switch d := o.DriverConfig; {
	case d == nil:
	case d.Name != "" && d.Name != api.VolumeDriver:
		p.refuse(at+".DriverConfig.Name", "there is no volume driver "+quote(d.Name)+", and a folder of the node in its place would lose the data", useShare)
	default:
		if size := d.Options[sizeOption]; size != "" && len(d.Options) == 1 {
			p.store(storedMount(m.Target)+storedSize, size)
			p.warn(at+".DriverConfig.Options", "nodes do not limit the size of a volume", "leave out the option size")
		} else if len(d.Options) > 0 {
			m.DriverOptions = maps.Clone(d.Options)
			// The sample always has the password's secret. The check of the whole service finds out
			// later whether the service really has it.
			sample := taskspec.Spec{Files: []taskspec.File{{Target: d.Options[taskspec.SecretOption]}}}
			sample.Mounts = []taskspec.Mount{{Type: taskspec.MountVolume, Target: m.Target, DriverOptions: d.Options}}
			p.report(at+".DriverConfig.Options", taskspec.CheckShares(sample))
		}
		p.store(storedMount(m.Target)+"VolumeOptions.DriverConfig.Name", d.Name)
	}
}

func (p *serviceParser) tmpfsOptions(at string, m *api.Mount, o *mount.TmpfsOptions) {
	m.TmpfsSizeBytes, m.TmpfsMode = o.SizeBytes, uint32(o.Mode)
	for _, option := range o.Options {
		key, value, _ := strings.Cut(strings.Join(option, "="), "=")
		switch id, err := strconv.ParseUint(value, 10, 32); {
		case slices.Equal(option, []string{"noexec"}):
			p.store(storedMount(m.Target)+"TmpfsOptions.Options", "noexec")
		case key != "uid" && key != "gid" || err != nil:
			p.refuse(at+".Options", "every tmpfs has the option noexec, and a service can set only uid and gid",
				"leave out the other options; programs can run from a volume")
			return
		case key == "uid":
			m.TmpfsUid = uint32(id)
		default:
			m.TmpfsGid = uint32(id)
		}
	}
}

// tmpfsOwner returns the options uid and gid of a tmpfs that has them.
func tmpfsOwner(m *api.Mount) (options [][]string) {
	if m.GetTmpfsUid() != 0 {
		options = append(options, []string{"uid", strconv.Itoa(int(m.TmpfsUid))})
	}
	if m.GetTmpfsGid() != 0 {
		options = append(options, []string{"gid", strconv.Itoa(int(m.TmpfsGid))})
	}
	return options
}

func (f serviceFormat) mounts(mounts []*api.Mount) (all []mount.Mount) {
	for _, m := range mounts {
		stored := func(field string) string {
			if len(f.stored) == 0 {
				return ""
			}
			return f.stored[storedMount(m.GetTarget())+field]
		}
		d := mount.Mount{Type: mount.Type(m.GetType().Word()), Source: m.GetSource(), Target: f.spell(mountSpelling, m.GetTarget()), ReadOnly: m.GetReadOnly(), Consistency: mount.Consistency(stored("Consistency"))}
		switch m.GetType() {
		case api.MountType_MOUNT_TYPE_BIND:
			d.Source = f.spell(sourceSpelling, d.Source)
			o := mount.BindOptions{Propagation: mount.Propagation(m.Propagation), NonRecursive: m.NonRecursive, CreateMountpoint: stored("BindOptions.CreateMountpoint") != "",
				ReadOnlyNonRecursive: m.WritableBelow || (!m.ReadOnly || m.NonRecursive) && stored("BindOptions.ReadOnlyNonRecursive") != ""}
			o.ReadOnlyForceRecursive = !o.ReadOnlyNonRecursive && stored("BindOptions.ReadOnlyForceRecursive") != ""
			if o != (mount.BindOptions{}) {
				d.BindOptions = new(o)
			}
		case api.MountType_MOUNT_TYPE_VOLUME:
			local := stored("VolumeOptions.DriverConfig.Name") != ""
			options := m.DriverOptions
			if size := stored(storedSize); size != "" && len(options) == 0 {
				options = map[string]string{sizeOption: size}
			}
			hasDriver := local || len(options) > 0
			if m.NoCopy || len(m.Labels) > 0 || m.Subpath != "" || hasDriver {
				d.VolumeOptions = &mount.VolumeOptions{NoCopy: m.NoCopy, Labels: m.Labels, Subpath: f.spell(subpathSpelling, m.Subpath)}
			}
			if hasDriver {
				d.VolumeOptions.DriverConfig = &mount.Driver{Options: options}
			}
			if local {
				d.VolumeOptions.DriverConfig.Name = api.VolumeDriver
			}
		case api.MountType_MOUNT_TYPE_TMPFS:
			options := tmpfsOwner(m)
			if stored("TmpfsOptions.Options") != "" {
				options = append(options, []string{"noexec"})
			}
			if m.TmpfsSizeBytes != 0 || m.TmpfsMode != 0 || options != nil {
				d.TmpfsOptions = &mount.TmpfsOptions{SizeBytes: m.TmpfsSizeBytes, Mode: os.FileMode(m.TmpfsMode), Options: options}
			}
		}
		all = append(all, d)
	}
	return all
}
