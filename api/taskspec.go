package api

import (
	"fmt"
	"time"

	"warden/taskspec"
)

// networkWords maps each network mode to its name in package taskspec.
var networkWords = map[NetworkMode]string{
	NetworkMode_NETWORK_MODE_HOST: taskspec.NetworkHost, NetworkMode_NETWORK_MODE_NONE: taskspec.NetworkNone, NetworkMode_NETWORK_MODE_OWN: taskspec.NetworkOwn,
}

// networkWord returns the name of n's mode in package taskspec, or "" if n is nil. For an unknown
// mode, it returns a name that taskspec rejects.
func networkWord(n *TaskNetwork) string {
	if n == nil {
		return ""
	}
	if word := networkWords[n.GetMode()]; word != "" {
		return word
	}
	return n.GetMode().String()
}

// Endpoint converts the service's network mode, endpoint mode and ports to the type that package
// taskspec validates.
func (s *ServiceSpec) Endpoint() taskspec.Endpoint {
	mode := s.GetEndpointMode()
	e := taskspec.Endpoint{Network: networkWord(s.GetTask().GetNetwork()), AddressesAll: mode == EndpointMode_ENDPOINT_MODE_DNSRR,
		ModeKnown: mode >= EndpointMode_ENDPOINT_MODE_UNSPECIFIED && mode <= EndpointMode_ENDPOINT_MODE_DNSRR}
	for _, p := range s.GetPorts() {
		e.Ports = append(e.Ports, taskspec.Port{Protocol: p.GetProtocol().Word(), Target: p.GetTarget(), Published: p.GetPublished(),
			Mode: p.GetMode().Word(), Zones: p.GetZones(), ChooseFrom: p.GetChooseFrom(), ChooseTo: p.GetChooseTo()})
	}
	return e
}

// RangeText returns the range from which the cluster chooses the port, as FIRST-LAST. It returns ""
// if p has no range.
func (p *PortConfig) RangeText() string {
	if p.GetChooseTo() == 0 {
		return ""
	}
	return fmt.Sprintf("%d-%d", p.ChooseFrom, p.ChooseTo)
}

// MayGet reports whether the cluster may choose the port for p.
func (p *PortConfig) MayGet(port uint32) bool {
	return p.GetChooseTo() == 0 || p.ChooseFrom <= port && port <= p.ChooseTo
}

// Word returns the name of the confinement in package taskspec. For an unknown confinement, it
// returns a name that taskspec rejects.
func (c Confinement) Word() string {
	switch c {
	case Confinement_CONFINEMENT_UNSPECIFIED, Confinement_CONFINEMENT_STRICT:
		return taskspec.ConfinementStrict
	case Confinement_CONFINEMENT_ORDINARY:
		return taskspec.ConfinementOrdinary
	}
	return c.String()
}

// Word returns the name of the choice in package taskspec. For an unknown choice, it returns a name
// that taskspec rejects.
func (i Init) Word() string {
	switch i {
	case Init_INIT_UNSPECIFIED:
		return ""
	case Init_INIT_ALWAYS:
		return taskspec.InitAlways
	case Init_INIT_NEVER:
		return taskspec.InitNever
	}
	return i.String()
}

// Word returns the value for taskspec.Container.Stdin.
func (s Stdin) Word() string {
	switch s {
	case Stdin_STDIN_UNSPECIFIED:
		return ""
	case Stdin_STDIN_OPEN:
		return taskspec.StdinOpen
	case Stdin_STDIN_ONCE:
		return taskspec.StdinOnce
	}
	return s.String()
}

func (s *TaskSpec) container() taskspec.Container {
	c := s.GetContainer()
	v := taskspec.Container{
		Init: c.GetInit().Word(), Edition: s.GetEdition(), NoNewPrivileges: c.GetNoNewPrivileges(), Stdin: c.GetStdin().Word(),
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
			OnChange: r.GetOnChange().Word(), Signal: r.GetSignal(), Env: r.GetEnv()})
	}
	return files
}

// Word returns the name of c in package taskspec. For an unknown value, it returns a name that
// taskspec rejects.
func (c OnChange) Word() string {
	switch c {
	case OnChange_ON_CHANGE_UNSPECIFIED, OnChange_ON_CHANGE_RESTART:
		return taskspec.OnChangeRestart
	case OnChange_ON_CHANGE_SIGNAL:
		return taskspec.OnChangeSignal
	case OnChange_ON_CHANGE_NONE:
		return taskspec.OnChangeNone
	case OnChange_ON_CHANGE_COMMAND:
		return taskspec.OnChangeCommand
	}
	return c.String()
}

// IdentityWord is Word for the on_change of an identity, where users write "self" instead of
// "none".
func (c OnChange) IdentityWord() string {
	if c == OnChange_ON_CHANGE_NONE {
		return "self"
	}
	return c.Word()
}

// Word returns the name of the mount type in package taskspec. For an unknown type, it returns a
// name that taskspec rejects.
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
			DriverOptions: m.GetDriverOptions(), TmpfsUID: m.GetTmpfsUid(), TmpfsGID: m.GetTmpfsGid(),
		})
	}
	return all
}

// Values converts the spec to the type that package taskspec validates and that executors run.
// applyVersion is the cluster's apply version. A node passes 0, which omits the placement settings,
// because nodes do not place tasks.
func (s *TaskSpec) Values(applyVersion uint32) taskspec.Spec {
	r := s.GetResources()
	v := taskspec.Spec{Program: taskspec.Program{
		Image: s.GetImage(), Command: s.GetCommand(), Env: s.GetEnv(), Labels: s.GetLabels(),
		LimitNanoCPUs: r.GetLimitNanoCpus(), LimitMemoryBytes: r.GetLimitMemoryBytes(), LimitPids: r.GetLimitPids(), StopGrace: time.Duration(s.GetStopGraceNs()),
		Network: networkWord(s.GetNetwork()), Container: s.container(), Mounts: s.mounts(), Health: s.GetHealth().values(),
		Logs: taskspec.LogLimits{FileBytes: s.GetLogs().GetFileBytes(), Files: s.GetLogs().GetFiles()}, Templates: s.GetTemplates(),
	}}
	for _, n := range s.GetNetwork().GetNetworks() {
		v.Networks = append(v.Networks, taskspec.Attachment{Network: n.GetNetworkName(), Aliases: n.GetAliases()})
	}
	v.Files, v.Configs = filesOf(s.GetSecrets()), filesOf(s.GetConfigs())
	v.Identity, v.ReloadCommand = s.GetIdentity().values(), s.GetReloadCommand()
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
