package dockerspec

import (
	"cmp"
	"maps"
	"net/netip"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"warden/api"
	"warden/internal/imageref"
)

// shownLogDriver is Docker's default. With any other driver, libraries read no logs.
const shownLogDriver = "json-file"

// InspectedContainer is the answer to `docker inspect` for a container.
type InspectedContainer struct {
	container.InspectResponse
	NetworkSettings inspectedNetworks
	Node            *inspectedNode `json:",omitempty"`
	// The container of a service's task has the task's ID, and `docker inspect ID` looks for a
	// container first. The answer therefore has the fields of the task, too.
	*swarm.Task
}

// inspectedNetworks adds the field that scripts have always read the address from.
type inspectedNetworks struct {
	container.NetworkSettings
	IPAddress netip.Addr
}

// inspectedNode is the field Node of standalone Swarm.
type inspectedNode struct {
	ID, IP, Addr, Name string
	Cpus, Memory       int64
	Labels             map[string]string
}

// NodeLabels returns the labels that a constraint of `docker run` can name. A label that operators
// have set hides the one that the node reports.
func NodeLabels(n *api.Node) map[string]string {
	labels := map[string]string{}
	maps.Copy(labels, n.GetDescription().GetEngineLabels())
	maps.Copy(labels, FormatNodeSpec(n).Labels)
	return labels
}

// Inspect shows all settings of the container. Config lacks those that come from its image,
// because only nodes read images. The result shares lists and maps with the records.
func (c Container) Inspect() InspectedContainer {
	id, created := c.Identity()
	spec, name, state := c.Spec(), ContainerName(c.Service, c.Task), ContainerState(c.Service, c.Task)
	state.ExitCode = c.ExitCode()
	shown := InspectedContainer{InspectResponse: container.InspectResponse{
		ID: id, Created: timeOf(created).Format(time.RFC3339Nano), Name: "/" + name, State: &state, Args: []string{}, Platform: "linux",
		Image: cmp.Or(imageref.Digest(spec.GetImage()), spec.GetImage()), RestartCount: int(max(c.Task.GetRestarts(), c.Task.GetAttempts())),
		Mounts: c.mountPoints(),
	}}
	if words := c.commandLine(); len(words) > 0 {
		shown.Path, shown.Args = words[0], words[1:]
	}
	task := serviceFormat{stored: c.Service.GetSpec().GetDockerFields()}.task(spec, nil)
	shown.Config, shown.HostConfig = c.config(task.ContainerSpec), c.hostConfig(&task)
	shown.Config.Labels = c.labels(name)
	c.showMounts(shown.Config, shown.HostConfig, task.ContainerSpec.Mounts)
	c.showEcho(shown.Config, shown.HostConfig)
	showEmpty(shown.HostConfig)

	net := &shown.NetworkSettings
	net.Networks, net.Ports = c.networks(state.Status), network.PortMap{}
	net.IPAddress = net.Networks[networkModeOf(c.connected())].IPAddress
	for _, p := range c.ports(state.Status) {
		port := portOf(uint32(p.PrivatePort), p.Type)
		bindings := net.Ports[port]
		if p.PublicPort != 0 {
			bindings = append(bindings, network.PortBinding{HostIP: p.IP, HostPort: hostPort(uint32(p.PublicPort))})
		}
		net.Ports[port] = bindings
	}
	if n, d := c.Node, c.Node.GetDescription(); n != nil {
		shown.Node = &inspectedNode{ID: n.GetId(), IP: n.GetIp(), Addr: cmp.Or(n.GetAddress(), n.GetIp()), Name: NodeName(n.GetHostname()),
			Cpus: d.GetNanoCpus() / 1e9, Memory: d.GetMemoryBytes(), Labels: NodeLabels(n)}
	}
	return shown
}

