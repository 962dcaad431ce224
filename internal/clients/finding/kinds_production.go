package finding

import "warden/policy"

// Only `wardenctl status --production` looks for these kinds. It prints the first remedy of each.
var (
	SetupFewManagers = declare(Difference, "setup-few-managers", Kind{AllZones: true, Step: 1, Check: "managers",
		Text: "the cluster has $Managers, so it cannot lose any; it needs $N. " +
			"A cluster of only one node passes if that node runs tasks in a zone that allows deployers on managers",
		Remedies: []Remedy{addManager}})
	SetupEvenManagers = declare(Difference, "setup-even-managers", Kind{AllZones: true, Step: 1, Check: "managers",
		Text:     "the cluster has $N managers, which are no safer than $Fewer",
		Remedies: []Remedy{addManager}})
	SetupManagerTasks = declare(Difference, "setup-manager-tasks", Kind{AllZones: true, Step: 1, Check: "manager-tasks",
		Text: "manager $Host can run tasks, and a task that escapes there gets every key. A drain stops its tasks, " +
			"so move its volumes first. To keep tasks on this manager, and to allow deployers there, " +
			"run `wardenctl zone update --deploy-on-managers allow $Zone`",
		Means: "A manager can run tasks, and its zone does not allow deployers on managers. " +
			"If that zone has no worker, the printed command adds one instead of draining the manager. " +
			"For a manager in the zone `default`, a worker of any zone counts.",
		Remedies: []Remedy{asAdmin("Drain it", "wardenctl node update --availability drain $Node")}})
	SetupAutolock = declare(Difference, "setup-autolock", Kind{AllZones: true, Step: 2, Check: "autolock",
		Text: "autolock is off, so a manager's disk reveals every secret",
		Remedies: []Remedy{
			asAdmin("Turn autolock on, and keep the key that the command prints", "wardenctl swarm update --autolock=true")}})
	SetupToken = declare(Difference, "setup-token", Kind{AllZones: true, Step: 3, Check: "token",
		Text:     "$What $Fault",
		Means:    "A join token or an invitation lives for more than a day, or admits several nodes.",
		Remedies: []Remedy{asAdmin("Revoke it", "wardenctl swarm token revoke $Token")}})
	SetupHostNetwork = declare(Difference, "setup-host-network", Kind{AllZones: true, Step: 4, Check: "host-network",
		Text:     "zone $Zone allows the host's network, from which a task reaches every task of its node",
		Remedies: []Remedy{asAdmin("Forbid it", "wardenctl zone update --host-network forbid $Zone")}})
	SetupLostVolume = declare(Difference, "setup-lost-volume", Kind{AllZones: true, Step: 4, Check: "lost-volume",
		Text:     "zone $Zone starts a database empty if its volume is lost",
		Remedies: []Remedy{asAdmin("Let tasks wait", "wardenctl zone update --lost-volume wait $Zone")}})
	SetupSecretEnv = declare(Difference, "setup-secret-env", Kind{AllZones: true, Step: 4, Check: "secret-env",
		Text:     "zone $Zone allows secrets in environment variables, which programs pass on and print",
		Remedies: []Remedy{asAdmin("Forbid them", "wardenctl zone update --secret-env forbid $Zone")}})
	SetupPrivileges = declare(Difference, "setup-privileges", Kind{AllZones: true, Step: 4, Check: "privileges",
		Text:     "zone $Zone allows $Privileges",
		Remedies: []Remedy{asAdmin("Withdraw each one, for example a capability", "wardenctl zone update --cap-drop $Capability $Zone")}})
	SetupOnlyOIDC = declare(Difference, "setup-only-oidc", Kind{AllZones: true, Step: 5, Check: "admin",
		Text:     "all admins log in with OIDC, so only a manager's socket is left while the provider is down",
		Remedies: []Remedy{asAdmin("Invite an admin", "wardenctl operator invite $Name --role admin")}})
	SetupNoAdmin = declare(Difference, "setup-no-admin", Kind{AllZones: true, Step: 5, Check: "admin",
		Text:     "no admin is logged in as an operator, so admins work at a manager's socket, and the audit log cannot name them",
		Remedies: []Remedy{asAdmin("Invite an admin", "wardenctl operator invite $Name --role admin")}})
	SetupStaticAdmin = declare(Difference, "setup-static-admin", Kind{AllZones: true, Step: 5, Check: "static-admin",
		Text: "admin $Operator has a static key, and a copy of such a key raises no alarm. " +
			"The removal locks out whoever uses the key, so give them another login first",
		Remedies: []Remedy{removeKey}})
	SetupPlainIssuer = declare(Difference, "setup-oidc", Kind{AllZones: true, Step: 5, Check: "oidc",
		Text: "OIDC issuer $Issuer uses plain HTTP, so any program on a manager that gets its port can sign logins. " +
			"The removal deletes its bindings, so give its users another login first",
		Remedies: []Remedy{asAdmin("Remove it with its bindings", "wardenctl oidc rm $Issuer")}})
	SetupNoBackupKey = declare(Difference, "setup-no-backup-key", Kind{AllZones: true, Step: 6, Check: "backup",
		Text:     "the cluster has no backup key, so it can make no backup",
		Remedies: []Remedy{asAdmin("Make a key, and keep it off the cluster", "wardenctl backup key")}})
	SetupNoBackup = declare(Difference, "setup-no-backup", Kind{AllZones: true, Step: 6, Check: "backup",
		Text:     "the cluster has no backup",
		Remedies: []Remedy{do(policy.Backup, "Make a backup", "wardenctl backup create cluster.age")}})
	SetupOldBackup = declare(Difference, "setup-old-backup", Kind{AllZones: true, Step: 6, Check: "backup",
		Text:     "the last backup is from $Time; WARDEN_BACKUP_DIR makes a manager write one every hour",
		Remedies: []Remedy{do(policy.Backup, "Make a backup", "wardenctl backup create cluster.age")}})
	SetupLogs = declare(Difference, "setup-logs", Kind{AllZones: true, Step: 8, Check: "logs",
		Text:     "no zone with workers or servers forwards its logs to another host, so they are lost with their nodes",
		Remedies: []Remedy{forwardLogs}})
	SetupVersions = declare(Difference, "setup-versions", Kind{AllZones: true, Step: 11, Check: "versions",
		Text:     "the nodes run different versions of Warden: $Versions",
		Remedies: []Remedy{seeNodes}})

	SetupOneServer = declare(Note, "setup-one-server", Kind{AllZones: true, Step: 1, Check: "one-server",
		Text:   "the cluster is one server, so it tolerates no failure. Keep the backups of the cluster and its volumes on another host",
		Manual: "start/production.md#one-server"})
	SetupServers = declare(Note, "setup-deploy-on-managers", Kind{AllZones: true, Step: 1, Check: "deploy-on-managers",
		Text: "zone $Zone allows deployers to run tasks on these managers: $Hosts. A task that escapes there gets every key, " +
			"and one that fills the disk or the memory can stop the manager",
		Manual: "operate/zones.md#deployers-on-managers"})
	SetupKeysOnHost = declare(Note, "setup-keys-on-host", Kind{AllZones: true, Step: 2, Check: "keys-on-host",
		Text: "the keys of `swarm init --production` are still on this manager, so autolock does not protect its disk. " +
			"Store them off the cluster, and then delete $Folders",
		Means:  "The command ran on a manager, and found keys in the folder `warden-keep` of the working or the home directory.",
		Manual: "start/production.md#move-the-keys-off-the-cluster"})
	SetupRootManagers = declare(Note, "setup-manager-root", Kind{AllZones: true, Step: 1, Check: "manager-root",
		Text: "these managers run as root, so a flaw in the daemon can cost the host: $Hosts. " +
			"A manager without root answers no published port; see `warden convert --help` on its host",
		Manual: "operate/without-root.md#convert-a-host"})
	SetupRootlessManagers = declare(Note, "setup-manager-ports", Kind{AllZones: true, Step: 1, Check: "manager-ports",
		Text:   "these managers run without root, so they answer no published port: $Hosts. Point load balancers at the workers",
		Manual: "operate/without-root.md"})
	SetupNoSchedule = declare(Note, "setup-backup-schedule", Kind{AllZones: true, Step: 6, Check: "backup-schedule",
		Text: "these managers write no backups: $Hosts. Set WARDEN_BACKUP_DIR in their /etc/warden/environment, " +
			"as `warden setup` does, and restart them one at a time",
		Manual: "operate/backups.md#the-schedule"})
	SetupVolumeBackup = declare(Note, "setup-volume-backup", Kind{AllZones: true, Step: 6, Check: "volume-backup",
		Text:     "the cluster knows of no backup of these volumes: $Volumes. A backup stops the tasks of its volume while it runs",
		Remedies: []Remedy{do(policy.Deploy, "Back each one up", "wardenctl volume backup --recipient $Recipient --node $Node $Volume $File")}})
	SetupNoMetrics = declare(Note, "setup-metrics", Kind{AllZones: true, Step: 7, Check: "metrics",
		Text: "these managers serve no metrics, so their alerts are silent: $Hosts. " +
			"Set WARDEN_METRICS in their /etc/warden/environment, as `warden setup` does, and restart them one at a time",
		Manual: "operate/monitoring.md#set-up-prometheus"})
	SetupNotScraped = declare(Note, "setup-scrapes", Kind{AllZones: true, Step: 7, Check: "scrapes",
		Text:   "these managers have not been scraped recently: $Hosts. Check Prometheus's targets and the firewalls",
		Means:  "Nobody has read a manager's metrics in the last ten minutes, or since the manager started.",
		Manual: "operate/monitoring.md#set-up-prometheus"})
	SetupUnknown = declare(Note, "setup-unchecked", Kind{AllZones: true, Step: 7, Check: "unchecked",
		Text: "the backups and metrics of these managers were not checked, " +
			"because they are unreachable or an upgrade is not finished: $Hosts",
		Remedies: []Remedy{seeNodes}})
)
