package dockerspec

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
	"warden/internal/typed"
)

// ContainerOptions holds what ParseContainer needs besides the request.
type ContainerOptions struct {
	Options
	// Platform is the platform that the client asks for, such as "linux/arm64", or empty.
	Platform string
	// Nodes returns the nodes that the caller can see. It is called only for a constraint, and may
	// be nil.
	Nodes func() ([]*api.Node, error)
	// Find returns the service and the newest task of the container that ref names. Both are nil if
	// there is no such container. It is called only for an affinity, and may be nil.
	Find func(ref string) (*api.Service, *api.Task, error)
}

// The entries of docker_fields that only containers have.
const (
	consolePath       = "HostConfig.ConsoleSize"
	attachPath        = "Config.Attach" // the letters i, o and e for the three streams
	exposedPath       = "Config.ExposedPorts"
	unpinnedPath      = "Config.Image" // the image as it was typed, if it had no digest
	unlessStoppedPath = "HostConfig.RestartPolicy.Name"
)

// ParseContainer returns the service that stands for the container of a create request. The service
// has one replica, and is stopped. An empty name stays empty. As with ParseService, the caller must
// pass the result to servicespec.Complete, and must not use it if a finding is a refusal.
//
// The request is first rewritten as the spec of a Docker service, so a setting means the same for
// `docker run` and for `docker service create`. The findings name the flags of `docker run`.
func ParseContainer(name string, req *container.CreateRequest, opt ContainerOptions) (*api.ServiceSpec, Findings) {
	c, h := cmp.Or(req.Config, &container.Config{}), cmp.Or(req.HostConfig, &container.HostConfig{})
	p := &containerParser{serviceParser: serviceParser{opt: opt.Options, spec: &api.ServiceSpec{}}, asked: opt, config: c, host: h}
	p.service.TaskTemplate = swarm.TaskSpec{Placement: &swarm.Placement{}, ContainerSpec: &swarm.ContainerSpec{
		Image: c.Image, Hostname: c.Hostname, Dir: c.WorkingDir, User: c.User, Groups: h.GroupAdd, Init: h.Init, StopSignal: c.StopSignal, TTY: c.Tty,
		ReadOnly: h.ReadonlyRootfs, Healthcheck: c.Healthcheck, Isolation: h.Isolation, Sysctls: h.Sysctls, CapabilityAdd: h.CapAdd, CapabilityDrop: h.CapDrop,
		Ulimits: h.Ulimits, OomScoreAdj: int64(h.OomScoreAdj),
	}}
	p.program = p.service.TaskTemplate.ContainerSpec
	if name = strings.TrimPrefix(name, "/"); name != "" && p.report("--name", warden.CheckNameAnyCase("container", name)) {
		p.service.Name = name
	}
	p.refuseUnsupported(req.NetworkingConfig)
	p.containerLabels()
	p.commandLine()
	p.lifetime()
	p.limits()
	p.securityOptions()
	p.volumes()
	p.connections(req.NetworkingConfig)
	p.publish()
	p.filters()
	p.storeHints()
	p.storeEcho()
	if l := h.LogConfig; l.Type != "" || len(l.Config) > 0 {
		p.service.TaskTemplate.LogDriver = &swarm.Driver{Name: l.Type, Options: l.Config}
	}

	spec, found := ParseService(&p.service, nil, opt.Options)
	// An engine takes braces as text. The parser accepts those of a current spec.
	env := serviceParser{task: spec.Task, current: &api.TaskSpec{Env: p.variables}}
	env.env(p.variables)
	for _, f := range append(found, env.findings...) {
		f.Field = p.flagOf(f.Field)
		p.findings = append(p.findings, f)
	}
	for i, port := range spec.Ports {
		port.ChooseFrom, port.ChooseTo = p.ranges[i].GetChooseFrom(), p.ranges[i].GetChooseTo()
	}
	spec.Run = &api.Run{Stopped: true, AutoRemove: h.AutoRemove}
	spec.Task.Container.ReportExposed = p.publishesAll()
	if c.OpenStdin {
		spec.Task.Container.Stdin = api.Stdin_STDIN_OPEN
		if c.StdinOnce {
			spec.Task.Container.Stdin = api.Stdin_STDIN_ONCE
		}
	}
	spec.Placement.Affinities, spec.Placement.AntiAffinities = unique(p.affinities, asIs), unique(p.antiAffinities, asIs)
	p.report(affinityFlag, spec.Placement.Check())
	for path, value := range spec.DockerFields {
		p.store(path, value)
	}
	spec.DockerFields = p.spec.DockerFields
	return spec, p.findings
}

