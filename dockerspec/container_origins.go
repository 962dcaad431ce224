package dockerspec

import (
	"strings"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
)

// A container can ask for a mount in several fields of its request, and clients look for the mount
// in the field that they have used. An entry of docker_fields holds that field's name, a colon, and
// the client's text.
const (
	fromBinds   = "Binds"
	fromTmpfs   = "Tmpfs"
	fromShmSize = "ShmSize"
	fromVolumes = "Volumes" // of Config
)

func originPath(target string) string { return storedMount(cleanPath(target)) + "HostConfig" }

func (p *containerParser) storeOrigin(target, field, text string) {
	if warden.CheckText("", target+text, spellingMax) == nil {
		p.store(originPath(target), field+":"+text)
	}
}

// origin returns what storeOrigin has stored about the mount at target, or empty texts.
func (c Container) origin(target string) (field, text string) {
	field, text, _ = strings.Cut(c.Service.GetSpec().GetDockerFields()[originPath(target)], ":")
	return field, text
}

// showMounts puts each mount into the field in which it was posted. A mount that differs from the
// stored text goes into Mounts.
func (c Container) showMounts(config *container.Config, h *container.HostConfig, mounts []mount.Mount) {
	h.ShmSize = shmBytes
	for _, m := range mounts {
		field, text := c.origin(m.Target)
		var p containerParser
		switch {
		case field == fromBinds && sameMount(m, p.bind(text)):
			h.Binds = append(h.Binds, text)
		case field == fromTmpfs && sameMount(m, p.tmpfs(m.Target, text)):
			if h.Tmpfs == nil {
				h.Tmpfs = map[string]string{}
			}
			h.Tmpfs[m.Target] = text
		case field == fromShmSize && m.TmpfsOptions != nil:
			h.ShmSize = m.TmpfsOptions.SizeBytes
		case field == fromVolumes && sameMount(m, mount.Mount{Type: mount.TypeVolume, Target: m.Target}):
			if config.Volumes == nil {
				config.Volumes = map[string]struct{}{}
			}
			config.Volumes[m.Target] = struct{}{}
		default:
			h.Mounts = append(h.Mounts, m)
		}
	}
}

// sameMount reports whether two mounts mean the same, however they are spelt.
func sameMount(a, b mount.Mount) bool {
	p := serviceParser{spec: &api.ServiceSpec{}, task: &api.TaskSpec{}}
	return proto.Equal(p.mount("", &a), p.mount("", &b))
}
