package daemon

import (
	"cmp"
	"context"
	"runtime"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"warden"
	"warden/agent"
	"warden/api"
	"warden/autolock"
	"warden/ca"
	"warden/identity/workloadapi"
	"warden/internal/cpulevel"
	"warden/internal/state/tally"
)

// reporter describes the node to operators, managers and monitoring. It changes nothing, and never
// waits for Daemon.op.
type reporter struct {
	env
	finder   *finder
	ports    *ports
	unlocker *unlocker
	seal     *hostSeal
	autoJoin *autoJoiner

	disks    disks
	installs tally.Pairs // installed leaves, keyed by "" and the result

	// These parts belong to the latest agent, and are nil before the first one.
	offline     atomic.Pointer[offline]
	workloadAPI atomic.Pointer[workloadapi.Server]
}

// Info returns the daemon's state and identity. It never fails.
func (l *local) Info(_ context.Context, r *api.InfoRequest) (*api.InfoReply, error) {
	info := l.d.report.info()
	info.Notes, info.Guard = l.d.report.hostNotes(), l.d.guard.describe()
	if info.State == StateUninitialized {
		info.Message = cmp.Or(info.Message, l.d.autoJoin.note())
	}
	for _, err := range l.d.report.troubles() {
		info.Troubles = append(info.Troubles, api.Detail(err))
	}
	if r.GetFacts() {
		info.Facts = l.d.report.facts()
	}
	if r.GetHost() {
		info.Description = l.d.report.describe()
		if i, _, _ := l.d.node.parts(); i != nil {
			list, _ := i.known()
			info.Managers = list.GetManagers()
			if to := i.sealedTo(); to != nil {
				info.UnlockRecipient, info.UnlockShares = to[:], l.d.dir.readShares()
			}
		}
	}
	return info, nil
}

// sealedTo returns the recipient to which the key file is sealed, or nil if there is none.
func (i *identity) sealedTo() *autolock.Recipient {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.recipient
}

func (rep *reporter) info() *api.InfoReply {
	now := rep.node.now()
	r := &api.InfoReply{
		State: now.state, Message: now.message, Hostname: rep.cfg.hostname(), Version: rep.cfg.Version, StateDir: rep.cfg.StateDir,
		Executor: rep.cfg.Executor.Name(), Address: rep.addresses.listen(), ApplyVersion: warden.ApplyVersion,
	}
	if rep.cfg.Discovery != nil {
		r.Discovery = rep.cfg.Discovery.String()
	}
	switch {
	case now.lockedWorker() != nil:
		r.ClusterId, r.NodeId, r.Role = now.locked.ClusterID, now.locked.NodeID, api.Role_ROLE_WORKER
		r.Message = "its keys are sealed to its TPM. It keeps its running tasks, but starts none"
	case now.locked != nil:
		r.ClusterId, r.NodeId, r.UnlockKeyId, r.Role = now.locked.ClusterID, now.locked.NodeID, now.locked.KeyID, api.Role_ROLE_MANAGER
		r.UnlockInbox, r.UnlockRecipient = now.inbox.Public(), now.locked.Recipient()[:]
		r.UnlockShares, r.UnlockProgress = rep.unlocker.shares.record(), rep.unlocker.shares.progress()
		r.Message = "its state stays encrypted until `wardenctl swarm unlock` gets the unlock key whose ID is " + now.locked.KeyID
	case now.identity != nil:
		id, leaf := now.identity.now()
		r.ClusterId, r.NodeId, r.Zone, r.Role = id.ClusterID, id.NodeID, leaf.Zone, api.Role_ROLE_WORKER
		if id.Role == ca.RoleManager {
			r.Role = api.Role_ROLE_MANAGER
			r.Address = cmp.Or(now.inForce(id.NodeID), r.Address)
		}
		r.KeyHash = leaf.KeyHash[:]
		r.LeafSubject = "CN=" + id.NodeID + ",OU=" + leaf.Role + ",O=" + id.ClusterID
		r.LeafNotBeforeNs, r.LeafNotAfterNs = leaf.NotBefore.UnixNano(), leaf.NotAfter.UnixNano()
		if now.agent != nil {
			r.Tasks, r.NeedsApproval = now.agent.Tasks(), now.agent.NeedsApproval()
			id, since := now.agent.Session()
			if r.SessionManager = id; id != "" {
				r.SessionSinceNs = since.UnixNano()
			}
		}
		if now.manager != nil && !now.manager.Ready() {
			r.Message = "this manager has not caught up with a leader yet"
		} else if now.lockLoop != nil {
			r.Message = now.lockLoop.trouble()
		}
	}
	return r
}

// describe returns the description that the node sends to its manager.
func (rep *reporter) describe() *api.NodeDescription {
	i, _, _ := rep.node.parts()
	var si unix.Sysinfo_t
	memory := int64(0)
	if err := unix.Sysinfo(&si); err == nil {
		memory = int64(si.Totalram) * int64(si.Unit)
	}
	var abilities []*api.Ability
	for _, kind := range []string{warden.KindHost, warden.KindImage} {
		a, able := rep.cfg.Executor.Ability(kind)
		if !able {
			continue
		}
		abilities = append(abilities, &api.Ability{Kind: a.Kind, Executor: a.Executor, Trouble: agent.OneLine(a.Trouble),
			LimitsCpu: a.LimitsCPU, LimitsMemory: a.LimitsMemory, SharesRoot: a.SharesRoot, GrantsAny: a.GrantsAny,
			IdMax: a.IDMax, LacksFiles: a.LacksFiles, LacksBridge: a.LacksBridge, UnusedLogDriver: agent.OneLine(a.UnusedLogDriver)})
	}
	short, _ := rep.lookAtDisks()
	var engineVolumes []string
	if rep.cfg.EngineVolumes != nil {
		engineVolumes = rep.cfg.EngineVolumes()
	}
	return &api.NodeDescription{
		Hostname: rep.cfg.hostname(), Os: runtime.GOOS, Arch: runtime.GOARCH, ArchVariant: cpulevel.Highest(),
		NanoCpus: int64(runtime.NumCPU()) * 1e9, MemoryBytes: memory,
		EngineLabels: rep.cfg.EngineLabels, GenericResources: rep.cfg.GenericResources, Version: rep.cfg.Version,
		Executor: rep.cfg.Executor.Name(), SecretMounts: rep.cfg.Executor.SecretMounts(),
		Advertise: rep.addresses.reported(i), ApplyVersion: warden.ApplyVersion, Abilities: abilities, ShortDisks: short,
		ManagerPorts: portsOf(rep.ports.managerAddresses()), KernelVersion: kernelVersion(), EngineVolumes: engineVolumes,
		DroppedProtections: rep.droppedProtections(), Seal: rep.seal.describe(i),
	}
}

// kernelVersion returns the release of the kernel in a form that managers accept, or "".
func kernelVersion() string {
	var name unix.Utsname
	if unix.Uname(&name) != nil {
		return ""
	}
	release := agent.OneLine(unix.ByteSliceToString(name.Release[:]))
	return strings.ToValidUTF8(release[:min(len(release), warden.NameMax)], "")
}
