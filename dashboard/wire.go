package dashboard

// This file defines all that the page gets. No record of the cluster is sent as it is: a field
// reaches the page only if a type here names it.
//
// Times are Unix milliseconds. Empty fields are left out, so the page reads a missing field as "",
// 0, false or an empty list. Any text may come from a user or a node, and must be shown as text.

// update is one line of the stream. The page first drops all rows if Reset is set, then applies Set
// and Remove. An update without rows is a heartbeat.
type update struct {
	Now    int64                     `json:"now"` // the clock of wardenctl
	Link   link                      `json:"link"`
	Reset  bool                      `json:"reset,omitempty"`
	Set    map[string]map[string]any `json:"set,omitempty"`    // rows by table and key
	Remove map[string][]string       `json:"remove,omitempty"` // keys by table
}

// The tables of the stream, with their keys and rows.
const (
	tableCluster  = "cluster"  // the one key "cluster": clusterRow
	tableZones    = "zones"    // name: zoneRow
	tableNodes    = "nodes"    // ID: nodeRow
	tableTasks    = "tasks"    // ID: taskRow
	tableServices = "services" // ID: serviceRow
	tableNetworks = "networks" // ID: networkRow
	tableVolumes  = "volumes"  // any text: volumeRow
	tableFindings = "findings" // any text: findingRow
	tableExpiries = "expiries" // any text: expiryRow
	tableSecrets  = "secrets"  // ID: secretRow
	tableAudit    = "audit"    // the record's number: auditRow
)

// link says whether the rows are current.
type link struct {
	State string `json:"state"`
	Since int64  `json:"since,omitempty"` // when the state began
	Text  string `json:"text,omitempty"`  // why the rows are not live
	Hint  string `json:"hint,omitempty"`
}

// The states of the link.
const (
	linkConnecting = "connecting" // There are no rows yet.
	linkLive       = "live"
	linkStale      = "stale"  // The rows may be out of date: no manager or no leader answers.
	linkDenied     = "denied" // The operator has lost access, and all rows are gone.
)

type clusterRow struct {
	ID      string   `json:"id"`
	Source  string   `json:"source,omitempty"`  // the context or the socket that wardenctl uses
	Manager string   `json:"manager,omitempty"` // the host name of the manager that answers
	Leader  string   `json:"leader,omitempty"`  // a host name
	Version string   `json:"version,omitempty"`
	Caller  string   `json:"caller,omitempty"`
	Grants  []string `json:"grants,omitempty"` // empty at a socket, which has all rights

	Autolock          bool   `json:"autolock,omitempty"`
	Managers          uint32 `json:"managers,omitempty"`
	ManagersReachable uint32 `json:"managersReachable,omitempty"`
	Workers           uint32 `json:"workers,omitempty"`
	WorkersReady      uint32 `json:"workersReady,omitempty"`
	TasksWanted       uint32 `json:"tasksWanted,omitempty"`
	TasksRunning      uint32 `json:"tasksRunning,omitempty"`

	// Limits has a sentence for each section that the role sees in part or not at all. The keys are
	// "zones", "tokens", "operators", "secrets" and "audit".
	Limits map[string]string `json:"limits,omitempty"`
}

type zoneRow struct {
	Name      string   `json:"name"`
	HostPorts []string `json:"hostPorts,omitempty"` // ports of nodes that tasks may call
	Guarded   bool     `json:"guarded,omitempty"`

	Quotas []quotaRow `json:"quotas,omitempty"` // only those with a limit
}

type quotaRow struct {
	Name  string `json:"name"`
	Used  string `json:"used"` // "1.5GiB"
	Limit string `json:"limit"`
	Near  bool   `json:"near,omitempty"` // nine tenths are used
}

