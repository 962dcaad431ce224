package orchestrator

import (
	"slices"

	"warden"
	"warden/api"
	"warden/internal/state/fieldrule"
	"warden/scheduler"
	"warden/taskspec"
)

// This file says what a task needs of its node, and what a node can do. Each setting that an
// executor refuses for a reason that the spec shows needs a scheduler.Needs here. Otherwise tasks
// are placed on nodes that reject them.

// versionNeeds has the ability to apply the fields that an apply version has added to a task.
var versionNeeds = map[uint32]scheduler.Needs{
	warden.NoNewPrivilegesVersion: scheduler.ForbidSetuid, warden.RunVersion: scheduler.Attach, warden.IdentityVersion: scheduler.Identify,
	warden.RoundsVersion: scheduler.Renew, warden.JobLimitsVersion: scheduler.LimitTime, warden.ReloadVersion: scheduler.Reload,
}

// needsOf returns the abilities that a node needs to run the spec.
func needsOf(spec *api.TaskSpec) scheduler.Needs {
	cpu, memory := spec.GetResources().GetLimitNanoCpus() > 0, spec.GetResources().GetLimitMemoryBytes() > 0
	all := needs(warden.KindOf(spec.GetImage()), cpu, memory)
	if taskspec.IsFile(spec.GetImage()) {
		// The executor that runs the programs of the host runs these images, too.
		all = needs(warden.KindHost, cpu, memory)&^scheduler.RunHost | scheduler.RunFile
	}
	switch {
	case spec.OwnNetwork():
		all |= scheduler.Connect
	case spec.SharesHostNetwork():
		all |= scheduler.ShareHost
	case spec.GetNetwork() == nil:
		all |= scheduler.Bridge
	}
	if spec.GetContainer() != nil || spec.GetHealth() != nil || spec.GetResources().GetLimitPids() != 0 || len(spec.GetConfigs())+len(spec.GetMounts()) > 0 {
		all |= scheduler.Contain
	}
	values := spec.Values(0)
	container := values.Container
	switch {
	case container.EngineCapability(values.Network) != "":
		all |= scheduler.Grant
	case container.NodeCapability() == "":
	case all&scheduler.RunImage != 0:
		all |= scheduler.GrantConfined
	default: // the task runs without an engine, even if its node has one
		all |= scheduler.NewSettings
	}
	if container.NamesNode() {
		all |= scheduler.NameNode
	}
	// Newer does not look inside a field that it returns, and that field may hold a still newer
	// one. Newer is therefore called once for each version.
	for version := range versionNeeds {
		for _, f := range fieldrule.Newer(spec, version-1) {
			all |= versionNeeds[fieldrule.Of(f).Since]
		}
	}
	if values.HighestID() > lowIDsMax {
		all |= scheduler.HighIDs
	}
	if spec.GetIdentity() != nil || spec.GetMakes() != nil {
		all |= scheduler.DetachMounts
	}
	if spec.Lease() > 0 && all&scheduler.RunImage != 0 {
		all |= scheduler.LeaseImage
	}
	if spec.HasHostMounts() {
		all |= scheduler.MountHost
	}
	if spec.NewSetting() != "" {
		all |= scheduler.NewSettings
	}
	if spec.NewOption() != "" {
		all |= scheduler.NewOptions
	}
	return all
}

// lowIDsMax is the highest uid or gid that every executor can give to a task.
const lowIDsMax = 1<<16 - 1

// neverRuns returns why no executor can meet all needs together, or "" if one can. A node with both
// executors has the abilities of both, but each task runs on only one of them.
func neverRuns(all scheduler.Needs) string {
	const why = "an image from a file runs without a Docker Engine, and "
	switch {
	case all&scheduler.RunFile == 0:
	case all&scheduler.Grant != 0:
		return why + "only an engine gives tasks capabilities over the node"
	case all&scheduler.HighIDs != 0:
		return why + "only an engine runs tasks with a uid or gid above 65535"
	case all&scheduler.Bridge != 0:
		return why + "only an engine has a default bridge, so update the service with --network-add bridge"
	}
	return ""
}

