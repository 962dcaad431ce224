package api

import (
	"time"

	"warden/taskspec"
)

// networkWords are taskspec's words for the modes.
var networkWords = map[NetworkMode]string{
	NetworkMode_NETWORK_MODE_HOST: taskspec.NetworkHost, NetworkMode_NETWORK_MODE_NONE: taskspec.NetworkNone, NetworkMode_NETWORK_MODE_OWN: taskspec.NetworkOwn,
}

// networkWord returns taskspec's word for how a task is connected; one that it refuses for a mode that does not exist.
func networkWord(n *TaskNetwork) string {
	if n == nil {
		return ""
	}
	if word := networkWords[n.GetMode()]; word != "" {
		return word
	}
	return n.GetMode().String()
}

// Endpoint returns what package taskspec checks of how a service is reached.
func (s *ServiceSpec) Endpoint() taskspec.Endpoint {
	mode := s.GetEndpointMode()
	e := taskspec.Endpoint{Network: networkWord(s.GetTask().GetNetwork()), AddressesAll: mode == EndpointMode_ENDPOINT_MODE_DNSRR,
		ModeKnown: mode >= EndpointMode_ENDPOINT_MODE_UNSPECIFIED && mode <= EndpointMode_ENDPOINT_MODE_DNSRR}
	for _, p := range s.GetPorts() {
		e.Ports = append(e.Ports, taskspec.Port{Protocol: p.GetProtocol().Word(), Target: p.GetTarget(), Published: p.GetPublished(), Mode: p.GetMode().Word(), Zones: p.GetZones()})
	}
	return e
}

// Word returns taskspec's word for a confinement; one that it refuses for a confinement that does not exist.
func (c Confinement) Word() string {
	switch c {
	case Confinement_CONFINEMENT_UNSPECIFIED, Confinement_CONFINEMENT_STRICT:
		return taskspec.ConfinementStrict
	case Confinement_CONFINEMENT_ORDINARY:
		return taskspec.ConfinementOrdinary
	}
	return c.String()
}

func (c *Container) values() taskspec.Container {
	v := taskspec.Container{
		Confinement: c.GetConfinement().Word(), ReadOnly: c.GetReadOnly(), User: c.GetUser(), Groups: c.GetGroups(),
		CapabilityAdd: c.GetCapabilityAdd(), CapabilityDrop: c.GetCapabilityDrop(), Hostname: c.GetHostname(), Workdir: c.GetWorkdir(), Entrypoint: c.GetEntrypoint(),
		TTY: c.GetTty(), StopSignal: c.GetStopSignal(), Sysctls: c.GetSysctls(),
		DNSServers: c.GetDnsServers(), DNSSearches: c.GetDnsSearches(), DNSOptions: c.GetDnsOptions(),
	}
	for _, u := range c.GetUlimits() {
		v.Ulimits = append(v.Ulimits, taskspec.Ulimit{Name: u.GetName(), Soft: u.GetSoft(), Hard: u.GetHard()})
	}
	for _, h := range c.GetHosts() {
		v.Hosts = append(v.Hosts, taskspec.HostEntry{Name: h.GetName(), Address: h.GetAddress()})
	}
	return v
}

func (h *HealthCheck) values() taskspec.Health {
	return taskspec.Health{Test: h.GetTest(), Interval: time.Duration(h.GetIntervalNs()), Timeout: time.Duration(h.GetTimeoutNs()), Retries: h.GetRetries(),
		StartPeriod: time.Duration(h.GetStartPeriodNs()), StartInterval: time.Duration(h.GetStartIntervalNs())}
}

func filesOf(refs []*SecretReference) (files []taskspec.File) {
	for _, r := range refs {
		files = append(files, taskspec.File{Secret: r.GetSecretName(), Target: r.GetTarget(), UID: r.GetUid(), GID: r.GetGid(), Mode: r.GetMode(),
			OnChange: r.GetOnChange().Word(), Signal: r.GetSignal()})
	}
	return files
}

// Word returns taskspec's word; one that it refuses for a value that does not exist.
func (c OnChange) Word() string {
	switch c {
	case OnChange_ON_CHANGE_UNSPECIFIED, OnChange_ON_CHANGE_RESTART:
		return taskspec.OnChangeRestart
	case OnChange_ON_CHANGE_SIGNAL:
		return taskspec.OnChangeSignal
	case OnChange_ON_CHANGE_NONE:
		return taskspec.OnChangeNone
	}
	return c.String()
}

// Word returns taskspec's word for a type of mounts; one that it refuses for a type that does not exist.
func (t MountType) Word() string {
	switch t {
	case MountType_MOUNT_TYPE_VOLUME:
		return taskspec.MountVolume
	case MountType_MOUNT_TYPE_BIND:
		return taskspec.MountBind
	case MountType_MOUNT_TYPE_TMPFS:
		return taskspec.MountTmpfs
	}
	return t.String()
}

func (s *TaskSpec) mounts() (all []taskspec.Mount) {
	for _, m := range s.GetMounts() {
		all = append(all, taskspec.Mount{
			Type: m.GetType().Word(), Source: m.GetSource(), Target: m.GetTarget(), ReadOnly: m.GetReadOnly(), Propagation: m.GetPropagation(), NonRecursive: m.GetNonRecursive(),
			WritableBelow: m.GetWritableBelow(), NoCopy: m.GetNoCopy(), Subpath: m.GetSubpath(), Labels: m.GetLabels(), TmpfsBytes: m.GetTmpfsSizeBytes(), TmpfsMode: m.GetTmpfsMode(),
		})
	}
	return all
}

// Values returns what package taskspec checks of the spec, and what executors run. applyVersion is that of the rules in force; a node,
// which does not place tasks, gives 0.
func (s *TaskSpec) Values(applyVersion uint32) taskspec.Spec {
	r := s.GetResources()
	v := taskspec.Spec{Program: taskspec.Program{
		Image: s.GetImage(), Command: s.GetCommand(), Env: s.GetEnv(), Labels: s.GetLabels(),
		LimitNanoCPUs: r.GetLimitNanoCpus(), LimitMemoryBytes: r.GetLimitMemoryBytes(), LimitPids: r.GetLimitPids(), StopGrace: time.Duration(s.GetStopGraceNs()),
		Network: networkWord(s.GetNetwork()), Container: s.GetContainer().values(), Mounts: s.mounts(), Health: s.GetHealth().values(),
	}}
	for _, n := range s.GetNetwork().GetNetworks() {
		v.Networks = append(v.Networks, taskspec.Attachment{Network: n.GetNetworkName(), Aliases: n.GetAliases()})
	}
	v.Files, v.Configs = filesOf(s.GetSecrets()), filesOf(s.GetConfigs())
	if applyVersion == 0 {
		return v
	}
	v.Placement = &taskspec.Placement{
		ApplyVersion: applyVersion, ReserveNanoCPUs: r.GetReserveNanoCpus(), ReserveMemoryBytes: r.GetReserveMemoryBytes(), Constraints: s.GetConstraints(), Platforms: s.GetPlatforms().GetNames(), ReserveGeneric: r.GetGeneric(),
		RestartKnown: s.GetRestart() >= RestartCondition_RESTART_ANY && s.GetRestart() <= RestartCondition_RESTART_NONE,
		RestartDelay: time.Duration(s.GetRestartDelayNs()),
	}
	return v
}
