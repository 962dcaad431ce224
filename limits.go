package warden

import "time"

// Limits that several packages share. A limit that only one package needs is declared beside its
// use, and must not exceed these.
const (
	NameMax     = 63  // characters in the name of a zone, service or secret
	HostnameMax = 253 // characters
	// IDPrefixMin is the length of the shortest prefix that may stand for an ID. Without it,
	// repeating `secret rm db` could remove a secret whose ID begins with "db".
	IDPrefixMin       = 4
	LabelsMax         = 64        // labels of one object
	LabelKeyMax       = 128       // bytes
	LabelValueMax     = 512       // bytes
	ConstraintsMax    = 32        // constraints of a service
	ConstraintMax     = 256       // bytes of one constraint
	GenericKindsMax   = 32        // kinds of generic resources of a node or task
	GenericMax        = 1_000_000 // generic resources of one kind
	EnvMax            = 256       // environment variables of a service
	EnvBytesMax       = 32 << 10  // bytes of one environment variable
	CommandArgsMax    = 256       // words of a command
	CommandBytesMax   = 64 << 10  // bytes of all words of a command
	SecretRefsMax     = 64        // secrets of a service; configs have the same limit
	SecretBytesMax    = 500 << 10 // bytes of one secret version
	SecretVersionsMax = 100       // versions of one secret or config
	TaskSecretsMax    = 4 << 20   // bytes of all secrets of one task
	ConfigBytesMax    = 1_024_000 // bytes of one config version
	LoginBytesMax     = 32 << 10  // bytes of a registry password, which may be an access token
	TaskConfigsMax    = 16 << 20  // bytes of all configs of one task
	ReplicasMax       = 100_000   // replicas of a service
	ZonesMax          = 256       // zones of a cluster, or zones named by one secret
	ServicesMax       = 10_000    // services of a cluster
	SecretsMax        = 10_000    // secrets of a cluster; configs have the same limit
	NodesMax          = 10_000    // nodes of a cluster
	TokensMax         = 1_000     // outstanding join tokens
	OperatorsMax      = 10_000    // operators of a cluster
	OperatorKeysMax   = 8         // keys of an operator, one for each login
	TokenTextMax      = 256       // bytes of a join token's text
	UnlockKeyTextMax  = 128       // bytes
	SharesMax         = 10        // shares of one key
	ShareTextMax      = 128       // bytes
	CSRBytesMax       = 8 << 10   // bytes of a CSR in DER
	CertBytesMax      = 8 << 10   // bytes of one certificate in DER
	ChainMax          = 4         // certificates in a chain
	// HandoversMax limits the earlier roots of a cluster, and the earlier keys of a manager, from
	// which a node can follow handovers to the current one.
	HandoversMax       = 8
	JoinFrameMax       = 16 << 10  // bytes of a join request
	JoinReplyMax       = 256 << 10 // bytes of a join reply
	CommandBytes       = 1 << 20   // bytes of a command in the log
	CommandOpsMax      = 2_000     // operations in a command
	RequestIDMax       = 64        // bytes
	RequestsKept       = 10_000    // request IDs whose results the replicated state keeps
	MessageMax         = 4 << 20   // bytes of a gRPC message
	KeyFileMax         = 256 << 10 // bytes of a node's key file
	TailLogMax         = 100_000   // lines of a log that one call can ask for
	LogLineMax         = 16 << 10  // bytes; longer lines are split
	TaskLogMax         = 10 << 20  // bytes kept per task on its node, in two files
	AssignTasksMax     = 4_096     // tasks assigned to one node
	ManagersMax        = 15        // managers of a cluster
	WatchKeysMax       = 10_000    // changes queued for a watcher before it must resync
	TaskHistoryPerSlot = 3         // ended tasks kept for a slot
	NetworksMax        = 4_096     // networks of a cluster
	VolumesMax         = 100_000   // volumes of a cluster
	TaskNetworksMax    = 32        // networks of a task
	AliasesMax         = 32        // aliases of a service in one network
	PortsMax           = 2_048     // published ports of a service, from HabitsVersion on
	FewPortsMax        = 64        // the same before that version; silent ports of a task
	HostPortsMax       = 64        // ports on a zone's nodes that tasks may connect to
	ZoneImagesMax      = 256       // image patterns that a zone allows
	AddedIPsMax        = 16        // addresses that operators add to a node
	AddressPoolsMax    = 64        // address pools of a cluster
	LimitNanoCPUsMin   = 10e6      // lowest CPU limit; the kernel's minimum is 1 ms per 100 ms
	LimitHostMin       = 2 << 20   // lowest memory limit, in bytes, at which a host program starts
	LimitImageMin      = 6 << 20   // lowest memory limit, in bytes, that a Docker Engine accepts
)