// containerParser rewrites a create request as the spec of a service. Of its serviceParser, it uses
// only the findings and the stored fields.
type containerParser struct {
	serviceParser
	asked  ContainerOptions
	config *container.Config
	host   *container.HostConfig

	service                    swarm.ServiceSpec
	program                    *swarm.ContainerSpec // of service
	variables                  []string             // without constraints and affinities
	affinities, antiAffinities []string

	ranges map[int]*api.PortConfig // by the index of a port; Docker's service has no field for them
}

// containerLabels gives the service the label that chooses the zone, and the task all others.
func (p *containerParser) containerLabels() {
	p.service.Labels, p.program.Labels = map[string]string{}, map[string]string{}
	for key, value := range p.config.Labels {
		if namesZone(key) {
			p.service.Labels[key] = value
		} else {
			p.program.Labels[key] = value
		}
	}
	// Without this entry, a container shows ZoneLabel even in the default zone. A service does not.
	p.storeIf(p.service.Labels[ZoneLabel] == "", zoneImpliedPath, blank)
}

func (p *containerParser) commandLine() {
	c := p.config
	p.program.Command, p.program.Args = c.Entrypoint, c.Cmd
	// An empty entrypoint switches off that of the image. The command then takes its place.
	if c.Entrypoint != nil && (len(c.Entrypoint) == 0 || slices.Equal(c.Entrypoint, []string{""})) {
		if p.program.Command, p.program.Args = c.Cmd, nil; len(c.Cmd) == 0 {
			p.refuse("--entrypoint", "the entrypoint is empty, and there is no command", "name the command after the image")
		}
	}
}

// lifetime reads how the container stops, and whether it starts again.
func (p *containerParser) lifetime() {
	asked := p.host.RestartPolicy
	policy := &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone, Delay: new(warden.RestartDelayMin)}
	switch {
	case !p.report("--restart", container.ValidateRestartPolicy(asked)):
	case asked.IsNone():
	case p.host.AutoRemove:
		p.refuse("--restart", "a container that restarts cannot be removed when it ends", "leave out --restart or --rm")
	case asked.IsOnFailure():
		policy.Condition, policy.MaxAttempts = swarm.RestartPolicyConditionOnFailure, new(uint64(asked.MaximumRetryCount))
	default:
		policy.Condition = swarm.RestartPolicyConditionAny
		p.storeIf(asked.IsUnlessStopped(), unlessStoppedPath, string(asked.Name))
	}
	p.service.TaskTemplate.RestartPolicy = policy
	if seconds := p.config.StopTimeout; seconds != nil {
		if most := int(warden.StopGraceMax / time.Second); *seconds < 0 || *seconds > most {
			p.refuse("--stop-timeout", "a task cannot take "+strconv.Itoa(*seconds)+" seconds to stop", "use 0 to "+strconv.Itoa(most))
		} else {
			p.program.StopGracePeriod = new(time.Duration(*seconds) * time.Second)
		}
	}
}

// cpuPeriodDefault is the kernel's period for a CPU quota, in microseconds.
const cpuPeriodDefault = 100_000

func (p *containerParser) limits() {
	h := p.host
	limit := &swarm.Limit{NanoCPUs: h.NanoCPUs, MemoryBytes: h.Memory, Pids: *cmp.Or(h.PidsLimit, new(int64))}
	switch {
	case h.CPUQuota <= 0 && h.CPUPeriod == 0:
	case h.NanoCPUs != 0:
		p.refuse("--cpu-quota", "the quota and its period cannot be combined with --cpus", "use only --cpus")
	case h.CPUQuota <= 0 || h.CPUPeriod < 0 || h.CPUQuota > math.MaxInt32:
		p.refuse("--cpu-period", "the period and the quota make no limit", "use --cpus")
	default:
		limit.NanoCPUs = max(1, h.CPUQuota*1e9/cmp.Or(h.CPUPeriod, cpuPeriodDefault))
	}
	// Docker counts the memory as part of this number.
	if h.MemorySwap != 0 && h.MemorySwap != h.Memory {
		p.refuse("--memory-swap", WhyNoSwap, "set --memory to all the memory that the container needs")
	}
	if h.MemorySwappiness != nil && *h.MemorySwappiness != -1 {
		p.refuse("--memory-swappiness", WhyNoSwappiness, "leave it out")
	}
	p.service.TaskTemplate.Resources = &swarm.ResourceRequirements{Limits: limit, Reservations: &swarm.Resources{MemoryBytes: h.MemoryReservation}}
}