type nodeRow struct {
	Name         string            `json:"name"`
	Zone         string            `json:"zone"`
	Role         string            `json:"role"`         // "manager" or "worker"
	State        string            `json:"state"`        // "ready", "waiting", "down" or "unknown"
	Availability string            `json:"availability"` // "active", "pause" or "drain"
	Leader       bool              `json:"leader,omitempty"`
	Message      string            `json:"message,omitempty"` // a problem, or a move between zones
	Address      string            `json:"address,omitempty"`
	Platform     string            `json:"platform,omitempty"` // "linux/amd64"
	Version      string            `json:"version,omitempty"`
	CPUs         float64           `json:"cpus,omitempty"`
	Memory       int64             `json:"memory,omitempty"` // bytes
	Labels       map[string]string `json:"labels,omitempty"`

	// WasManager is true if the node is or was a manager, so that its theft exposes everything.
	WasManager bool `json:"wasManager,omitempty"`

	// Lock is set for managers: "off" (no autolock), "unlocked", "resealing", "old-key", "locked"
	// (the manager itself says so) or "silent". A silent manager is locked or down: a locked
	// manager has no key with which it could tell the others. LockText says the same in a sentence.
	Lock     string `json:"lock,omitempty"`
	LockText string `json:"lockText,omitempty"`
}

// taskRow is a task that should run or has not ended yet.
type taskRow struct {
	Service  string `json:"service"`        // a key of tableServices, unless the service is gone
	Node     string `json:"node,omitempty"` // empty until the task is placed
	Slot     uint64 `json:"slot,omitempty"`
	State    string `json:"state"` // see stateOf
	Stopping bool   `json:"stopping,omitempty"`
	Outdated bool   `json:"outdated,omitempty"` // An update will replace the task.
	Why      string `json:"why,omitempty"`      // why the task does not run
}

type serviceRow struct {
	Name    string     `json:"name"`
	Zone    string     `json:"zone"`
	Stack   string     `json:"stack,omitempty"`
	Image   string     `json:"image"`
	Mode    string     `json:"mode"` // "replicated", "global", either with " job", or "container"
	Wanted  uint64     `json:"wanted,omitempty"`
	Running uint64     `json:"running,omitempty"`
	Done    uint64     `json:"done,omitempty"` // tasks that have completed and stay so
	Ports   []portRow  `json:"ports,omitempty"`
	Update  *updateRow `json:"update,omitempty"` // absent if all is settled
	Waits   []waitRow  `json:"waits,omitempty"`
	// absent unless the job has a schedule or makes secrets
	Rounds *roundsRow `json:"rounds,omitempty"`
	// The operator's role may not read the service's log.
	LogHidden bool `json:"logHidden,omitempty"`

	// Two services can call each other if their Networks have a key in common. Anybody who reaches
	// a node can call the service's Ports, or any of its ports if Net is "host". Egress says
	// whether the service can call hosts outside the cluster, and Listed whether an egress list
	// limits those hosts. Reach says the rest in sentences.
	Net      string   `json:"net"`                // "own", "host", "none" or "bridge"
	Networks []string `json:"networks,omitempty"` // keys of tableNetworks
	Egress   bool     `json:"egress,omitempty"`
	Listed   bool     `json:"listed,omitempty"`
	Reach    []string `json:"reach,omitempty"`
}

type portRow struct {
	Published uint32   `json:"published"`
	Target    uint32   `json:"target"`
	Protocol  string   `json:"protocol"`
	Mode      string   `json:"mode"`  // "ingress" or "host"
	Zones     []string `json:"zones"` // the zones whose nodes serve the port
}

type updateRow struct {
	State   string `json:"state"` // such as "updating" or "rolled back"
	Paused  bool   `json:"paused,omitempty"`
	Updated uint64 `json:"updated,omitempty"`
	Total   uint64 `json:"total,omitempty"`
	Started int64  `json:"started,omitempty"`
	Message string `json:"message,omitempty"`
}

// roundsRow describes the state of a job's rounds.
type roundsRow struct {
	// such as "every 30 days"; empty if only requests start a round
	Schedule  string `json:"schedule,omitempty"`
	Suspended bool   `json:"suspended,omitempty"`
	Running   bool   `json:"running,omitempty"`
	Due       int64  `json:"due,omitempty"`       // when the next round begins
	Succeeded int64  `json:"succeeded,omitempty"` // when a round last succeeded
	Failures  uint32 `json:"failures,omitempty"`  // since then
	Why       string `json:"why,omitempty"`       // why the last round has failed
	// names of the services whose tasks delay the round
	HeldBy []string `json:"heldBy,omitempty"`
}

