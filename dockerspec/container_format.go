package dockerspec

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/internal/imageref"
)

// Container holds the records that Docker's clients see as one container: a service that has an
// api.Run with its newest task, or one task of any other service.
type Container struct {
	Service  *api.Service // nil if the task's service was removed
	Task     *api.Task    // nil if the container was never started
	Previous *api.Task    // the task before Task in a container of `docker run`; may be nil
	Node     *api.Node    // of Task, or else of Previous; may be nil
}

// ContainerName returns the name of a container without its node: the service's name if `docker
// run` has made the service, and otherwise the task's name. service is nil if it was removed.
func ContainerName(service *api.Service, t *api.Task) string {
	if service.GetSpec().GetRun() != nil {
		return service.GetSpec().GetName()
	}
	return TaskName(t, &swarm.Task{ID: t.GetId(), Slot: shownSlot(t, service), NodeID: cmp.Or(t.GetNodeId(), t.GetOnlyNode())})
}

// NodeName returns a host name as the NODE of NODE/NAME. A node chooses its own host name, so every
// character that could split the name in a script or steer a terminal becomes an underscore.
func NodeName(hostname string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) || r == '.' || r == '-' {
			return r
		}
		return '_'
	}, hostname)
}

// IsTask reports whether the container is a task of a service that `docker run` has not made.
func (c Container) IsTask() bool { return c.Service.GetSpec().GetRun() == nil }

// Identity returns the container's ID, and the time of its creation in nanoseconds since 1970.
func (c Container) Identity() (id string, createdNs int64) {
	if c.IsTask() {
		return c.Task.GetId(), c.Task.GetMeta().GetCreatedNs()
	}
	return c.Service.GetId(), c.Service.GetMeta().GetCreatedNs()
}

// Spec returns the settings with which the container runs, or will run.
func (c Container) Spec() *api.TaskSpec {
	return cmp.Or(c.Task.GetSpec(), c.Service.GetSpec().GetTask())
}

// ExitCode returns the code with which the container's program last ended.
func (c Container) ExitCode() int {
	if ContainerPhase(c.Service, c.Task) == container.StateRestarting {
		return exitCode(c.Previous)
	}
	return exitCode(c.Task)
}

// Summary shows the container as `docker ps` lists it.
func (c Container) Summary(now time.Time) container.Summary {
	id, created := c.Identity()
	spec, name, phase := c.Spec(), ContainerName(c.Service, c.Task), ContainerPhase(c.Service, c.Task)
	s := container.Summary{
		ID: id, Names: []string{"/" + name}, Image: c.image(), ImageID: imageref.Digest(spec.GetImage()), Created: timeOf(created).Unix(),
		Command: commandText(c.commandLine()), Ports: c.ports(phase), Labels: c.labels(name), State: phase, Status: c.statusText(phase, now),
		NetworkSettings: &container.NetworkSettingsSummary{Networks: c.networks(phase)}, Mounts: c.mountPoints(),
	}
	if c.Node != nil {
		s.Names[0] = "/" + NodeName(c.Node.GetHostname()) + "/" + name
	}
	if health := healthOf(c.Task); health != container.NoHealthcheck && phase == container.StateRunning {
		s.Health = &container.HealthSummary{Status: health}
	}
	s.HostConfig.NetworkMode = networkModeOf(c.connected())
	return s
}

// image returns the image as the client has named it. Tools compare the two.
func (c Container) image() string {
	image := c.Spec().GetImage()
	if typed := c.Service.GetSpec().GetDockerFields()[unpinnedPath]; typed != "" {
		// The entry does not always name this image: older containers hold the word "stated" there,
		// and an update can replace the image.
		if image = imageref.Unpinned(image); FamiliarImage(typed) == FamiliarImage(image) {
			return typed
		}
	}
	return image
}

// commandLine returns what the container runs. The words of its image are missing until a node has
// started the container.
func (c Container) commandLine() []string {
	spec, fromImage := c.Spec(), c.Task.GetStatus().GetImageCommand()
	if len(fromImage) == 0 && !c.IsTask() {
		fromImage = c.Previous.GetStatus().GetImageCommand()
	}
	if own := spec.GetContainer().GetEntrypoint(); len(own) > 0 {
		return slices.Concat(own, spec.GetCommand())
	}
	return slices.Concat(fromImage, spec.GetCommand())
}

// commandText joins the words of a command line, and quotes those with blanks. It modifies its
// argument.
func commandText(words []string) string {
	for i, word := range words {
		if strings.Contains(word, " ") {
			words[i] = "'" + word + "'"
		}
	}
	return strings.Join(words, " ")
}

