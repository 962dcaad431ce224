package finding

import "warden/policy"

// These kinds are about the managers, and about the cluster as a whole.
var (
	Other = declare(Problem, "other", Kind{
		Text: "$Text",
		Means: "A problem that a manager of another release has reported. On the port without authentication, " +
			"it stands for the problems whose codes are hidden there.",
		Manual: "operate/upgrading.md#old-and-new-versions-together"})
	OtherNote = declare(Note, "other-note", Kind{
		Text:   "$Text",
		Means:  "A note that a manager of another release has reported.",
		Manual: "operate/upgrading.md#old-and-new-versions-together"})
	NoLeader = declare(Problem, "no-leader", Kind{Alert: "WardenNoLeader",
		Text:     "no leader answers: $Why",
		Remedies: []Remedy{atHost("Ask each manager's daemon, and start it if it does not answer", "wardenctl status"), Unlock},
		Manual:   "start/troubleshooting.md#no-manager-answers"})
	MajorityNeeded = declare(Note, "majority-needed", Kind{AllZones: true,
		Text:     "a majority of the managers must run. $How",
		Means:    "A majority of the managers must run and be unlocked.",
		Remedies: []Remedy{AskDaemon, Unlock},
		Manual:   "start/troubleshooting.md#no-manager-answers"})
	ManagersMoved = declare(Note, "managers-moved", Kind{AllZones: true,
		Text:     "if all managers have new addresses, give one of them to `wardenctl swarm reconnect`",
		Remedies: []Remedy{reconnect, reconnectNew},
		Manual:   "operate/nodes.md#addresses-of-managers"})
	MajorityLost = declare(Note, "majority-lost", Kind{AllZones: true,
		Text: "if a majority of the managers is lost for good, stop this daemon and run `warden recover`, " +
			"which loses the changes that this manager lacks",
		Manual: "operate/failures.md#recover-from-a-lost-majority"})
	LocalCopy = declare(Note, "local-copy", Kind{
		Text:   "only the leader knows which nodes are up; everything else here is this manager's copy of the state, at index $Index",
		Manual: "start/troubleshooting.md#no-manager-answers"})
	ManagerBehind = declare(Note, "manager-behind", Kind{
		Text: "this manager lags behind the leader (missing log entries: $Count), so its status may lack the latest changes. " +
			"Ask again, or ask another manager",
		Remedies: []Remedy{see("Ask again in a few seconds", "wardenctl status")}})
	ManagersUnreachable = declare(Problem, "managers-unreachable", Kind{Alert: "WardenManagerUnreachable",
		Text:     "$Count; unreachable: $Hosts",
		Advice:   "$How",
		Means:    "Some managers do not report to the leader. They are locked, down or cut off.",
		Remedies: []Remedy{AskDaemon, Unlock, RemoveManager},
		Manual:   "operate/nodes.md#replace-a-manager"})
	ManagerReplaced = declare(Problem, "manager-replaced", Kind{Alert: "WardenManagerUnreachable",
		Text:  "$Host ($Node): this manager is silent, and node $New has joined with the same $Shared. The old record still counts: $Margin",
		Means: "A manager is silent, and a later node has its address or name. The old record still counts towards the majority.",
		Remedies: []Remedy{
			asAdmin("See what the removal of the old record breaks", "wardenctl node rm --dry-run $Node"),
			inLine(asAdmin("If the host was reinstalled, remove the old record for good, on a manager",
				"wardenctl node rm --force $Node"))},
		Manual: "operate/nodes.md#reinstall-a-host"})
	NeverConnected = declare(Note, "manager-never-connected", Kind{
		Text:     "$Host ($Node): joined as a manager, but has never connected. It does not count towards the majority",
		Remedies: []Remedy{AskDaemon, inLine(asAdmin("If it will never connect, remove it for good", "wardenctl node rm $Node"))}})
	NoVote = declare(Note, "manager-without-vote", Kind{Alert: "WardenManagerWithoutVote",
		Text: "$Host ($Node): has no vote yet, so it does not count towards a majority",
		Means: "A new manager does not count towards a majority yet. " +
			"It gets its vote once it runs, has caught up with the leader's log, and its clock agrees with the leader's.",
		Remedies: []Remedy{seeNodes, AskDaemon}})
	CannotWrite = declare(Problem, "manager-cannot-write", Kind{
		Text:     "$Host ($Node): $Text",
		Means:    "A manager cannot write its raft log, so it does not count towards a majority. Its disk may be full.",
		Remedies: []Remedy{askWhy},
		Manual:   "operate/failures.md#disk-space"})
	AuditFailing = declare(Problem, "audit-failing", Kind{Alert: "WardenAuditFailing",
		Text:     "$Host ($Node): $Text",
		Means:    "A manager cannot write its audit log, or lacks records.",
		Remedies: []Remedy{askWhy},
		Manual:   "reference/audit-records.md#the-audit-log-on-disk"})
	BackupFailing = declare(Problem, "backup-failing", Kind{Alert: "WardenBackupFailing", Step: 6,
		Text:     "$Host ($Node): $Text",
		Means:    "A manager fails to write its scheduled backups.",
		Remedies: []Remedy{do(policy.Backup, "Make a backup by hand until the cause is gone", "wardenctl backup create cluster.age")},
		Manual:   "operate/backups.md#the-schedule"})
	EvenManagers = declare(Note, "managers-even", Kind{AllZones: true, Alert: "WardenFewVoters",
		Text:     "$N managers are no safer than $Fewer: use an odd number",
		Remedies: []Remedy{addManager}})
	Upgrading = declare(Note, "upgrading", Kind{Alert: "WardenVersionsDiffer",
		Text:   "an upgrade is under way: new features become available when all managers are upgraded; not upgraded yet: $Hosts",
		Manual: "operate/upgrading.md#steps"})
	ChangesPaused = declare(Problem, "changes-paused", Kind{
		Text:     "$Text",
		Means:    "The cluster comes from a release before the last one, so it accepts no change until the named managers are upgraded.",
		Remedies: []Remedy{seeNodes},
		Manual:   "operate/upgrading.md"})
	Held = declare(Problem, "held", Kind{
		Text:  "$Text",
		Means: "The cluster is held after a restore, so no task starts, stops or changes.",
		Remedies: []Remedy{
			inLine(asAdmin("See what is left to do", "wardenctl swarm resume --dry-run")),
			asAdmin("Compare the restored rules with the cluster's file",
				"wardenctl swarm apply --prune --dry-run $File")},
		Manual: "operate/backups.md#approve-and-check"})
	OutdatedWhileHeld = declare(Problem, "held-old-values", Kind{Hidden: true,
		Text:     "$Text",
		Means:    "The cluster is held, and the restore has brought back old values of secrets or configs.",
		Remedies: []Remedy{see("See the secrets; the finding names the command for each", "wardenctl secret ls")},
		Manual:   "operate/backups.md#approve-and-check"})
	Outdated = declare(Note, "restored-old-values", Kind{Hidden: true,
		Text:     "$Text",
		Means:    "The cluster runs with old values of secrets or configs, which a restore has brought back.",
		Remedies: []Remedy{see("See the secrets; the finding names the command for each", "wardenctl secret ls")},
		Manual:   "operate/backups.md#approve-and-check"})
	Recovered = declare(Note, "recovered", Kind{AllZones: true,
		Text: "the cluster was recovered or restored: " +
			"keep its old managers switched off until these nodes have reconnected or are removed: $Hosts",
		Manual: "operate/failures.md#recover-from-a-lost-majority"})
	NearLimit = declare(Note, "limit-near", Kind{AllZones: true,
		Text:   "the cluster has $N $Objects, and the limit is $Limit; $How",
		Means:  "The cluster has nine tenths of the nodes, services, secrets or other objects that it can hold.",
		Manual: "reference/limits.md"})
	LongChain = declare(Note, "chain-long", Kind{AllZones: true,
		Text: "the chain of zone $Zone has $N MiB, and takes no entry beyond $Limit MiB; " +
			"an owner starts a new chain with `wardenctl zone guard --replace`",
		Manual: "reference/guarded-zones.md#formats-and-limits"})
	ManyVersions = declare(Note, "versions-many", Kind{AllZones: true,
		Text:   "$Noun $Name has $N versions that no rotation removes, and the limit is $Limit; $How",
		Means:  "A secret or a config has nearly as many versions as it can keep.",
		Manual: "run/secrets.md#old-versions"})
	QuotaNear = declare(Note, "quota-near", Kind{Alert: "WardenQuotaNearlyUsed",
		Text:     "the quota $Quota=$Limit of $Owner is $Full: the use is $Use; an admin can raise it with $Command",
		Means:    "Nine tenths of a quota are used. The finding has the command that raises it.",
		Remedies: []Remedy{seeZone},
		Manual:   "operate/zones.md#quotas"})
	QuotaUnset = declare(Note, "quota-unset", Kind{
		Text: "the quota $Quota of $Owner is not set: the use is $Use, and a new cluster allows $Limit; an admin can set a limit, " +
			"or none, with $Command",
		Remedies: []Remedy{seeZone},
		Manual:   "operate/zones.md#quotas"})
)