// knowledge returns the abilities that depend only on the version of a node.
func knowledge(d *api.NodeDescription) (can scheduler.Needs) {
	if d.GetApplyVersion() >= warden.ContainersVersion {
		can |= scheduler.Contain
	}
	if d.GetApplyVersion() >= warden.GatewayVersion {
		can |= scheduler.NameNode
	}
	if d.GetApplyVersion() >= warden.CapitalsVersion {
		can |= scheduler.Capitals
	}
	if d.GetApplyVersion() >= warden.ProgramsVersion {
		can |= scheduler.NewSettings
	}
	for version, need := range versionNeeds {
		if d.GetApplyVersion() >= version {
			can |= need
		}
	}
	if d.GetApplyVersion() >= warden.ProtectedVersion {
		can |= scheduler.HonourAllowance
	}
	if d.GetApplyVersion() >= warden.EgressVersion {
		can |= scheduler.LimitEgress
	}
	if d.GetApplyVersion() >= warden.HostMountsVersion {
		can |= scheduler.MountHost
	}
	if d.GetApplyVersion() >= warden.NewOptionsVersion {
		can |= scheduler.NewOptions
	}
	if d.GetApplyVersion() >= warden.EarlyPeersVersion {
		can |= scheduler.ReadEarlyPeers
	}
	if d.GetApplyVersion() >= warden.ReadAPIVersion {
		can |= scheduler.ReadAPI
	}
	if d.GetApplyVersion() >= warden.PrivilegesVersion || abilities(d)&scheduler.Grant != 0 {
		can |= scheduler.GrantConfined
	}
	return can
}

// reach returns the abilities in which the executors of images differ. Older nodes do not report
// these abilities, so the name of their executor decides.
func reach(d *api.NodeDescription) scheduler.Needs {
	can := scheduler.HighIDs | scheduler.Bridge
	for _, a := range d.GetAbilities() {
		if a.GetKind() != warden.KindImage {
			continue
		}
		files, high := !a.GetLacksFiles(), a.GetIdMax() == 0 || a.GetIdMax() > lowIDsMax
		if d.GetApplyVersion() < warden.ProgramsVersion {
			files, high = withoutEngine(a) && a.GetTrouble() == "", !withoutEngine(a)
		}
		if withoutEngine(a) {
			can |= scheduler.LeaseImage
		}
		if files {
			can |= scheduler.RunFile
		}
		if !high {
			can &^= scheduler.HighIDs
		}
		if a.GetLacksBridge() {
			can &^= scheduler.Bridge
		}
	}
	return can
}

// variant returns the highest level of amd64 that a node's images may need, or "" if the level is
// unknown. An older node reports no level, and without an engine it accepts only the baseline.
func variant(d *api.NodeDescription) string {
	if d.GetApplyVersion() < warden.ProgramsVersion && d.GetArch() == "amd64" && slices.ContainsFunc(d.GetAbilities(), withoutEngine) {
		return "v1"
	}
	return d.GetArchVariant()
}

// withoutEngine reports whether a is the ability to run images without a Docker Engine.
func withoutEngine(a *api.Ability) bool {
	return a.GetKind() == warden.KindImage && a.GetExecutor() == "process"
}

// connects returns scheduler.Connect if the node can connect tasks to networks, and 0 otherwise.
func connects(n *api.Node) scheduler.Needs {
	if n.Connects() {
		return scheduler.Connect
	}
	return 0
}

// detaches returns scheduler.DetachMounts if the node has that ability, and 0 otherwise.
func detaches(d *api.NodeDescription) scheduler.Needs {
	if d.DetachesMounts() {
		return scheduler.DetachMounts
	}
	return 0
}

// trouble returns why a node cannot run images at present, or "" if it reports no trouble.
func trouble(d *api.NodeDescription) string {
	for _, a := range d.GetAbilities() {
		if a.GetKind() == warden.KindImage {
			return a.GetTrouble()
		}
	}
	return ""
}

// abilities returns what a node can do for its tasks. If the node reports no list of abilities,
// they are derived from the name of its executor, and an unknown executor counts as able to do
// everything. A node that has not described itself yet can run nothing.
func abilities(d *api.NodeDescription) (can scheduler.Needs) {
	const host, image = scheduler.RunHost | scheduler.LimitHostCPU | scheduler.LimitHostMemory, scheduler.RunImage | scheduler.LimitImageCPU | scheduler.LimitImageMemory | scheduler.Grant
	switch {
	case d == nil:
		return 0
	case len(d.GetAbilities()) > 0:
	case d.GetExecutor() == "process":
		return host
	case d.GetExecutor() == "docker":
		return image
	default:
		return scheduler.AllNeeds
	}
	for _, a := range d.GetAbilities() {
		if a.GetTrouble() == "" {
			can |= needs(a.GetKind(), a.GetLimitsCpu(), a.GetLimitsMemory())
			if a.GetGrantsAny() {
				can |= scheduler.Grant
			}
		}
	}
	return can
}

// needs returns the abilities that a node needs to run an image of the given kind. The flags cpu
// and memory add the abilities to enforce those limits.
func needs(kind string, cpu, memory bool) scheduler.Needs {
	run, limitCPU, limitMemory := scheduler.RunImage, scheduler.LimitImageCPU, scheduler.LimitImageMemory
	switch kind {
	case warden.KindHost:
		run, limitCPU, limitMemory = scheduler.RunHost, scheduler.LimitHostCPU, scheduler.LimitHostMemory
	case warden.KindImage:
	default: // a kind that a later release added
		return 0
	}
	if cpu {
		run |= limitCPU
	}
	if memory {
		run |= limitMemory
	}
	return run
}