// Lifetimes, timeouts and intervals.
const (
	TokenTTLDefault = time.Hour
	TokenTTLMin     = time.Second
	TokenTTLMax     = 30 * 24 * time.Hour
	// TokenKept is how long a token is remembered after it has ended, so that an attempt to use it
	// gets a precise error.
	TokenKept = 24 * time.Hour
	// OperatorKeyTTL is how long an operator's key lives after the login or its last renewal.
	OperatorKeyTTL = 30 * 24 * time.Hour
	// OperatorKeyRenew is the age from which wardenctl replaces a key.
	OperatorKeyRenew = 24 * time.Hour
	StaticKeyDefault = 90 * 24 * time.Hour // lifetime of a key that is never replaced
	StaticKeyMax     = 397 * 24 * time.Hour
	GrantPeriodMax   = 397 * 24 * time.Hour // of a grant that ends
	LeafTTLDefault   = 90 * 24 * time.Hour
	LeafTTLMax       = 397 * 24 * time.Hour
	// IssuedMax is how many of a node's newest certificates are remembered for revocation. A node
	// normally has two or three unexpired ones, and more only if it keeps renewing.
	IssuedMax    = 32
	CRLTTL       = 24 * time.Hour // lifetime of a revocation list
	LeafBackdate = 5 * time.Minute
	CATTL        = 20 * 365 * 24 * time.Hour // lifetime of a root
	IssuingTTL   = 10 * 365 * 24 * time.Hour
	// ExpiredKept is how long after its leaf has expired a node with the recorded key may still
	// renew the leaf without an operator's approval.
	ExpiredKept     = 90 * 24 * time.Hour
	ApprovalTTL     = 24 * time.Hour // how long an operator's approval to renew stays valid
	RotationDefault = 24 * time.Hour // how long a root rotation waits for nodes
	RotationMax     = 366 * 24 * time.Hour
	SkewWarn        = 5 * time.Second  // clock skew from which the status warns
	SkewMax         = 10 * time.Second // clock skew up to which managers agree on the time
	// RenewSpread is the period over which nodes spread their renewals after the lifetime of leaves
	// has changed.
	RenewSpread      = 45 * time.Second
	HandshakeTimeout = 10 * time.Second
	JoinTimeout      = 30 * time.Second // for the whole exchange at the join door
	HeartbeatPeriod  = 3 * time.Second  // default and longest time between heartbeats on a session
	HeartbeatMin     = time.Second      // range of the cluster's setting for the heartbeat
	HeartbeatMax     = time.Hour
	// HeartbeatsMissedMax is the number of periods without an answer after which a node is down.
	HeartbeatsMissedMax = 4
	ReportPeriod        = time.Second // between the reports that managers exchange
	// DescribePeriod is the shortest interval at which a node's description is stored, after an
	// initial burst.
	DescribePeriod  = 30 * time.Second
	HeartbeatMissed = 10 * time.Second // a session without an answer for this long is dead
	// NodeDownAfter is how long a node may be silent before it counts as down, if the cluster has
	// the default heartbeat.
	NodeDownAfter   = 12 * time.Second
	LeasePush       = 3 * time.Second  // a manager that lags by more sends nothing to nodes
	LeaseHold       = 15 * time.Second // a manager that lags by more closes its sessions
	RestartDelayMin = time.Second      // first backoff delay of a failing task
	RestartDelayMax = 2 * time.Minute  // longest backoff delay of a failing task
	// RestartPauseMax, 366 days, is the longest restart delay that a service may ask for. Periodic
	// jobs use such long delays.
	RestartPauseMax  = 8784 * time.Hour
	StopGraceDefault = 10 * time.Second
	StopGraceMax     = 10 * time.Minute
	UpdateMonitor    = 5 * time.Second  // how long a new task must run to count as up
	UpdateDeadline   = 10 * time.Minute // a new task fails if it accepts no connections by then
	// UpdateDelayMax limits the delay between one updated task running and the next task being
	// replaced.
	UpdateDelayMax = 24 * time.Hour
)