func (p *containerParser) securityOptions() {
	const flag = "--security-opt"
	if !p.fits(flag, len(p.host.SecurityOpt), listMax) {
		return
	}
	for _, option := range p.host.SecurityOpt {
		key, value := option, "true"
		if i := strings.IndexAny(option, "=:"); i >= 0 {
			key, value = option[:i], option[i+1:]
		}
		on, err := typed.Bool(value)
		switch {
		case key == "no-new-privileges" && err == nil:
			p.program.Privileges = &swarm.Privileges{NoNewPrivileges: on}
		case key == "seccomp" && value == "builtin", key == "apparmor" && value == "docker-default":
		default: // The value may be a whole profile.
			p.refuse(flag, "a container cannot change its confinement with "+quote(key), "the only option is no-new-privileges; "+useCapabilities)
		}
	}
	// The docker command sends empty lists for systempaths=unconfined.
	if p.host.MaskedPaths != nil || p.host.ReadonlyPaths != nil {
		p.refuse(flag+" systempaths (MaskedPaths, ReadonlyPaths)", "a container cannot choose which files of the kernel it sees", "leave it out")
	}
}

// storeHints keeps the fields that only tell clients how the container was started.
func (p *containerParser) storeHints() {
	streams := ""
	for i, attached := range []bool{p.config.AttachStdin, p.config.AttachStdout, p.config.AttachStderr} {
		if attached {
			streams += "ioe"[i : i+1]
		}
	}
	p.store(attachPath, streams)
	if image := p.config.Image; !strings.Contains(image, "@") && warden.CheckText("", image, spellingMax) == nil {
		p.store(unpinnedPath, image)
	}
	if size := p.host.ConsoleSize; size[0] > 0 && size[1] > 0 {
		p.store(consolePath, fmt.Sprint(min(size[0], math.MaxUint16), min(size[1], math.MaxUint16)))
	}
}

// ConsoleSize returns the size of the terminal that created a container, or nil if it is unknown.
func ConsoleSize(spec *api.ServiceSpec) *api.TerminalSize {
	var rows, columns uint16
	if _, err := fmt.Sscan(spec.GetDockerFields()[consolePath], &rows, &columns); err != nil {
		return nil
	}
	return &api.TerminalSize{Rows: uint32(rows), Columns: uint32(columns)}
}

// serviceFlags maps the beginnings of the paths in a service's spec to the flags of `docker run`.
var serviceFlags = map[string]string{
	"Labels": "--label", inContainer + "Labels": "--label", inContainer + "Image": "the image", inContainer + "Args": "the command",
	inContainer + "Command": "--entrypoint", inContainer + "Hostname": "--hostname", inContainer + "Env": "--env", inContainer + "Dir": "--workdir",
	inContainer + "User": "--user", inContainer + "Groups": "--group-add", privilegesPath: "--security-opt", initPath: "--init",
	inContainer + "StopSignal": "--stop-signal", gracePath: "--stop-timeout", inContainer + "Healthcheck": "the health check",
	inContainer + "Hosts": "--add-host", dnsPath: "--dns", dnsPath + ".Search": "--dns-search", dnsPath + ".Options": "--dns-option",
	inContainer + "Isolation": "--isolation", inContainer + "Sysctls": "--sysctl", inContainer + "CapabilityAdd": "--cap-add",
	inContainer + "CapabilityDrop": "--cap-drop", inContainer + "Ulimits": "--ulimit", inContainer + "OomScoreAdj": "--oom-score-adj",
	mountsPath: "the mounts", resourcesPath: "the limits", resourcesPath + ".Limits.NanoCPUs": "--cpus", resourcesPath + ".Limits.MemoryBytes": "--memory",
	resourcesPath + ".Limits.Pids": "--pids-limit", resourcesPath + ".Reservations": "--memory-reservation", restartPath: "--restart",
	placementPath: constraintFlag, placementPath + ".Platforms": "--platform", inTask + "Networks": "--network",
	logDriverPath: "--log-driver", logOptionsPath: "--log-opt", "EndpointSpec": "--publish",
}

// flagOf returns the flag of `docker run` that has filled a field of the service's spec. The
// longest prefix of the path counts.
func (p *containerParser) flagOf(path string) string {
	for i, m := range p.program.Mounts {
		if strings.HasPrefix(path, indexed(mountsPath, i)) {
			return "the mount at " + quote(m.Target)
		}
	}
	for _, prefix := range slices.Backward(slices.Sorted(maps.Keys(serviceFlags))) {
		if strings.HasPrefix(path, prefix) {
			return serviceFlags[prefix]
		}
	}
	return path
}
