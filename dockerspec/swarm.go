package dockerspec

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"warden"
	"warden/api"
)

// FormatSwarm shows the cluster's record.
func FormatSwarm(c *api.Cluster) swarm.ClusterInfo {
	info := swarm.ClusterInfo{
		ID: c.GetId(), Meta: FormatMeta(c.GetMeta()), Spec: FormatSwarmSpec(c),
		TLSInfo: TrustOf(c).ofCluster(), RootRotationInProgress: c.GetRootRotation().UnderWay(),
		DefaultAddrPool: []netip.Prefix{}, SubnetSize: c.GetAddressMaskLength(), DataPathPort: uint32(api.DataPathOf(c.GetDataPathPort())),
	}
	for _, text := range c.GetAddressPools() {
		if pool, err := netip.ParsePrefix(text); err == nil {
			info.DefaultAddrPool = append(info.DefaultAddrPool, pool)
		}
	}
	return info
}

// FormatSwarmSpec shows the cluster's settings, including those that are fixed in Warden.
// ForceRotate starts at the number that a client has posted, and counts the replaced root keys.
func FormatSwarmSpec(c *api.Cluster) swarm.Spec {
	return swarm.Spec{
		Annotations:   swarm.Annotations{Name: "default", Labels: map[string]string{}},
		Orchestration: swarm.OrchestrationConfig{TaskHistoryRetentionLimit: new(int64(warden.TaskHistoryPerSlot))},
		Raft: swarm.RaftConfig{
			SnapshotInterval: warden.SnapshotThreshold, KeepOldSnapshots: new(uint64(0)), LogEntriesForSlowFollowers: warden.SnapshotTrailing,
			// The leader sends ten heartbeats within an election timeout.
			ElectionTick: 10, HeartbeatTick: 1,
		},
		Dispatcher:       swarm.DispatcherConfig{HeartbeatPeriod: c.Heartbeat()},
		CAConfig:         swarm.CAConfig{NodeCertExpiry: time.Duration(c.GetLeafTtlNs()), ForceRotate: c.GetForceRotateBase() + replacedRoots(c)},
		EncryptionConfig: swarm.EncryptionConfig{AutoLockManagers: c.GetAutolock()},
	}
}

func replacedRoots(c *api.Cluster) uint64 { return uint64(len(c.GetOldRootKeys()) / sha256.Size) }

// SwarmSpec is the body of an update of the cluster. Some clients post only the fields that they
// change, so a missing AutoLockManagers must not turn autolock off.
type SwarmSpec struct {
	swarm.Spec
	EncryptionConfig struct{ AutoLockManagers *bool }
}

// ParseSwarm returns the requests that give the cluster the spec. Each is nil if it would change
// nothing. A field without a value leaves its setting as it is. If update turns autolock on, the
// caller must set UnlockRecipient.
func ParseSwarm(spec *SwarmSpec, c *api.Cluster) (update *api.UpdateClusterRequest, rotate *api.RotateCARequest, _ Findings) {
	var found Findings
	found.fixedSettings("", &spec.Spec)
	shown := FormatSwarmSpec(c)
	update = &api.UpdateClusterRequest{Version: c.GetMeta().GetVersion()}
	if expiry := spec.CAConfig.NodeCertExpiry; expiry != shown.CAConfig.NodeCertExpiry {
		update.LeafTtlNs = int64(expiry)
	}
	if lock := spec.EncryptionConfig.AutoLockManagers; lock != nil && *lock != c.GetAutolock() {
		update.Autolock = lock
	}
	if period := spec.Dispatcher.HeartbeatPeriod; period != shown.Dispatcher.HeartbeatPeriod {
		update.HeartbeatNs = int64(period)
	}
	// A client rotates again unless it reads back the number that it has posted. The rotation
	// raises ForceRotate by 1, so the base makes up the rest of a larger step.
	if asked := spec.CAConfig.ForceRotate; asked > 0 && asked-1 > shown.CAConfig.ForceRotate {
		update.ForceRotateBase = asked - 1 - replacedRoots(c)
	}
	if update.LeafTtlNs == 0 && update.Autolock == nil && update.HeartbeatNs == 0 && update.ForceRotateBase == 0 {
		update = nil
	}
	if spec.CAConfig.ForceRotate > shown.CAConfig.ForceRotate {
		rotate = &api.RotateCARequest{}
		if c.GetRootPlace() != api.RootPlace_ROOT_PLACE_STATE {
			found.refuse("CAConfig.ForceRotate", "the root key is "+c.RootKeyPlace()+", and this rotation would put a new one into the cluster's state",
				"say where the new key is to be with `wardenctl swarm ca --rotate`")
		}
	}
	return update, rotate, found
}

