package finding

import "warden/policy"

// These kinds are about services, with their jobs, volumes and logs.
var (
	TasksMissing = declare(Problem, "tasks-missing", Kind{Alert: "WardenTasksMissing",
		Text:     "$Count",
		Means:    "Fewer tasks run than the services ask for.",
		Remedies: []Remedy{SeeTasks, Explain},
		Manual:   "start/troubleshooting.md#a-task-stays-pending"})
	// The reason of a loop may quote a task, so it is a detail, which the dashboard leaves out.
	CrashLoop = declare(Problem, "crash-loop", Kind{Alert: "WardenServiceRestarts",
		Text:     "service $Service keeps failing: $Task has failed $N times in a row",
		Detail:   "$Why",
		Means:    "A task of a service fails again and again. It may be running at the moment.",
		Remedies: []Remedy{inLine(ReadLogs), SeeTasks},
		Manual:   "run/services.md#restarts"})
	StartLoop = declare(Problem, "start-loop", Kind{Alert: "WardenServiceRestarts",
		Text:     "service $Service does not start: $Task has failed $N times in a row",
		Detail:   "$Why",
		Means:    "A task of a service fails again and again before its program starts, so it has no logs.",
		Remedies: []Remedy{inLine(SeeTasks)},
		Manual:   "start/troubleshooting.md#an-image-cannot-be-pulled"})
	GlobalUnplaced = declare(Problem, "global-unplaced", Kind{
		Text:     "global service $Service $Lacks: $Reason",
		Means:    "A global service fits no node, or the rules of its zone keep it off some nodes.",
		Remedies: []Remedy{inLine(Explain)},
		Manual:   "run/services.md#global-services-and-jobs"})
	// This is only a warning, because another finding reports a problem as soon as a task is
	// missing.
	ZoneForbids = declare(Warning, "zone-forbids-service", Kind{
		Text:     "service $Service cannot start another task: $Refusal",
		Hint:     "$How",
		Takes:    []string{Zone},
		Means:    "A service breaks a rule of its zone. Its running tasks continue, but none is replaced.",
		Remedies: []Remedy{seeZone, SeeTasks, ReadLogs},
		Manual:   "operate/zones.md#what-may-run-in-a-zone"})
	UpdatePaused = declare(Problem, "update-paused", Kind{Alert: "WardenUpdatePaused",
		Text:     "the update of $Services is paused: $Why; $How",
		Means:    "An update or a rollback is paused. The finding says how to go back or to continue.",
		Remedies: []Remedy{SeeTasks, ReadLogs},
		Manual:   "run/services.md#a-paused-update"})
	PullFailing = declare(Warning, "pull-failing", Kind{
		Text:     "the update of $Services cannot finish, because a node cannot pull the new image: $Why",
		Means:    "An update tolerates a failed pull. The old task keeps running, and its node tries again every minute.",
		Remedies: []Remedy{inLine(SeeTasks)},
		Manual:   "run/images.md#when-a-pull-fails"})
	RollbackPinned = declare(Warning, "rollback-pinned", Kind{
		Text:     "service $Service keeps $Version, because an automatic rollback has pinned it. To follow the current version again, $How",
		Means:    "An automatic rollback has pinned a service to an old version of a secret or config, so rotations pass the service over.",
		Remedies: []Remedy{SeeTasks},
		Manual:   "run/services.md#a-paused-rotation"})
	RotationUnfinished = declare(Warning, "rotation-unfinished", Kind{
		Text:     "tasks of these services keep an old version of a secret or config, because their successors have failed: $Services",
		Remedies: []Remedy{inLine(SeeTasks), ReadLogs},
		Manual:   "run/services.md#a-paused-rotation"})
	FarFromWorkers = declare(Note, "zone-without-workers", Kind{
		Text:     "$Workers, but these services are in zone default: $Services$How",
		Means:    "Services wait in the zone `default`, while all workers are in other zones.",
		Remedies: []Remedy{Explain},
		Manual:   "operate/zones.md#if-you-forget-the-zone"})
	ManagerAccess = declare(Warning, "manager-access", Kind{AllZones: true, Step: 4, Check: "manager-access",
		Text: "zone $Zone allows deployers on managers, and gives their tasks access to the host: $Privileges. " +
			"A deployer may need no escape to take over the cluster",
		Remedies: []Remedy{asAdmin("Withdraw these rules, or allow them only for a protected service. See the zone's rules",
			"wardenctl zone inspect $Zone")},
		Manual: "operate/zones.md#deployers-on-managers"})
	SharedRoot = declare(Note, "root-shared", Kind{
		Text:     "root of a container is root of its node for service $Services: the Docker Engine does not remap users (userns-remap)",
		Remedies: []Remedy{inLine(do(policy.Deploy, "Take root away", "wardenctl service update --confinement strict $Service"))}})
	BridgeMissing = declare(Note, "bridge-missing", Kind{
		Text: "service $Service uses the default bridge of a Docker Engine, but no active node of zone $Zone would run it on an engine",
		Remedies: []Remedy{inLine(do(policy.Deploy, "Give it a network of its own",
			"wardenctl service update --network-add bridge $Service"))}})
	PortUnanswered = declare(Problem, "port-unanswered", Kind{
		Text:     "service $Service gets port $Ports on no node, because the hosts use it themselves",
		Remedies: []Remedy{inLine(SeeTasks)},
		Manual:   "run/networks.md#ports-of-the-host"})
	PortWithheld = declare(Note, "port-withheld", Kind{
		Text:     "$Text",
		Means:    "A service does not answer on some nodes, because their hosts use the port themselves.",
		Remedies: []Remedy{SeeTasks},
		Manual:   "run/networks.md#ports-of-the-host"})
	EgressEscape = declare(Problem, "egress-escape", Kind{Hidden: true,
		Text:     "$Text",
		Means:    "A zone's egress list does not bind some of its tasks.",
		Remedies: []Remedy{seeZone},
		Manual:   "operate/zones.md#where-tasks-may-connect"})
	AudienceWithheld = declare(Problem, "audience-withheld", Kind{
		Text: "these services get no token for an audience, because their zone does not allow it: $Services",
		Remedies: []Remedy{
			inLine(do(policy.Deploy, "Stop asking for the audience",
				"wardenctl service update --audience-rm $Audience $Service")),
			inLine(asAdmin("Or allow it for every service of the zone",
				"wardenctl zone update --audience-add $Audience $Zone"))},
		Manual: "run/identities.md#tokens-instead-of-cloud-keys"})

	// The reason may quote a task, so it is a detail, which the dashboard leaves out.
	RoundFailed = declare(Problem, "job-failed", Kind{Alert: "WardenRoundFailing",
		Text:     "job $Service: the last $Rounds failed",
		Detail:   "$Why",
		Means:    "The last round of a job has failed.",
		Remedies: []Remedy{ReadLogs, startRound},
		Manual:   "run/renewal.md#when-a-round-fails"})
	RoundHangs = declare(Problem, "job-hangs", Kind{
		Text: "job $Service: the round that began at $Time still runs, and delays the next one: " +
			"see `wardenctl service ps $Service`; $How",
		Means: "A round of a job still runs, and delays the next one.",
		Remedies: []Remedy{
			SeeTasks,
			do(policy.Deploy, "Stop its tasks, and limit later rounds", "wardenctl service update --job-timeout $Duration $Service")},
		Manual: "run/services.md#time-limits"})
	RoundLate = declare(Problem, "job-late", Kind{Alert: "WardenRenewalLate",
		Text:     "job $Service: $Text",
		Means:    "A round of a job is overdue or cannot begin.",
		Remedies: []Remedy{SeeTasks},
		Manual:   "run/services.md#scheduled-jobs"})
	RoundWaits = declare(Note, "job-waits", Kind{
		Text:   "job $Service: $Text",
		Means:  "A job is scaled to 0, or its round waits for other tasks.",
		Manual: "run/services.md#scheduled-jobs"})
	OldPasswords = declare(Problem, "job-volume-restored", Kind{
		Text:     "job $Service: a restored volume may hold older passwords than this job has made",
		Takes:    []string{Secret},
		Remedies: []Remedy{inLine(do(policy.Deploy, "Start a round", "wardenctl secret rotate --job $Secret"))},
		Manual:   "run/renewal.md#restoring-a-databases-volume"})
	RoundsAfterRestore = declare(Note, "job-after-restore", Kind{Hidden: true,
		Text:   "job $Service: older passwords may work until its rounds after the restore have ended",
		Manual: "run/renewal.md#evictions-and-restores"})
	MistakenLogin = declare(Note, "job-login", Kind{
		Text:   "$Text",
		Means:  "A job makes an ordinary secret that is named after a registry, so no node uses it as a login.",
		Manual: "run/renewal.md#registry-logins"})
	RotationLate = declare(Problem, "rotation-late", Kind{Alert: "WardenRenewalLate",
		Text:     "secret $Secret: its rotation was due at $Time",
		Remedies: []Remedy{inLine(do(policy.Deploy, "Rotate it, and see why that fails", "wardenctl secret rotate --generate $Secret"))},
		Manual:   "run/secrets.md#generated-secrets"})

	restoreVolume = do(policy.Deploy, "Restore a backup, which replaces the volume's present data",
		"wardenctl volume restore --node $Node $Volume $File")
	confirmVolume = named("confirm the volume", do(policy.Deploy, "If you expect the data on that node, confirm it",
		"wardenctl volume confirm --node $Node $Volume"))
	acceptEmpty = named("or give the data up", do(policy.Deploy, "Or give the data up", "wardenctl service accept-empty $Service"))

	VolumeReplaced = declare(Problem, "volume-replaced", Kind{
		Text: "$Loss. To give the task a backup in place of its present data, run $Restore. Afterwards, " +
			"or to go on without the data, run $Accept",
		Means:    "A task has lost its volume, and runs with an empty one or with another copy.",
		Remedies: []Remedy{seeVolumes, restoreVolume, acceptEmpty},
		Manual:   "run/volumes.md#when-a-task-loses-its-volume"})
	VolumeLost = declare(Problem, "volume-lost", Kind{
		Text:     "$Loss. The task waits$How",
		Means:    "A task has lost its volume, and waits for it.",
		Remedies: []Remedy{seeVolumes, confirmVolume, restoreVolume, acceptEmpty},
		Manual:   "run/volumes.md#when-a-task-loses-its-volume"})
	VolumeAtRisk = declare(Warning, "volume-lost-not-waiting", Kind{
		Text:     "$Loss. Unless the data comes back, the slot's next task starts empty or with another copy$How",
		Means:    "A slot has lost its volume, and its next task will start without the data.",
		Remedies: []Remedy{seeVolumes, confirmVolume, restoreVolume, acceptEmpty},
		Manual:   "run/volumes.md#when-a-task-loses-its-volume"})
	VolumeBack = declare(Note, "volume-back", Kind{
		Text:   "service $Service has volume $Volume back, and no task has run with it yet",
		Manual: "run/volumes.md#when-a-task-loses-its-volume"})
	VolumesHeld = declare(Problem, "volumes-held", Kind{
		Text: "service $Service creates no volumes, because nodes may have its data. Let these nodes join, " +
			"and confirm the volumes that they claim",
		Advice:   "To start the other tasks empty, run $Command",
		Remedies: []Remedy{seeVolumes, confirmVolume, acceptEmpty},
		Manual:   "run/volumes.md#volumes-that-nodes-claim"})
	// A claim is only a note, because any node can make one.
	VolumeClaimed = declare(Note, "volume-claimed", Kind{
		Text:     "node $Host claims to have volumes that the cluster has no record of: $Volumes",
		Advice:   "If you expect this data on that node, run $Command",
		Remedies: []Remedy{confirmVolume},
		Manual:   "run/volumes.md#volumes-that-nodes-claim"})
	VolumeMayHaveMoved = declare(Note, "volume-may-have-moved", Kind{
		Text:     "$Text",
		Means:    "A volume may have moved to another node after the backup from which the cluster was restored.",
		Remedies: []Remedy{seeVolumes}})
	VolumeElsewhere = declare(Note, "volume-elsewhere", Kind{
		Text:     "$Text",
		Means:    "A task runs on one node, but its volume's data is on another.",
		Remedies: []Remedy{seeVolumes}})
	VolumeBusy = declare(Note, "volume-busy", Kind{
		Text:   "$Transfer on node $Host, by $Who since $Time. The volume's tasks are stopped until it ends",
		Manual: "run/volumes.md#back-up-restore-and-move-a-volume"})
	VolumeOldCopy = declare(Note, "volume-old-copy", Kind{
		Text:     "$Text",
		Means:    "A volume has moved, and its former node still has the old copy.",
		Remedies: []Remedy{seeVolumes}})
	TwoWriters = declare(Note, "two-writers", Kind{
		Text:   "these folders have or can get two writers: $Folders",
		Advice: "$How",
		Means:  "Two tasks of a service can write to one folder at once, and the service does not say whether they may.",
		Remedies: []Remedy{
			do(policy.Deploy, "Allow only one writer, as a database needs. This replaces the tasks",
				"wardenctl service update --exclusive $Service"),
			do(policy.Deploy, "Or say that the tasks share the folder on purpose", "wardenctl service update --shared-writes $Service")},
		Manual: "run/volumes.md#one-writer"})
	ShareSilent = declare(Problem, "share-server-silent", Kind{
		Text: "the share server $Server does not answer node $Hosts, so tasks of service $Services cannot use their files. " +
			"Check the server and the network path to it; the mounts resume when it is back",
		Remedies: []Remedy{SeeTasks},
		Manual:   "run/volumes.md#network-shares"})

	LogsFailing = declare(Problem, "logs-not-arriving", Kind{Step: 8,
		Text:     "logs do not reach $Destination: $Why. These nodes keep the unsent lines: $Hosts",
		Remedies: []Remedy{see("Start the receiver, or check its address in the zone's rules", "wardenctl zone inspect $Zone")},
		Manual:   "operate/logs.md#if-logs-do-not-arrive"})
	LogsForbidden = declare(Problem, "logs-forbidden", Kind{Step: 8,
		Text: "the logs of these services are not forwarded, because their zone does not allow the destination: $Services",
		Remedies: []Remedy{
			inLine(do(policy.Deploy, "Drop the service's own destination",
				"wardenctl service update --log-driver local $Service")),
			inLine(asAdmin("Or allow it for every service of the zone",
				"wardenctl zone update --log-destination-add $Destination $Zone"))},
		Manual: "operate/logs.md#one-service"})
	LogsGap = declare(Note, "logs-gap", Kind{
		Text: "$Destination may lack lines of $Whose, as noticed at $Time. " +
			"Search the receiver for stream=\"gap\" to see the periods. Nodes: $Hosts",
		Manual: "operate/logs.md#what-is-guaranteed"})
	LogsDiskFull = declare(Note, "logs-disk-full", Kind{
		Text:   "output that does not fit on a node's disk is lost, and is not forwarded either. These nodes have a full disk: $Hosts",
		Manual: "operate/failures.md#disk-space"})
	LogDriverUnused = declare(Note, "log-driver-unused", Kind{
		Text: "the Docker Engine's default log driver $Driver gets nothing from Warden's tasks. " +
			"Forward their output with `wardenctl zone update --log-forward DEST $Zone`. Nodes: $Hosts",
		Remedies: []Remedy{forwardLogs}})
)