// labels adds the zone, and to the task of a service the labels that Swarm adds.
func (c Container) labels(name string) map[string]string {
	spec := c.Spec()
	labels := make(map[string]string, len(spec.GetLabels())+7)
	maps.Copy(labels, spec.GetLabels())
	labels[ZoneLabel] = cmp.Or(spec.GetZone(), warden.DefaultZone)
	if t := c.Task; c.IsTask() {
		labels["com.docker.swarm.node.id"], labels["com.docker.swarm.service.id"], labels["com.docker.swarm.service.name"] = t.GetNodeId(), t.GetServiceId(), t.GetServiceName()
		labels["com.docker.swarm.task"], labels["com.docker.swarm.task.id"], labels["com.docker.swarm.task.name"] = "", t.GetId(), name
	}
	return labels
}

// ports returns the ports of a running container. The published ones have the address of its node.
func (c Container) ports(phase container.ContainerState) []container.PortSummary {
	ports := []container.PortSummary{}
	if phase != container.StateRunning {
		return ports
	}
	address, err := netip.ParseAddr(c.Node.GetIp())
	if err != nil {
		address = netip.IPv4Unspecified()
	}
	for _, p := range c.Service.GetPorts() {
		ports = append(ports, container.PortSummary{IP: address, PrivatePort: uint16(p.GetTarget()), PublicPort: uint16(p.GetPublished()), Type: p.GetProtocol().Word()})
	}
	for _, p := range c.onlyExposed() {
		ports = append(ports, container.PortSummary{PrivatePort: p.Num(), Type: string(p.Proto())})
	}
	return ports
}

// onlyExposed returns the ports that `docker run --expose` has named and not published.
func (c Container) onlyExposed() (ports []network.Port) {
	for text := range strings.FieldsSeq(c.Service.GetSpec().GetDockerFields()[exposedPath]) {
		if p, err := network.ParsePort(text); err == nil {
			ports = append(ports, p)
		}
	}
	return ports
}

// networkModeOf returns the name of the first network. A network of the task's own is "bridge".
func networkModeOf(spec *api.TaskSpec) string {
	switch net := spec.GetNetwork(); {
	case spec.SharesHostNetwork():
		return network.NetworkHost
	case net.GetMode() == api.NetworkMode_NETWORK_MODE_NONE:
		return network.NetworkNone
	case len(net.GetNetworks()) > 0:
		return net.GetNetworks()[0].GetNetworkName()
	}
	return network.NetworkBridge
}

// connected returns the spec that has the container's networks. A stopped container shows those of
// its next start, because clients connect it to networks before they start it.
func (c Container) connected() *api.TaskSpec {
	if c.Service.GetSpec().GetRun().GetStopped() && ContainerPhase(c.Service, c.Task) != container.StateRunning {
		return c.Service.Spec.Task
	}
	return c.Spec()
}

func (c Container) networks(phase container.ContainerState) map[string]*network.EndpointSettings {
	var own network.EndpointSettings
	if p := AddressPrefix(c.Task.GetAddress()); p.IsValid() && phase == container.StateRunning {
		own.IPAddress, own.IPPrefixLen = p.Addr(), p.Bits()
	}
	attached := c.connected().GetNetwork().GetNetworks()
	if len(attached) == 0 {
		return map[string]*network.EndpointSettings{networkModeOf(c.connected()): &own}
	}
	all := make(map[string]*network.EndpointSettings, len(attached))
	for _, a := range attached {
		own.NetworkID, own.Aliases = a.GetNetworkId(), a.GetAliases()
		all[a.GetNetworkName()] = new(own)
	}
	return all
}

// mountPoints leaves out the mounts of --tmpfs and --shm-size, as an engine does.
func (c Container) mountPoints() []container.MountPoint {
	points := []container.MountPoint{}
	for _, m := range c.Spec().GetMounts() {
		if field, _ := c.origin(m.GetTarget()); m.GetType() == api.MountType_MOUNT_TYPE_TMPFS && (field == fromTmpfs || field == fromShmSize) {
			continue
		}
		p := container.MountPoint{Type: mount.Type(m.GetType().Word()), Destination: m.GetTarget(), RW: !m.GetReadOnly()}
		switch p.Type {
		case mount.TypeVolume:
			p.Name, p.Driver = m.GetSource(), api.VolumeDriver
		case mount.TypeBind:
			p.Source, p.Propagation = m.GetSource(), mount.Propagation(cmp.Or(m.GetPropagation(), string(mount.PropagationRPrivate)))
		}
		if m.GetReadOnly() {
			p.Mode = "ro"
		}
		points = append(points, p)
	}
	return points
}

// portOf returns the port on which the task listens, in Docker's form.
func portOf(number uint32, protocol string) network.Port {
	p, _ := network.PortFrom(uint16(number), network.IPProtocol(protocol))
	return p
}

// hostPort returns the number of a published port, or "" if the cluster chooses it.
func hostPort(number uint32) string {
	if number == 0 {
		return ""
	}
	return strconv.Itoa(int(number))
}
