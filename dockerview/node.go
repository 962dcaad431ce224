package dockerview

import (
	"crypto/x509"
	"encoding/hex"
	"math/big"
	"slices"

	"warden/api"
	"warden/clusterhealth"
)

// Reachability returns Docker's word for a manager's connection to the leader.
func Reachability(st *api.NodeState) string { return st.Reachability() }

// LockState returns the state of a manager's keys. The leader keeps the last report of a manager
// that does not answer, but a manager with an unlock key may have restarted since.
func LockState(st *api.NodeState) string {
	if !st.GetReachable() && st.GetLockState() == "unlocked" && st.GetUnlockKeyId() != "" {
		return "locked or down"
	}
	return st.GetLockState()
}

// Node shows a node with what the leader knows of it. blocks are the prefixes of its tasks'
// addresses.
func Node(n *api.Node, st *api.NodeState, blocks []*api.AddressBlock) Object {
	d := n.GetDescription()
	var manager Object
	if n.GetRole() == api.Role_ROLE_MANAGER || n.GetDesiredRole() == api.Role_ROLE_MANAGER {
		manager = Object{
			{"Leader", st.GetLeader()},
			{"Reachability", Reachability(st)},
			{"Addr", n.GetAddress()},
			{"Raft", st.GetRaft()},
			{"LockState", LockState(st)},
			{"UnlockKeyID", st.GetUnlockKeyId()},
			{"DEKGeneration", st.GetDekGeneration()},
		}
	}
	return record(n.GetId(), n.GetMeta(),
		Member{"Spec", Object{
			{"Role", n.GetDesiredRole().Word()},
			{"Availability", n.GetAvailability().Word()},
			{"Labels", labelsOf(n.GetLabels())},
			{"Zone", n.GetZone()},
		}},
		Member{"ZoneMove", zoneMove(n, st)},
		Member{"Role", n.EffectiveRole().Word()},
		Member{"RaftRole", n.GetRole().Word()},
		Member{"Hostname", n.GetHostname()},
		Member{"Description", append(Object{
			{"Hostname", d.GetHostname()},
			{"Platform", nodePlatform(d)},
			{"Resources", Object{{"NanoCPUs", d.GetNanoCpus()}, {"MemoryBytes", d.GetMemoryBytes()}, {"GenericResources", generic(d.GetGenericResources())}}},
			{"Engine", Object{{"EngineVersion", d.GetVersion()}, {"Labels", labelsOf(d.GetEngineLabels())}}},
			{"Executor", d.GetExecutor()},
			{"SecretMounts", d.GetSecretMounts()},
			{"Guard", nodeGuard(d.GetGuard())},
			{"Advertise", d.GetAdvertise()},
			{"Abilities", abilityViews(d.GetAbilities())},
			{"ApplyVersion", d.GetApplyVersion()},
			{"Key", keyText(n)},
			{"Seal", nodeSeal(d.GetSeal())},
		}, slices.Concat(shortDisks(d), claimedVolumes(d), logTroubles(d), droppedProtections(d))...)},
		Member{"Status", append(Object{
			{"State", clusterhealth.NodeState(n, st)},
			{"Message", clusterhealth.NodeMessage(n, st)},
			{"Addr", n.GetIp()},
			{"SessionManager", st.GetSessionManager()},
			{"SeenAt", Stamp(st.GetSeenNs())},
		}, ifAny("KeptSecrets", st.GetKeptSecrets())...)},
		Member{"ManagerStatus", manager},
		Member{"Network", nodeNetwork(n, blocks)},
		Member{"Certificate", certificateView(n)},
		Member{"TokenID", n.GetTokenId()},
	)
}

// ifAny returns a member with the list, or nil if the list is empty.
func ifAny[T any](key string, list []T) []Member {
	if len(list) == 0 {
		return nil
	}
	return []Member{{key, list}}
}

// shortDisks returns the member that shows a node's short disks, if it has any.
func shortDisks(d *api.NodeDescription) []Member {
	var all []Object
	for _, s := range d.GetShortDisks() {
		all = append(all, Object{{"Path", s.GetPath()}, {"FreeBytes", s.GetFreeBytes()}, {"SizeBytes", s.GetSizeBytes()}})
	}
	return ifAny("ShortDisks", all)
}

// logTroubles returns the member that shows a node's troubles with forwarded logs, if it has any.
func logTroubles(d *api.NodeDescription) []Member {
	var all []Object
	for _, t := range d.GetLogTroubles() {
		all = append(all, Object{{"Destination", t.GetDestination()}, {"Failure", t.GetFailure()},
			{"GapService", t.GetGapService()}, {"GapAt", Stamp(t.GetGapNs())}})
	}
	return ifAny("LogTroubles", all)
}

