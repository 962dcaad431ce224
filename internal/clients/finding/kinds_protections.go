package finding

import "warden/policy"

// thenRestart ends the advice about a protection that the daemon tries only once.
const thenRestart = "Then restart the daemon. Only new tasks get the protection"

// whatAHostNeeds is the section of the manual about all protections.
const whatAHostNeeds = "reference/confinement.md#what-a-host-needs"

var seeProtections = named("see the protections", see("See what a node lacks, under DroppedProtections", "wardenctl node inspect $Node"))

var regainProtection = []Remedy{seeProtections,
	named("replace the tasks", do(policy.Deploy, "After you have mended the host and restarted its daemon, replace the tasks",
		"wardenctl service update --force $Service"))}

// These kinds are about the protections that nodes had to drop. Their texts take the same
// arguments.
var (
	NoUserNamespaces = declare(Warning, "user-namespaces-missing", Kind{Hidden: true,
		Text:     "on $Hosts, tasks without an engine get no user namespaces: $Why",
		Advice:   "Allow them with the sysctl user.max_user_namespaces. " + thenRestart,
		Remedies: regainProtection,
		Manual:   whatAHostNeeds})
	FewIDs = declare(Warning, "ids-missing", Kind{Hidden: true,
		Text:     "on $Hosts, tasks without an engine get one uid each, and no user namespaces: $Why",
		Advice:   "If the node is a container, give it the IDs 0 to 2147483647, and restart it",
		Remedies: regainProtection,
		Manual:   whatAHostNeeds})
	NoCgroups = declare(Warning, "cgroups-missing", Kind{Hidden: true,
		Text:     "on $Hosts, tasks without an engine lack some limits on processes, memory or CPU: $Why",
		Advice:   "Enable the missing feature on the kernel's command line, or make /sys/fs/cgroup writable. " + thenRestart,
		Remedies: regainProtection,
		Manual:   whatAHostNeeds})
	NoCgroupNamespaces = declare(Warning, "cgroup-namespaces-missing", Kind{Hidden: true,
		Text:     "on $Hosts, tasks without an engine see the host's cgroup paths, and cannot read their own limits: $Why",
		Advice:   "Allow cgroup namespaces with the sysctl user.max_cgroup_namespaces. " + thenRestart,
		Remedies: regainProtection,
		Manual:   whatAHostNeeds})
	UnconfinedSupervisors = declare(Warning, "supervisors-unconfined", Kind{Hidden: true,
		Text:     "on $Hosts, the supervisors of tasks keep privileges that they do not use: $Why",
		Advice:   "Give the daemon the capability SYS_CHROOT. " + thenRestart,
		Remedies: regainProtection,
		Manual:   whatAHostNeeds})
	// OldSupervisors is only a note, because every upgrade from 0.4 leaves such supervisors.
	OldSupervisors = declare(Note, "supervisors-old", Kind{Hidden: true,
		Text:     "on $Hosts, tasks from before the upgrade keep their unconfined supervisors: $Why",
		Remedies: []Remedy{inLine(do(policy.Deploy, "Replace the tasks", "wardenctl service update --force $Service"))},
		Manual:   whatAHostNeeds})
	CapabilitiesKept = declare(Warning, "capabilities-kept", Kind{Hidden: true,
		Text: "on $Hosts, the daemon keeps capabilities that it does not use: $Why",
		Advice: "Replace a build that has cgo with a release, or use `make build`. " +
			"For any other cause, let the daemon call capset(2) and prctl(2). Then restart the host",
		Remedies: []Remedy{seeProtections},
		Manual:   whatAHostNeeds})
	NoWriteLimit = declare(Warning, "write-limit-missing", Kind{Hidden: true,
		Text:     "on $Hosts, a task without an engine can fill the disk, because its writes have no limit: $Why",
		Advice:   "Install e2fsprogs, and let the daemon use loop devices. " + thenRestart,
		Remedies: regainProtection,
		Manual:   whatAHostNeeds})
	HostProfiles = declare(Warning, "apparmor-profile-missing", Kind{Hidden: true,
		Text:     "on $Hosts, the host's AppArmor profiles attach to programs in images, and can break them: $Why",
		Advice:   "Give the daemon the capability MAC_ADMIN. " + thenRestart,
		Remedies: regainProtection,
		Manual:   whatAHostNeeds})
	SharedAPIUser = declare(Warning, "workload-api-user-shared", Kind{Hidden: true,
		Text:     "on $Hosts, the Workload API runs as the user nobody, so other programs of that user can stop it: $Why",
		Advice:   "Map that ID into the daemon's container, or run the daemon on the host",
		Remedies: []Remedy{seeProtections},
		Manual:   whatAHostNeeds})
	OfflineLimitUnsaved = declare(Warning, "offline-limit-unsaved", Kind{Hidden: true,
		Text:     "on $Hosts, tasks can outlast the offline limit if the daemon restarts, because the limit cannot be stored: $Why",
		Advice:   "Make the state directory writable. The daemon tries again by itself",
		Remedies: []Remedy{seeProtections},
		Manual:   whatAHostNeeds})
	ChildUnconfined = declare(Warning, "child-unconfined", Kind{Hidden: true,
		Text:     "on $Hosts, a process that reads untrusted input has more privileges than it needs: $Why",
		Advice:   "Let the daemon use SYS_ADMIN, SYS_CHROOT, namespaces, seccomp and every uid. Then restart the daemon",
		Remedies: []Remedy{seeProtections},
		Manual:   whatAHostNeeds})
	// DrainedChildUnconfined is only a note, because a manager in an ordinary container has it.
	DrainedChildUnconfined = declare(Note, "child-unconfined-drained", Kind{Hidden: true,
		Text:     "on $Hosts, where no tasks run, a child of the daemon has more privileges than it needs: $Why",
		Advice:   "Run a manager in a container without root, with the option --user of the container",
		Remedies: []Remedy{seeProtections},
		Manual:   whatAHostNeeds})
	ChildFailing = declare(Warning, "child-failing", Kind{Hidden: true,
		Text:     "on $Hosts, tasks get no answers from a child of the daemon: $Why",
		Advice:   "Check that the host has free memory and can start processes. The daemon tries again by itself",
		Remedies: []Remedy{seeProtections},
		Manual:   "secure/security.md#confined-children"})
	// SecretsSwap is only a note, because a node cannot tell whether its swap is encrypted.
	SecretsSwap = declare(Note, "secrets-swappable", Kind{Hidden: true,
		Text:     "on $Hosts, the secrets of tasks can be swapped to the disk: $Why",
		Advice:   "Turn swap off, unless it is encrypted",
		Remedies: []Remedy{seeProtections},
		Manual:   whatAHostNeeds})
	ProtectionDropped = declare(Warning, "protection-missing", Kind{Hidden: true,
		Text:   "on $Hosts, tasks run without a protection: $Why",
		Means:  "A node of a newer release runs tasks without a protection that this manager does not know.",
		Manual: "operate/upgrading.md#old-and-new-versions-together"})
)