// waitRow counts the tasks of a service that do not run for the same reason.
type waitRow struct {
	Tasks int    `json:"tasks"`
	State string `json:"state"`
	Why   string `json:"why,omitempty"`
}

type networkRow struct {
	Name     string   `json:"name"`
	Zones    []string `json:"zones,omitempty"`
	Internal bool     `json:"internal,omitempty"`
	// It may have members in zones that the role hides.
	Partial bool `json:"partial,omitempty"`
}

type volumeRow struct {
	Name  string `json:"name"`
	Node  string `json:"node,omitempty"` // empty if the volume is lost
	Zone  string `json:"zone"`
	Stack string `json:"stack,omitempty"`
	// "used", "unused", "copying", "removing", "claimed" or "lost"
	State    string   `json:"state"`
	Why      string   `json:"why,omitempty"` // how the volume was lost
	Created  int64    `json:"created,omitempty"`
	Services []string `json:"services,omitempty"` // keys of tableServices
}

// findingRow is something that is unwell, or a weakness. Text may have commands between backticks.
type findingRow struct {
	Order   int    `json:"order"` // The page sorts by Order, then by Text.
	Level   string `json:"level"` // "unwell", "warning" or "note"
	Text    string `json:"text"`
	Steps   []step `json:"steps,omitempty"`
	Node    string `json:"node,omitempty"`    // the key of the node that the finding is about
	Service string `json:"service,omitempty"` // the key of the service that it is about
}

// step is what the operator can do. Command is safe to paste into a POSIX shell, and may be empty.
type step struct {
	Text    string `json:"text"`
	Command string `json:"command,omitempty"`
}

// expiryRow is a certificate, a key or a token that can still be used, or that should be usable.
type expiryRow struct {
	// Kind is "root CA", "issuing CA", "workload CA", "company CA", "node", "outside host",
	// "operator key", "join token", "invitation", or "secret" for the certificate in a secret.
	Kind    string `json:"kind"`
	Name    string `json:"name"`
	Detail  string `json:"detail,omitempty"`
	Expires int64  `json:"expires"`
	Warn    int64  `json:"warn,omitempty"`   // from when on the expiry needs attention; 0 for never
	Renews  bool   `json:"renews,omitempty"` // It is replaced automatically.
	Node    string `json:"node,omitempty"`
	Secret  string `json:"secret,omitempty"`
	Step    *step  `json:"step,omitempty"`
}

// secretRow is a secret or a registry login.
type secretRow struct {
	Name     string   `json:"name"` // for a login, the registry
	Login    bool     `json:"login,omitempty"`
	Zones    []string `json:"zones,omitempty"`    // empty for any zone
	Version  uint64   `json:"version"`            // 0 until a job has made the first value
	Changed  int64    `json:"changed"`            // when the current version was made
	Services []string `json:"services,omitempty"` // keys of tableServices
	// keys of the nodes that have it, or are silent and may have it
	Nodes     []string `json:"nodes,omitempty"`
	PastNodes int      `json:"pastNodes,omitempty"` // the number of other nodes that once had it
	Step      *step    `json:"step,omitempty"`

	Job   string `json:"job,omitempty"`   // the key of the job that makes the secret
	Seed  bool   `json:"seed,omitempty"`  // The secret is that job's seed.
	Every string `json:"every,omitempty"` // the period with which the leader generates a value
	Due   int64  `json:"due,omitempty"`   // when the leader generates the next value
}