// droppedProtections returns the member that shows what a node's tasks run without, if anything.
func droppedProtections(d *api.NodeDescription) []Member {
	var all []Object
	for _, p := range d.GetDroppedProtections() {
		all = append(all, Object{{"Name", p.GetName()}, {"Reason", p.GetReason()}})
	}
	return ifAny("DroppedProtections", all)
}

// zoneMove shows the progress of a node's move to another zone, or nil if the node is not moving.
func zoneMove(n *api.Node, st *api.NodeState) Object {
	if n.GetNextZone() == "" {
		return nil
	}
	return Object{{"Zone", n.GetNextZone()}, {"Step", st.GetZoneStep().Word()}, {"Tasks", st.GetZoneTasks()}, {"Message", n.Moving(st)}}
}

// abilityViews shows the kinds of images that a node can run. Trouble says why a kind is currently
// unavailable.
func abilityViews(abilities []*api.Ability) []Object {
	views := make([]Object, 0, len(abilities))
	for _, a := range abilities {
		view := Object{{"Image", a.GetKind()}, {"Executor", a.GetExecutor()}, {"Trouble", a.GetTrouble()},
			{"LimitsCPU", a.GetLimitsCpu()}, {"LimitsMemory", a.GetLimitsMemory()}, {"SharesRoot", a.GetSharesRoot()}, {"GrantsAny", a.GetGrantsAny()}}
		if a.GetIdMax() != 0 {
			view = append(view, Member{"IDMax", a.GetIdMax()})
		}
		if driver := a.GetUnusedLogDriver(); driver != "" {
			view = append(view, Member{"UnusedLogDriver", driver})
		}
		if a.GetLacksFiles() {
			view = append(view, Member{"LacksFiles", true})
		}
		views = append(views, view)
	}
	return views
}

// nodePlatform shows a node's platform, with the level of its processor if the node reports one.
func nodePlatform(d *api.NodeDescription) Object {
	view := Object{{"Architecture", d.GetArch()}, {"OS", d.GetOs()}}
	if d.GetArchVariant() != "" {
		view = append(view, Member{"Variant", d.GetArchVariant()})
	}
	return view
}

func certificateView(n *api.Node) Object {
	serial, subject := "", ""
	if leaf, err := x509.ParseCertificate(n.GetLeaf()); err == nil {
		serial, subject = leaf.SerialNumber.Text(16), leaf.Subject.String()
	}
	issued := make([]Object, 0, len(n.GetIssued()))
	for _, c := range n.GetIssued() {
		issued = append(issued, Object{{"Serial", new(big.Int).SetBytes(c.GetSerial()).Text(16)}, {"NotAfter", Stamp(c.GetNotAfterNs())}, {"IssuerGeneration", c.GetGeneration()}})
	}
	return Object{
		{"Subject", subject},
		{"Serial", serial},
		{"Role", n.GetLeafRole().Word()},
		{"Zone", n.GetLeafZone()},
		{"IssuerGeneration", n.GetLeafGeneration()},
		{"DEKGeneration", n.GetLeafDekGeneration()},
		{"NotBefore", Stamp(n.GetLeafNotBeforeNs())},
		{"NotAfter", Stamp(n.GetLeafNotAfterNs())},
		{"KeyHash", hex.EncodeToString(n.GetKeyHash())},
		{"NextKeyHash", hex.EncodeToString(n.GetNextKeyHash())},
		{"Unexpired", issued},
		{"RenewalApproved", Stamp(n.GetApprovedNs())},
	}
}

// nodeGuard shows what a guarded node has reported, or nil for another node.
func nodeGuard(r *api.GuardReport) Object {
	if r == nil {
		return nil
	}
	return Object{{"Trouble", r.GetTrouble()}, {"LastRefusal", r.GetRefusal()}, {"RefusedAt", Stamp(r.GetRefusedNs())}}
}

// keyText says whether the node reports a sealed key. It returns "" for a manager that does not ask
// for sealing, because autolock may protect that key.
func keyText(n *api.Node) string {
	switch seal := n.GetDescription().GetSeal(); {
	case seal.GetSealed():
		return "sealed (tpm)"
	case seal == nil && n.EffectiveRole() == api.Role_ROLE_MANAGER:
		return ""
	}
	return "not sealed to a TPM"
}

// nodeSeal shows what a node has reported about the sealing of its key, or nil.
func nodeSeal(s *api.KeySeal) Object {
	if s == nil {
		return nil
	}
	return Object{{"Sealed", s.GetSealed()}, {"KeyWasClear", s.GetKeyWasClear()}, {"ClearZoneKey", s.GetClearZoneKey()},
		{"ClearKeyFile", s.GetClearKeyFile()}, {"Failure", s.GetFailure()}}
}