// Leases of exclusive tasks.
const (
	// TaskLeaseMin leaves room for three heartbeats.
	TaskLeaseMin = 10 * time.Second
	TaskLeaseMax = time.Hour
	// TaskLeaseMargin is how much longer than a lease the leader waits. The node needs that time to
	// kill the task and to cancel its writes, and its clock may be slow.
	TaskLeaseMargin = 5 * time.Second
)

// Ports and names.
const (
	DefaultPort     = 2377
	DefaultZone     = "default"
	SecretsDir      = "/run/secrets"
	DefaultSocket   = "/run/warden/warden.sock"
	DefaultStateDir = "/var/lib/warden"
	// TunnelPort is the default UDP data path port. The tunnels between nodes use this port and the
	// next one.
	TunnelPort = 51820
	// PassPort is the UDP port, inside the tunnels, on which nodes forward the traffic of outside
	// clients to each other.
	PassPort = 7790
	// The range from which the cluster chooses published ports.
	ChosenPortMin = 30_000
	ChosenPortMax = 32_767
)

// ALPN protocol names of the doors.
const (
	DoorJoin    = "warden-join/1"
	DoorNode    = "warden-node/1"
	DoorPeer    = "warden-peer/1"
	DoorRaft    = "warden-raft/1"
	DoorControl = "h2"
)

// SharesKeptFor is how long a locked manager waits for the next share of the unlock key before it
// forgets the shares that it has.
const SharesKeptFor = 15 * time.Minute

// Limits on backups.
const (
	// BackupRecipientsMax is the number of keys to which a cluster can encrypt its backups.
	BackupRecipientsMax = 16
	// BackupRecipientBytes bounds the text of one such key. A post-quantum key takes 1,959 bytes.
	BackupRecipientBytes = 4096
)

// The identities of tasks. IdentityTTLMin depends on the build.
const (
	IdentityDir    = "/run/identity"           // where a task finds its identity
	IdentitySocket = IdentityDir + "/api.sock" // the task's socket of the SPIFFE Workload API

	IdentityTTL        = 72 * time.Hour // default lifetime of an SVID; it is renewed after a third
	IdentityTTLMax     = 30 * 24 * time.Hour
	IdentityOverlap    = 24 * time.Hour // default time for outsiders to fetch a new bundle
	IdentityOverlapMax = 90 * 24 * time.Hour
	IdentityDNSMax     = 100 // further DNS names in one certificate
	IdentityBundleMax  = 8   // CAs in the trust bundle
	IdentityBatchMax   = 256 // keys or SVIDs in one message between a node and a manager

	CompanyDomainsMax = 64  // domains of one company CA
	CompanyIssuersMax = 256 // company CAs that have neither expired nor been revoked
	CompanyCertsMax   = 64  // certificates in the files of one installation

	IdentityTokenTTL = time.Hour // lifetime of a JWT-SVID, unless X.509-SVIDs have a shorter one
	AudiencesMax     = 8         // audiences of one service
	ZoneAudiencesMax = 64        // audiences that one zone allows
	AudienceBytes    = 250       // an audience and ".jwt" must fit into a file name
	IssuerBytes      = 300       // the URL of the tokens' issuer

	ExternalTTL    = 30 * 24 * time.Hour // default lifetime of a certificate for an outside host
	ExternalTTLMax = 366 * 24 * time.Hour
	ExternalsMax   = 1_000 // outside hosts with an unexpired certificate
)

// A maker's task can report a problem, which the status then shows.
const (
	ProblemFile     = ".problem"       // the file in NextDir that takes the report
	ProblemVariable = "WARDEN_PROBLEM" // has the file's path, if the node reads the file
	ProblemMax      = 500              // bytes of a report; a longer one is cut
)

// Limits of the jobs that make secrets.
const (
	NextDir        = "/run/next" // where a maker's task writes the next values
	MadeSecretsMax = 32          // secrets that one job makes
	// bytes of the values of one round; they must fit into a command
	MadeBytesMax     = 768 << 10
	MakingTimeout    = 10 * time.Minute // how long a maker's task may take by default
	MakingTimeoutMax = 24 * time.Hour
	RenewalPeriodMax = 10 * 366 * 24 * time.Hour // RenewalPeriodMin depends on the build
)

// Limits on what is set aside in one zone.
const (
	ProtectedServicesMax = 64
	OwnedMax             = 64 // prefixes of names, and ranges of ports
)
