package finding

import "warden/policy"

// These kinds are about nodes and their network.
var (
	WorkersNotReady = declare(Problem, "workers-not-ready", Kind{Alert: "WardenNodeDown",
		Text:     "$Count; not ready: $Hosts",
		Means:    "Some workers are down, or have not reported to the leader yet.",
		Remedies: []Remedy{seeNodes, AskDaemon, RemoveWorker},
		Manual:   "start/troubleshooting.md#a-node-is-down"})
	WorkersTooOld = declare(Problem, "workers-too-old", Kind{Step: 11,
		Text: "these workers wait for an upgrade: $Hosts. " +
			"They keep their tasks, get no new ones, and may not enforce newer rules of their zones",
		Advice:   "Upgrade Warden on each of them",
		Remedies: []Remedy{seeNodes},
		Manual:   "operate/upgrading.md"})
	NodeReplaced = declare(Warning, "node-replaced", Kind{
		Text:  "$Host ($Node): this node is silent, and node $New has joined with the same $Shared",
		Means: "A worker is down, and a later node has its name.",
		Remedies: []Remedy{inLine(do(policy.Drain, "If the host was reinstalled, remove the old record for good, on a manager",
			"wardenctl node rm $Node"))},
		Manual: "operate/nodes.md#reinstall-a-host"})
	MissedManagers = declare(Note, "nodes-missed-managers", Kind{
		Text: "these nodes may have missed that a manager left the cluster: $Hosts",
		Remedies: []Remedy{inLine(asAdmin("If one of them runs, but knows no present manager, get the command to run there",
			reconnectNew.Command))},
		Manual: "operate/nodes.md#a-node-that-knows-no-present-manager"})
	BrakeOn = declare(Problem, "brake-on", Kind{Alert: "WardenBrakeHolds",
		Text: "the brake is on in zone $Zone: many nodes fell silent together, so the tasks of $Hosts are not replaced yet",
		Remedies: []Remedy{
			inLine(see("Check the network and the managers' load first, and see which nodes are silent",
				"wardenctl node ls")),
			inLine(asAdmin("If the hosts are really down, release the brake, which lets the tasks of a host that is only cut off run twice",
				"wardenctl swarm release-brake"))},
		Manual: "operate/failures.md#the-brake"})
	ClockWrong = declare(Problem, "clock-wrong", Kind{
		Text:   "$Host ($Node): $Text",
		Means:  "The clocks of two nodes differ, or the leader's clock prevents changes. Correct the wrong clock.",
		Manual: "operate/failures.md#a-wrong-clock"})
	NodeWaits = declare(Problem, "node-waits", Kind{Hidden: true,
		Text:  "$Host ($Node): $Text",
		Means: "A node waits for approval, because it was away for too long or has missed a change of the root.",
		Remedies: []Remedy{
			do(policy.Maintain, "If you have started the node at that address, approve it", "wardenctl node approve $Node")},
		Manual: "secure/ca.md#back-after-a-long-absence"})
	RestoredNodeWaits = declare(Problem, "node-waits-after-restore", Kind{Hidden: true,
		Text:  "$Host ($Node): $Text",
		Means: "A node waits for approval after a restore.",
		Remedies: []Remedy{atHost("See the node's key before you approve it", "wardenctl status"),
			do(policy.Maintain, "Unless the node was removed after the backup, approve it; a new key needs an admin and --key",
				"wardenctl node approve $Node")},
		Manual: "operate/backups.md#approve-and-check"})
	NodeTrouble = declare(Problem, "node-trouble", Kind{
		Text:     "$Host ($Node): $Text",
		Means:    "A leader of another release reports a problem of a node.",
		Remedies: []Remedy{AskDaemon},
		Manual:   "operate/upgrading.md#old-and-new-versions-together"})
	NodeMoving = declare(Note, "node-moving", Kind{
		Text:     "$Host ($Node): $Text",
		Means:    "A node is moving to another zone.",
		Remedies: []Remedy{see("See the node's tasks", "wardenctl node ps $Node")}})
	DiskShort = declare(Problem, "disk-short", Kind{Alert: "WardenDiskShort",
		Text:     "$Host ($Node): $Text",
		Means:    "A disk of a node is short of space, so the node gets few new tasks or none.",
		Remedies: []Remedy{do(policy.Drain, "Remove the node's unused images", "wardenctl image prune --node $Node")},
		Manual:   "operate/failures.md#disk-space"})
	EngineNeeded = declare(Problem, "engine-needed", Kind{
		Text:   "$Host ($Node): cannot start the global service $Services: $Why",
		Means:  "A global service belongs on a node whose Docker Engine does not work. Start or repair the engine.",
		Manual: "run/images.md#with-an-engine"})
	EngineMissing = declare(Note, "engine-missing", Kind{
		Text:   "$Host ($Node): starts no task with an image from a registry: $Why",
		Manual: "run/images.md#with-an-engine"})
	RootlessWorker = declare(Note, "worker-without-root", Kind{
		Text:     "$Host ($Node): this worker runs no tasks, because its daemon runs without root",
		Advice:   "Run its daemon as root, or remove the node",
		Remedies: []Remedy{inLine(asAdmin("If it is meant to be a manager, promote it", "wardenctl node promote $Node"))}})
	RootlessActive = declare(Note, "active-without-root", Kind{
		Text:     "$Host ($Node): this manager is active, but runs no tasks, because its daemon runs without root",
		Remedies: []Remedy{asAdmin("Drain it", "wardenctl node update --availability drain $Node")}})
	OldKernel = declare(Note, "kernel-old", Kind{
		Text: "$Host ($Node): its kernel does not support detached mounts; " +
			"secrets are bind-mounted from a tmpfs that only root can read",
		Manual: "operate/install.md#what-a-host-needs"})
	GuardTrouble = declare(Problem, "guard-trouble", Kind{Hidden: true,
		Text:     "$Host ($Node): the guarded node starts no task: $Why",
		Remedies: []Remedy{atHost("See the node's pin and zone keys, and what it lacks", "wardenctl swarm guard")},
		Manual:   "secure/guarded-zones.md#when-something-is-lost"})
	GuardRefused = declare(Problem, "guard-refused", Kind{Hidden: true,
		Text:  "$Host ($Node): the guarded node refused a manager's request at $Time: $Why",
		Means: "A guarded node has refused a manager's request in the last hour. The manager may be hostile.",
		Remedies: []Remedy{
			atHost("A manager may be hostile. Read the node's own record of the refusal", "wardenctl swarm guard"),
			see("On a signer's machine, check what the zone's nodes run", "wardenctl zone verify $Zone")},
		Manual: "secure/guarded-zones.md#a-node-refuses-a-request"})
	NoTunnel = declare(Note, "tunnel-missing", Kind{Alert: "WardenNetworkUnavailable",
		Text:     "tasks with networks or published ports cannot run on $Hosts: $Why",
		Remedies: []Remedy{checkNetwork}})
	NetworkBroken = declare(Problem, "network-broken", Kind{
		Text:     "$Host ($Node): $Text",
		Hint:     "$How",
		Means:    "The traffic of tasks fails on a node or between nodes, for example because of a firewall, a routing rule or an MTU.",
		Remedies: []Remedy{checkNetwork},
		Manual:   "run/networks.md#faults-in-the-status"})
	NetworkAtRisk = declare(Warning, "network-at-risk", Kind{
		Text:     "$Host ($Node): $Text",
		Hint:     "$How",
		Means:    "A node is short of addresses or of room for connections, or a peer answers no pings or only on its old port.",
		Remedies: []Remedy{checkNetwork},
		Manual:   "run/networks.md#faults-in-the-status"})
	NetworkUnprotected = declare(Warning, "network-unprotected", Kind{Hidden: true,
		Text:     "$Host ($Node): $Text",
		Hint:     "$How",
		Means:    "A node's network runs without one of its protections, for example because the host cannot load BPF programs.",
		Remedies: []Remedy{checkNetwork},
		Manual:   whatAHostNeeds})
	PoolOverlap = declare(Note, "pool-overlap", Kind{
		Text:     "$Host ($Node): $Text",
		Hint:     "$How",
		Means:    "A route of a node's host or VPN overlaps the cluster's addresses, so tasks cannot reach outside hosts in that range.",
		Remedies: []Remedy{checkNetwork},
		Manual:   "reference/host-network.md#subnets-that-collide"})
	TunnelMoving = declare(Note, "tunnel-moving", Kind{
		Text:     "not all nodes have moved to UDP ports $Ports; keep the old ports open for $Hosts",
		Remedies: []Remedy{inLine(do(policy.Deploy, "If this lasts for minutes, check the network", checkNetwork.Command))}})
	NodeInSubnet = declare(Note, "node-in-subnet", Kind{
		Text: "the subnet $Subnet of network $Network contains $Address, the address of node $Host, " +
			"so other nodes may not reach it: create the network again with another subnet",
		Manual: "reference/host-network.md#subnets-that-collide"})
)