// fixedSettings refuses each setting of the spec that Warden lacks, unless the setting is empty or
// asks for what Warden does anyway. prefix is the path of the spec.
func (all *Findings) fixedSettings(prefix string, spec *swarm.Spec) {
	const leaveOut = "leave the setting out"
	fixed, raft := FormatSwarmSpec(nil), spec.Raft
	history := spec.Orchestration.TaskHistoryRetentionLimit
	for _, s := range []struct {
		field      string
		changed    bool
		text, hint string
	}{
		{"Name", spec.Name != "" && spec.Name != fixed.Name, `the cluster is always named "default"`, leaveOut},
		{"Labels", len(spec.Labels) > 0, "the cluster has no labels", "label its nodes or services"},
		{"Orchestration.TaskHistoryRetentionLimit", history != nil && *history != warden.TaskHistoryPerSlot,
			fmt.Sprintf("the cluster always keeps the last %d ended tasks of each slot", warden.TaskHistoryPerSlot), leaveOut},
		{"Raft.SnapshotInterval", changesFixed(raft.SnapshotInterval, fixed.Raft.SnapshotInterval),
			fmt.Sprintf("the interval is fixed at %d entries, which bounds the time of a restart", fixed.Raft.SnapshotInterval), leaveOut},
		{"Raft.KeepOldSnapshots", raft.KeepOldSnapshots != nil && *raft.KeepOldSnapshots != 0,
			"no snapshot may outlive the rotation of its key", "back up the state directory of a stopped manager instead"},
		{"Raft.LogEntriesForSlowFollowers", changesFixed(raft.LogEntriesForSlowFollowers, fixed.Raft.LogEntriesForSlowFollowers),
			fmt.Sprintf("managers always keep %d entries for slow followers", fixed.Raft.LogEntriesForSlowFollowers), leaveOut},
		{"Raft.ElectionTick", changesFixed(raft.ElectionTick, fixed.Raft.ElectionTick), "the timing of elections is fixed", leaveOut},
		{"Raft.HeartbeatTick", changesFixed(raft.HeartbeatTick, fixed.Raft.HeartbeatTick), "the timing of elections is fixed", leaveOut},
		{"CAConfig.ExternalCAs", len(spec.CAConfig.ExternalCAs) > 0,
			"managers call no signing server", "put the cluster under your own CA with `wardenctl swarm ca csr`"},
		{"CAConfig.SigningCAKey", spec.CAConfig.SigningCAKey != "",
			"Docker's API takes no private keys", "use `wardenctl swarm ca --rotate --ca-cert FILE --ca-key FILE`"},
		{"CAConfig.SigningCACert", spec.CAConfig.SigningCACert != "" && spec.CAConfig.SigningCAKey == "",
			"Docker's API takes no root certificate", "put the cluster under your own CA with `wardenctl swarm ca csr`"},
		{"TaskDefaults.LogDriver", spec.TaskDefaults.LogDriver != nil && (spec.TaskDefaults.LogDriver.Name != "" || len(spec.TaskDefaults.LogDriver.Options) > 0),
			"the cluster has no default for the logs of tasks", "set --log-opt on each service"},
	} {
		if s.changed {
			all.refuse(prefix+s.field, s.text, s.hint)
		}
	}
}

// changesFixed reports whether a setting has a value, and not the fixed one.
func changesFixed[T comparable](value, fixed T) bool { return cmp.Or(value, fixed) != fixed }

// dockerSubnetSize is the SubnetSize that the docker command sends unless its user gives another.
const dockerSubnetSize = 24

