package warden

import "time"

// Bounds that several packages share. What concerns one package alone stands beside its use, never above these.
const (
	NameMax            = 63        // characters of a name of a zone, service or secret
	HostnameMax        = 253       // characters
	IDPrefixMin        = 4         // characters of an ID that stand for it: `secret rm db`, said again, must not remove a secret whose ID begins with db
	LabelsMax          = 64        // labels of one object
	LabelKeyMax        = 128       // bytes
	LabelValueMax      = 512       // bytes
	ConstraintsMax     = 32        // of a service
	ConstraintMax      = 256       // bytes
	GenericKindsMax    = 32        // kinds of generic resources of a node or task
	GenericMax         = 1_000_000 // generic resources of one kind
	EnvMax             = 256       // variables of a service
	EnvBytesMax        = 32 << 10  // of one variable
	CommandArgsMax     = 256       // words
	CommandBytesMax    = 64 << 10  // of all words
	SecretRefsMax      = 64        // secrets of a service, and configs
	SecretBytesMax     = 500 << 10 // value of one secret version
	SecretVersionsMax  = 100       // of one secret or config
	TaskSecretsMax     = 4 << 20   // bytes of all secrets of one task
	ConfigBytesMax     = 1_024_000 // content of one config version
	LoginBytesMax      = 32 << 10  // password for a registry; some give access tokens for passwords
	TaskConfigsMax     = 16 << 20  // bytes of all configs of one task
	ReplicasMax        = 100_000   // of a service
	ZonesMax           = 256       // of a cluster, and zones named by one secret
	ServicesMax        = 10_000    // of a cluster
	SecretsMax         = 10_000    // of a cluster, and configs
	NodesMax           = 10_000    // of a cluster
	TokensMax          = 1_000     // outstanding
	TokenTextMax       = 256       // bytes of a join token's text
	UnlockKeyTextMax   = 128       // bytes
	CSRBytesMax        = 8 << 10   // DER
	CertBytesMax       = 8 << 10   // DER, one certificate
	ChainMax           = 4         // certificates in a chain
	HandoversMax       = 8         // earlier roots of a cluster, and earlier keys of a manager, from which a node finds the present one
	JoinFrameMax       = 16 << 10  // request at the join door
	JoinReplyMax       = 256 << 10 // reply at the join door
	CommandBytes       = 1 << 20   // a command in the log
	CommandOpsMax      = 2_000     // operations in a command
	RequestIDMax       = 64        // bytes
	RequestsKept       = 10_000    // results of request IDs that are replicated
	MessageMax         = 4 << 20   // a gRPC message
	KeyFileMax         = 256 << 10 // a node's key file
	TailLogMax         = 100_000   // lines of a log that one call can ask for
	LogLineMax         = 16 << 10  // bytes; longer lines are split
	TaskLogMax         = 10 << 20  // bytes kept per task on its node, in two files
	AssignTasksMax     = 4_096     // tasks assigned to one node
	ManagersMax        = 15        // of a cluster
	WatchKeysMax       = 10_000    // changes that a watcher holds before it is told to resync
	TaskHistoryPerSlot = 3         // ended tasks kept for a slot
	NetworksMax        = 4_096     // of a cluster
	VolumesMax         = 100_000   // of a cluster
	TaskNetworksMax    = 32        // networks of a task
	AliasesMax         = 32        // further names of a service in one network
	PortsMax           = 64        // published ports of a service
	HostPortsMax       = 64        // services of a zone's nodes that tasks may call
	ZoneImagesMax      = 256       // patterns of images that a zone allows
	AddedIPsMax        = 16        // addresses that operators add to a node
	AddressPoolsMax    = 64        // of a cluster
	LimitNanoCPUsMin   = 10e6      // the lowest limit of CPU: the kernel counts in milliseconds of 100
	LimitHostMin       = 2 << 20   // bytes, the lowest limit of memory with which a program of the host starts
	LimitImageMin      = 6 << 20   // bytes, the lowest that a Docker Engine takes
)

// Times.
const (
	TokenTTLDefault  = time.Hour
	TokenTTLMin      = time.Second
	TokenTTLMax      = 30 * 24 * time.Hour
	TokenKept        = 24 * time.Hour // how long an ended token is remembered, so that its use is explained
	LeafTTLDefault   = 90 * 24 * time.Hour
	LeafTTLMax       = 397 * 24 * time.Hour
	IssuedMax        = 32             // certificates of a node that can be revoked; the newest. It has two or three that have not expired, and more only while it renews without end
	CRLTTL           = 24 * time.Hour // how long outsiders may go by a revocation list
	LeafBackdate     = 5 * time.Minute
	CATTL            = 20 * 365 * 24 * time.Hour // root
	IssuingTTL       = 10 * 365 * 24 * time.Hour
	ExpiredKept      = 90 * 24 * time.Hour // how long past its end a leaf with the recorded key may still ask for its renewal
	ApprovalTTL      = 24 * time.Hour      // how long an operator's approval lets a node renew after that
	RotationDefault  = 24 * time.Hour      // how long a root rotation waits for nodes
	RotationMax      = 366 * 24 * time.Hour
	SkewWarn         = 5 * time.Second  // shown by status
	SkewMax          = 10 * time.Second // managers whose clocks are at most this far apart have the same time
	RenewSpread      = 45 * time.Second // renewals after a change of expiry policy are spread over this
	HandshakeTimeout = 10 * time.Second
	JoinTimeout      = 30 * time.Second // whole exchange at the join door
	HeartbeatPeriod  = 3 * time.Second  // on a session
	ReportPeriod     = time.Second      // between managers
	DescribePeriod   = 30 * time.Second // a node's description is stored so often at most, but for the first few
	HeartbeatMissed  = 10 * time.Second // a session without an answer for this long is dead
	NodeDownAfter    = 12 * time.Second // without a session for this long a node is down and its tasks move
	LeasePush        = 3 * time.Second  // a manager that is further behind than this pushes nothing
	LeaseHold        = 15 * time.Second // … and than this closes its sessions
	RestartDelayMin  = time.Second      // back-off of failing tasks: first delay
	RestartDelayMax  = 2 * time.Minute  // … and longest that it grows to
	RestartPauseMax  = 8784 * time.Hour // 366 days, the longest that a service may ask for: periodic jobs do
	StopGraceDefault = 10 * time.Second
	StopGraceMax     = 10 * time.Minute
	UpdateMonitor    = 5 * time.Second  // a new task must run for this long before it counts as up
	UpdateDeadline   = 10 * time.Minute // a new task that takes no connections by then has failed
	UpdateDelayMax   = 24 * time.Hour   // from one updated task running to the next being replaced
)

// Ports and names.
const (
	DefaultPort     = 2377
	DefaultZone     = "default"
	SecretsDir      = "/run/secrets"
	DefaultSocket   = "/run/warden/warden.sock"
	DefaultStateDir = "/var/lib/warden"
	TunnelPort      = 51820  // UDP, the default data path port: the tunnels between nodes use this port and the next one
	PassPort        = 7790   // UDP, inside the tunnels: nodes pass callers from outside the cluster on to each other
	ChosenPortMin   = 30_000 // of the published ports that the cluster chooses
	ChosenPortMax   = 32_767
)

// ALPN protocol names of the doors.
const (
	DoorJoin    = "warden-join/1"
	DoorNode    = "warden-node/1"
	DoorPeer    = "warden-peer/1"
	DoorRaft    = "warden-raft/1"
	DoorControl = "h2"
)