type auditRow struct {
	Number  uint64   `json:"number"`
	Time    int64    `json:"time"`
	Actor   string   `json:"actor"`
	Action  string   `json:"action"`
	Objects []string `json:"objects,omitempty"` // such as "service web"
	Refused string   `json:"refused,omitempty"` // the error code of a refusal
	Count   uint64   `json:"count,omitempty"`   // the number of calls, if more than 1
	Address string   `json:"address,omitempty"`
	Via     string   `json:"via,omitempty"` // a manager's host name
}

// theft says what an attacker who controls a node would get.
type theft struct {
	Node       string `json:"node"`
	Name       string `json:"name"`
	Everything bool   `json:"everything,omitempty"` // The node is or was a manager.
	Summary    string `json:"summary"`
	Limit      string `json:"limit,omitempty"` // what the role does not see

	Secrets   []stolenSecret `json:"secrets,omitempty"`
	Configs   []string       `json:"configs,omitempty"`   // names
	Volumes   []string       `json:"volumes,omitempty"`   // names
	Services  []string       `json:"services,omitempty"`  // keys of the services with tasks there
	Networks  []string       `json:"networks,omitempty"`  // keys of these services' networks
	Reachable []string       `json:"reachable,omitempty"` // keys of the other services in them
	Steps     []step         `json:"steps,omitempty"`
}

type stolenSecret struct {
	Name     string   `json:"name"` // for a login, the registry
	Login    bool     `json:"login,omitempty"`
	Versions []uint64 `json:"versions,omitempty"` // empty if the node has every version
	Older    uint64   `json:"older,omitempty"`    // the number of further, deleted versions
	Current  bool     `json:"current,omitempty"`  // The node had the value that is in use.
	Removed  bool     `json:"removed,omitempty"`  // The secret has been removed since.
	First    int64    `json:"first,omitempty"`
	Last     int64    `json:"last,omitempty"`
}

// history holds the tasks of a service that have ended, newest first.
type history struct {
	Tasks []endedTask `json:"tasks,omitempty"`
	More  int         `json:"more,omitempty"` // the number of older ones
}

type endedTask struct {
	Key     string `json:"key"` // the ID
	Node    string `json:"node,omitempty"`
	Slot    uint64 `json:"slot,omitempty"`
	State   string `json:"state"`
	Why     string `json:"why,omitempty"`     // why the task has failed
	Started int64  `json:"started,omitempty"` // 0 if the task never ran
	Ended   int64  `json:"ended"`
}

// usage is one sample of a service's running tasks.
type usage struct {
	Tasks map[string]taskUsage `json:"tasks,omitempty"` // by ID
	// which nodes have given no figures, and why
	Notices []string `json:"notices,omitempty"`
}

// taskUsage has the figures of api.TaskUsage. A field that is missing from the JSON means unknown,
// not 0, except for Kills.
type taskUsage struct {
	Read      int64   `json:"read"` // on the node's clock
	Memory    *uint64 `json:"memory,omitempty"`
	Limit     *uint64 `json:"limit,omitempty"`
	Processes *uint64 `json:"processes,omitempty"` // with threads
	Kills     uint64  `json:"kills,omitempty"`

	// The page computes rates from these counters of nanoseconds and bytes.
	CPU         *uint64 `json:"cpu,omitempty"`
	DiskRead    *uint64 `json:"diskRead,omitempty"`
	DiskWritten *uint64 `json:"diskWritten,omitempty"`
	Received    *uint64 `json:"received,omitempty"`
	Sent        *uint64 `json:"sent,omitempty"`
}

// logEnd is the end of a service's log. It may hold anything that a task has printed.
type logEnd struct {
	Read    int64     `json:"read"`
	Lines   []logLine `json:"lines,omitempty"`   // oldest first
	Notices []string  `json:"notices,omitempty"` // what is missing, and why
}

type logLine struct {
	Time int64 `json:"time"`
	// such as "web.1"; empty for a task that is newer than the rows
	Task   string `json:"task,omitempty"`
	Stderr bool   `json:"stderr,omitempty"`
	Text   string `json:"text,omitempty"`
}

// refusal is the body of every answer with an error status.
type refusal struct {
	Error string `json:"error"`
	Hint  string `json:"hint,omitempty"`
}