// ParseInit returns the request that creates a cluster. If the request has Autolock, the caller
// must set UnlockRecipient.
func ParseInit(r *swarm.InitRequest) (*api.InitRequest, Findings) {
	var found Findings
	found.fixedSettings("Spec.", &r.Spec)
	found.dataPathAddr(r.DataPathAddr)
	if r.ForceNewCluster {
		found.refuse("ForceNewCluster", "a cluster is recovered while its daemons are stopped",
			"start or unlock the missing managers. If they are gone for good, "+
				"stop this daemon and run `warden recover`, which loses the changes that this manager lacks")
	}
	request := &api.InitRequest{
		Advertise: r.AdvertiseAddr, Listen: askedListenAddr(r.ListenAddr), Availability: found.availability(r.Availability), DataPathPort: r.DataPathPort,
		Autolock: r.AutoLockManagers || r.Spec.EncryptionConfig.AutoLockManagers, LeafTtlNs: int64(r.Spec.CAConfig.NodeCertExpiry),
		HeartbeatNs: int64(r.Spec.Dispatcher.HeartbeatPeriod), ForceRotateBase: r.Spec.CAConfig.ForceRotate,
	}
	for i, pool := range r.DefaultAddrPool {
		if !pool.IsValid() {
			found.refuse(indexed("DefaultAddrPool", i), "the prefix is empty", "give one such as 10.192.0.0/12")
		}
		request.AddressPools = append(request.AddressPools, pool.Masked().String())
	}
	// Docker's default size applies only to the user's pools, not to Warden's default pool.
	if len(r.DefaultAddrPool) > 0 || r.SubnetSize != dockerSubnetSize {
		request.AddressMaskLength = r.SubnetSize
	}
	return request, found
}

// ParseJoin returns the request that joins a cluster. No finding quotes the token or an address,
// which could be a misplaced token.
func ParseJoin(r *swarm.JoinRequest) (*api.LocalJoinRequest, Findings) {
	var found Findings
	found.dataPathAddr(r.DataPathAddr)
	request := &api.LocalJoinRequest{
		Token: strings.TrimSpace(r.JoinToken), Addresses: r.RemoteAddrs,
		Advertise: r.AdvertiseAddr, Listen: askedListenAddr(r.ListenAddr), Availability: found.availability(r.Availability),
	}
	// The refusal does not quote NoToken, because Ansible masks the token's text in errors.
	switch request.Token {
	case NoToken:
		found.refuse("JoinToken", NoTokenReason, NoTokenAdvice)
	case "":
		found.refuse("JoinToken", "the request has no valid token: Warden stores no join tokens, and shows a new one only for a minute",
			"on a manager, run `wardenctl swarm join-token worker`; or `docker swarm join-token --rotate worker` "+
				"(with Ansible, set rotate_worker_token), which revokes the earlier tokens")
	}
	for i, address := range r.RemoteAddrs {
		if strings.TrimSpace(address) == "" || len(address) > warden.HostnameMax+len(":65535") || strings.Contains(address, "TKN-") {
			found.refuse(indexed("RemoteAddrs", i), "this is not the address of a manager", "give HOST or HOST:PORT")
			break
		}
	}
	return request, found
}

// NoToken stands where Docker shows a join token that Warden does not have. The docker command
// prints it as part of a command line, so it is one word without a meaning for a shell.
const NoToken = "not-stored:repeat-join-token-with--rotate"

// NoTokenReason and NoTokenAdvice refuse a join with NoToken.
const (
	NoTokenReason = "the token is only the placeholder that `docker swarm join-token` prints without --rotate: Warden stores no join tokens"
	NoTokenAdvice = "on a manager, run `wardenctl swarm join-token worker`; or `TOKEN=$(docker swarm join-token --rotate -q worker)` " +
		"(with Ansible, set rotate_worker_token), which revokes the earlier tokens"
)

func (all *Findings) dataPathAddr(address string) {
	if address != "" {
		all.refuse("DataPathAddr", "the tunnels between nodes use the addresses that managers see",
			"use --advertise-addr, or `wardenctl node update --address-add` for an address to fall back on")
	}
}

// askedListenAddr returns "" for the address that all clients send by default, so that the daemon's
// own setting applies.
func askedListenAddr(address string) string {
	if address == "0.0.0.0:"+strconv.Itoa(warden.DefaultPort) {
		return ""
	}
	return address
}
