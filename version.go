package warden

// ApplyVersion is the newest set of rules of the replicated state that this build knows. All managers must judge a command alike, so
// a rule that differs from released ones asks for the version that the cluster record has (store.View.ApplyVersion), and so
// does whoever writes a field or a value that an older rule would refuse or ignore. The leader raises the record's version
// when every manager supports it.
//
//	1  the rules of the first release
//	2  see the rules that ask for it: grep "version() >= 2" store
//	3  networks, addresses and published ports
//	4  what a task's program finds around it (api.Container), configs, volumes, where tasks run (api.Placement), further addresses of nodes, which operators add,
//	   how long the tasks of a zone go on without a manager, nodes that move to another zone in steps, and roots that change
//	5  see the constants below
const ApplyVersion = 5

// The versions from which on the state has a feature. What an operator asks for is refused before, and a node that knows a lower version does not
// honour it.
const (
	NetworksVersion   = 3 // networks, addresses and published ports
	ContainersVersion = 4 // what a task's program finds around it, configs, volumes, logins for registries, where tasks run
	AddressesVersion  = 4 // further addresses of nodes
	MovesVersion      = 4 // nodes are drained and wiped before they change their zone
	ServingVersion    = 4 // certificates of workers are for server authentication, too
	OfflineVersion    = 4 // zones whose tasks end on a node that is cut off for too long
	ApprovalsVersion  = 4 // approvals of nodes that were away for long
	RootsVersion      = 4 // root rotation, and root keys outside the state

	DataPathVersion    = 5 // the UDP ports of the tunnels are a setting of the cluster
	ResetTimeVersion   = 5 // operators can take the cluster's time back
	HandoverVersion    = 5 // a task that has to leave its node runs until its successor is ready
	FallbackVersion    = 5 // an update can go back to a version that has not yet run for long
	GatewayVersion     = 5 // a host entry of a task can stand for the task's node
	SilentPortsVersion = 5 // a task's status names the published ports on which nothing listens

	// OutsidersVersion brings what programs outside the cluster need: stored revocation lists, the
	// CAs above the root, DNS names in leaves, and directory-name constraints.
	OutsidersVersion = 5
)
