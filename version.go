package warden

// ApplyVersion is the newest version of the rules of the replicated state that this build knows.
// Version 1 is the rules of the first release. The constants below say what each later version
// adds.
//
// All managers must judge a command alike. A rule that differs from a released rule therefore takes
// effect only when the version in the cluster record (state.View.ApplyVersion) is high enough. Code
// that writes a field or a value that an older rule would refuse or ignore must check that version
// too. The leader raises the version in the record when every manager supports the new one.
const ApplyVersion = 16

// OldestVersion is the apply version of the last release, and the oldest that works beside this
// build. A cluster below it accepts no change until all managers are upgraded. A worker below it
// keeps its tasks, and gets no new one.
const OldestVersion = 15

// FirstEdition is the oldest edition that a task's spec can name (api.TaskSpec.Edition). A spec
// without an edition keeps the defaults of release 0.2.
const FirstEdition = EditionsVersion

// Each constant is the first apply version that has a feature. Code compares versions with these
// constants and never with a bare number.
//
// A manager replays its log by the rules under which each command was written, and a log can be as
// old as its cluster. The constants up to OldestVersion exist for that replay. Other code may
// assume their features.
const (
	// UpdatesVersion records the progress of a service's update, the spec that worked before the
	// update, and the time when a task began to run.
	UpdatesVersion = 2
	// WithdrawVersion lets a node withdraw a join that it could not finish. A joining manager
	// receives no data of the managers until its first session has described it.
	WithdrawVersion = 2
	// HostnamesVersion lets the host name of a node follow the name that the node reports. A token
	// that is bound to a host name matches that name in upper or lower case.
	HostnamesVersion = 2
	// RestartDelayVersion allows restart delays up to RestartPauseMax instead of RestartDelayMax.
	RestartDelayVersion = 2

	// NetworksVersion adds networks, addresses and published ports.
	NetworksVersion = 3

	// ContainersVersion adds the settings of a task's container (api.Container), configs, volumes,
	// logins for registries, the task policies of zones, and control over where tasks run
	// (api.Placement, generic resources and rebalancing).
	ContainersVersion = 4
	// RollbackVersion adds rollbacks, and the monitor period, order, failure action and failure
	// ratio of an update.
	RollbackVersion = 4
	// ModesVersion adds global services and jobs.
	ModesVersion = 4
	// RefreshVersion lets a running task receive new versions of its secrets and configs in place.
	RefreshVersion = 4
	// StateTimesVersion records when a task entered each of its states.
	StateTimesVersion = 4
	// AddressesVersion lets operators add further addresses to a node.
	AddressesVersion = 4
	// MovesVersion drains and wipes a node before the node changes its zone.
	MovesVersion = 4
	// ServingVersion makes the certificates of workers valid for server authentication too, and
	// records the certificates that were issued to each node.
	ServingVersion = 4
	// OfflineVersion lets a zone limit how long its tasks keep running on a node that cannot reach
	// a manager.
	OfflineVersion = 4
	// ApprovalsVersion lets operators approve the return of a node that was away for a long time.
	ApprovalsVersion = 4
	// RootsVersion adds root rotation, and root keys that are kept outside the state.
	RootsVersion = 4

	// DataPathVersion makes the UDP ports of the tunnels a setting of the cluster.
	DataPathVersion = 5
	// ResetTimeVersion lets operators set the cluster's time back.
	ResetTimeVersion = 5
	// FallbackVersion lets an update return to a spec that has not yet run for long.
	FallbackVersion = 5

	// EditionsVersion records in a task's spec which defaults its service got when it was created
	// (api.TaskSpec.Edition). It is also the first edition.
	EditionsVersion = 6
	// ProgramsVersion adds the settings that api.TaskSpec.NewSetting names, such as templates and a
	// program that is process 1.
	ProgramsVersion = 6
	// PrivilegesVersion lets a zone allow set-uid programs, and makes SYS_CHROOT a standard
	// capability.
	PrivilegesVersion = 6
	// CapitalsVersion allows capital letters in the names of services, aliases, networks, secrets
	// and configs.
	CapitalsVersion = 6
	// HabitsVersion adds what users of Docker's command line expect: attachable networks, long
	// ranges of ports, spreading over nodes, and removing a secret while its last tasks stop.
	HabitsVersion = 6

	// OperatorsVersion adds operators, their invitations and their roles.
	OperatorsVersion = 7
	// AuditVersion adds the audit log.
	AuditVersion = 7

	// DockerFieldsVersion stores the fields of Docker's API that have no effect in Warden, so that
	// Docker's clients get them back.
	DockerFieldsVersion = 8
	// DockerTLSVersion adds the API CA, and binds the subjects of other CAs to operators.
	DockerTLSVersion = 8
	// ReadAPIVersion lets a zone give its tasks a read-only API in place of the engine's socket.
	ReadAPIVersion = 8

	// RunVersion adds what `docker run` needs: services that behave like containers (api.Run), a
	// standard input for programs, attaching to programs, signals, and removing an ended task.
	RunVersion = 9

	// SharesVersion lets the unlock key be split into shares, which older managers cannot take.
	SharesVersion = 10
	// AutoUnlockVersion lets a cluster allow its managers to unlock themselves with a program.
	AutoUnlockVersion = 10
	// BackupVersion adds the recipients of backups and the role that may take backups.
	BackupVersion = 10
	// RestoreVersion adds the restore from a backup, and the hold that follows a restore.
	RestoreVersion = 10

	// IdentityVersion adds the identities of tasks, and the workload CA that signs them.
	IdentityVersion = 11
	// GenerateVersion adds secrets whose values the leader generates.
	GenerateVersion = 11

	// GuardVersion adds guarded zones.
	GuardVersion = 12

	// GrantsVersion adds grants that end, and the roles observer and drainer.
	GrantsVersion = 13
	// SilenceVersion keeps the tasks of a silent node until their replacements are ready, and makes
	// the period of the heartbeat a setting.
	SilenceVersion = 13
	// HostTokensVersion revokes the tokens that the host of an evicted node can have.
	HostTokensVersion = 13
	// ZoneTokensVersion revokes the tokens of a zone that is removed.
	ZoneTokensVersion = 13
	// LogForwardVersion lets services and zones forward the output of tasks.
	LogForwardVersion = 13
	// RenamesVersion gives a node's change of its host name a record in the audit log.
	RenamesVersion = 13
	// RestoredExposuresVersion lets a restore add the exposures that followed the backup, and note
	// in a tombstone that the node became a manager after the backup.
	RestoredExposuresVersion = 13
	// LostVolumesVersion records that a task has lost its volume, and lets nodes name the volumes
	// that they have.
	LostVolumesVersion = 13
	// AsPostedVersion stores what Docker's API needs to return objects as they were posted. It
	// records whether a spec had a label for zones, and whether an update changed nothing. It also
	// stores the command that an image supplies, and ForceRotate.
	AsPostedVersion = 13
	// AuthorsVersion records who has created a service, secret or config, and which maintainer has
	// removed a node as compromised.
	AuthorsVersion = 13
	// ZoneLoginsVersion keeps one login for each registry and zone.
	ZoneLoginsVersion = 13
	// WithholdVersion keeps tokens and keys that were pasted into a name out of the audit log.
	WithholdVersion = 13
	// SharesRequiredVersion lets a cluster require shares of the unlock key, and records when the
	// key has lost its shares.
	SharesRequiredVersion = 13
	// ManagerPortsVersion checks the ports and routes of a manager from both sides: when a service
	// or network changes, and when a manager enters a zone.
	ManagerPortsVersion = 13
	// RoundsVersion adds jobs that have a schedule or make secrets, generated secrets that rotate
	// by themselves, and the expiry of a certificate in a secret.
	RoundsVersion = 13
	// SecretEnvVersion lets a task get a secret as an environment variable, and lets a zone forbid
	// that.
	SecretEnvVersion = 13
	// OIDCVersion adds logins with ID tokens, and names the holder of such a key in the audit log.
	OIDCVersion = 13
	// AudiencesVersion adds the tokens of tasks (JWT-SVIDs), and the audiences that a zone allows.
	AudiencesVersion = 13
	// VolumeTransferVersion adds the backup, the restore and the move of a volume.
	VolumeTransferVersion = 13
	// ComposeVersion adds what Compose needs: a container can be renamed, and a volume records
	// that its client has named no node.
	ComposeVersion = 13
	// QuotasVersion adds the quotas of zones.
	QuotasVersion = 13
	// CountsVersion counts the restarts and the memory kills of each service.
	CountsVersion = 13
	// PortRangesVersion lets a service name the range from which the cluster chooses a port.
	PortRangesVersion = 13
	// NetworkSharesVersion adds volumes on NFS and CIFS servers, and the servers that a zone
	// allows.
	NetworkSharesVersion = 13
	// ProtectedVersion adds the protected services of a zone, and their allowances.
	ProtectedVersion = 13
	// OwnedVersion lets a zone own prefixes of names and ranges of published ports.
	OwnedVersion = 13
	// EgressVersion lets a zone list the addresses outside the cluster that its tasks may reach.
	EgressVersion = 13
	// NetworkMTUVersion makes Docker's MTU option count for the networks that are created with it.
	NetworkMTUVersion = 13
	// HostMountsVersion lets a zone allow the node's /sys at /sys, and mounts that propagate.
	HostMountsVersion = 13

	// StolenValuesVersion keeps a stolen value on record until it has stopped working, and records
	// where each value came from and what it holds.
	StolenValuesVersion = 14
	// NewOptionsVersion adds syslog records that end with a line feed, and further options of
	// network shares.
	NewOptionsVersion = 14
	// MakerLoginsVersion runs a maker when its own login changes, and after the restore of a
	// volume.
	MakerLoginsVersion = 14
	// RenewalsVersion keeps a service's previous release through the renewals of its secrets.
	RenewalsVersion = 14
	// MadeLoginsVersion lets a job make a registry login that does not exist yet.
	MadeLoginsVersion = 14
	// MailProofVersion lets an issuer of ID tokens require proof of a mail address.
	MailProofVersion = 14
	// WideBindingsVersion lets new OIDC bindings ignore the case of a mail address, and match
	// groups that the ID token leaves out.
	WideBindingsVersion = 14
	// AuditDetailsVersion adds further details to the audit records of logins and refusals.
	AuditDetailsVersion = 14
	// DataElsewhereVersion places the tasks of new services with the data that their volumes name.
	DataElsewhereVersion = 14
	// ReplacedDataVersion keeps the data that a restore replaces, and records a volume's last
	// backup.
	ReplacedDataVersion = 14
	// JobLimitsVersion lets a scheduled job have a time limit.
	JobLimitsVersion = 14
	// DeployOnManagersVersion lets a zone allow deployers beside managers that run tasks.
	DeployOnManagersVersion = 14

	// FingerprintsVersion recognises a stolen value by its content, and records that a stack's
	// secret or config was rotated by hand.
	FingerprintsVersion = 15
	// HostHistoryVersion remembers the root keys and the removed secrets that managers have had.
	HostHistoryVersion = 15
	// RoundProblemsVersion keeps the problem that a job reports in the round of an eviction.
	RoundProblemsVersion = 15
	// ChangersVersion records who last changed a service.
	ChangersVersion = 15
	// DeployMarksVersion records which deploy of a stack has last changed a service.
	DeployMarksVersion = 15
	// RetriesVersion lets a paused rotation try its new values again and end by itself, and records
	// the pins of automatic rollbacks.
	RetriesVersion = 15
	// ReloadVersion adds reload commands and restarts for new identities, and tracks the tasks that
	// may not be using their newest identity.
	ReloadVersion = 15
	// ExclusiveVersion adds exclusive services and their leases.
	ExclusiveVersion = 15
	// RetryTasksVersion lets a deploy end the restart delays of failing tasks.
	RetryTasksVersion = 15
	// PullVersion lets a node pull the new image of an update before the old task stops.
	PullVersion = 15
	// IPv6Version lets a zone give its tasks IPv6 towards the outside.
	IPv6Version = 15
	// JoinRecordVersion keeps in a node's tombstone when the node joined, with which token, and to
	// which zone it was moving.
	JoinRecordVersion = 15
	// CompanyCAVersion adds the company CA, and the second certificate that it gives to tasks.
	CompanyCAVersion = 15
	// SealVersion lets a node seal its keys to its TPM, and take tokens and zone keys in boxes.
	SealVersion = 15
)
