package orchestrator

import (
	"warden"
	"warden/api"
	"warden/scheduler"
	"warden/taskspec"
)

// This file says what a task needs of its node, and what a node can do. Each setting that an
// executor refuses for a reason that the spec shows needs a scheduler.Needs here. Otherwise tasks
// are placed on nodes that reject them.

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
	values := spec.Values(0)
	if values.Container.EngineCapability(values.Network) != "" {
		all |= scheduler.Grant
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
	return all | scheduler.TakeTasks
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

// reach returns the abilities in which the executors of images differ.
func reach(d *api.NodeDescription) scheduler.Needs {
	can := scheduler.HighIDs | scheduler.Bridge
	for _, a := range d.GetAbilities() {
		if a.GetKind() != warden.KindImage {
			continue
		}
		if withoutEngine(a) {
			can |= scheduler.LeaseImage
		}
		if !a.GetLacksFiles() {
			can |= scheduler.RunFile
		}
		if a.GetIdMax() != 0 && a.GetIdMax() <= lowIDsMax {
			can &^= scheduler.HighIDs
		}
		if a.GetLacksBridge() {
			can &^= scheduler.Bridge
		}
	}
	return can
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

// abilities returns what a node can do for its tasks. A node that reports no list of abilities
// counts as able to do everything. A node that has not described itself yet can run nothing.
func abilities(d *api.NodeDescription) (can scheduler.Needs) {
	if d != nil && len(d.GetAbilities()) == 0 {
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