func (c Container) config(k *swarm.ContainerSpec) *container.Config {
	attached, stdin := c.Service.GetSpec().GetDockerFields()[attachPath], c.Spec().GetContainer().GetStdin()
	config := &container.Config{
		Hostname: k.Hostname, User: k.User, Tty: k.TTY, Env: k.Env, Cmd: k.Args, Entrypoint: k.Command, Healthcheck: k.Healthcheck,
		Image: c.image(), WorkingDir: k.Dir, StopSignal: k.StopSignal, ExposedPorts: network.PortSet{},
		AttachStdin: strings.Contains(attached, "i"), AttachStdout: strings.Contains(attached, "o"), AttachStderr: strings.Contains(attached, "e"),
		OpenStdin: stdin != api.Stdin_STDIN_UNSPECIFIED, StdinOnce: stdin == api.Stdin_STDIN_ONCE,
	}
	if k.StopGracePeriod != nil {
		config.StopTimeout = new(int(*k.StopGracePeriod / time.Second))
	}
	for _, p := range c.Service.GetSpec().GetPorts() {
		config.ExposedPorts[portOf(p.GetTarget(), p.GetProtocol().Word())] = struct{}{}
	}
	for _, p := range c.onlyExposed() {
		config.ExposedPorts[p] = struct{}{}
	}
	return config
}

func (c Container) hostConfig(task *swarm.TaskSpec) *container.HostConfig {
	spec, k, r := c.Spec(), task.ContainerSpec, c.Spec().GetResources()
	h := &container.HostConfig{
		NetworkMode: container.NetworkMode(networkModeOf(c.connected())), PortBindings: network.PortMap{},
		PublishAllPorts: spec.GetContainer().GetReportExposed(),
		RestartPolicy:   c.restartPolicy(), AutoRemove: c.Service.GetSpec().GetRun().GetAutoRemove(), LogConfig: container.LogConfig{Type: shownLogDriver},
		CapAdd: k.CapabilityAdd, CapDrop: k.CapabilityDrop, GroupAdd: k.Groups, ReadonlyRootfs: k.ReadOnly, Sysctls: k.Sysctls, Init: k.Init,
		CgroupnsMode: container.CgroupnsModePrivate, IpcMode: container.IPCModePrivate,
		Resources: container.Resources{NanoCPUs: r.GetLimitNanoCpus(), Memory: r.GetLimitMemoryBytes(), MemorySwap: r.GetLimitMemoryBytes(),
			MemoryReservation: r.GetReserveMemoryBytes(), Ulimits: k.Ulimits, OomKillDisable: new(false)},
	}
	if r.GetLimitPids() != 0 {
		h.PidsLimit = new(r.GetLimitPids())
	}
	if d := task.LogDriver; d != nil {
		h.LogConfig = container.LogConfig{Type: cmp.Or(d.Name, h.LogConfig.Type), Config: d.Options}
	}
	if d := k.DNSConfig; d != nil {
		h.DNS, h.DNSSearch, h.DNSOptions = d.Nameservers, d.Search, d.Options
	}
	if spec.GetContainer().GetNoNewPrivileges() {
		h.SecurityOpt = []string{"no-new-privileges"}
	}
	if size := ConsoleSize(c.Service.GetSpec()); size != nil {
		h.ConsoleSize = [2]uint{uint(size.Rows), uint(size.Columns)}
	}
	for _, entry := range spec.GetContainer().GetHosts() {
		h.ExtraHosts = append(h.ExtraHosts, entry.GetName()+":"+entry.GetAddress())
	}
	for _, p := range c.Service.GetSpec().GetPorts() {
		port := portOf(p.GetTarget(), p.GetProtocol().Word())
		h.PortBindings[port] = append(h.PortBindings[port], network.PortBinding{HostPort: cmp.Or(p.RangeText(), hostPort(p.GetPublished()))})
	}
	return h
}

// restartPolicy is "no" for the task of a service, because another container replaces the task.
func (c Container) restartPolicy() container.RestartPolicy {
	switch spec := c.Spec(); {
	case c.IsTask(), spec.GetRestart() == api.RestartCondition_RESTART_NONE:
		return container.RestartPolicy{Name: container.RestartPolicyDisabled}
	case spec.GetRestart() == api.RestartCondition_RESTART_ON_FAILURE:
		return container.RestartPolicy{Name: container.RestartPolicyOnFailure, MaximumRetryCount: int(spec.GetRestartAttemptsMax())}
	case c.Service.GetSpec().GetDockerFields()[unlessStoppedPath] != "":
		return container.RestartPolicy{Name: container.RestartPolicyUnlessStopped}
	}
	return container.RestartPolicy{Name: container.RestartPolicyAlways}
}
