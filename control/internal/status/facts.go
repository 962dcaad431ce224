package status

import (
	"crypto/sha256"
	"time"

	"warden/api"
	"warden/clusterhealth"
	"warden/control/internal/cluster"
	"warden/control/internal/core"
	"warden/control/internal/nodes"
	"warden/control/internal/renewal"
	"warden/control/internal/volumes"
	"warden/internal/state/tally"
	"warden/scheduler"
	"warden/store"
)

// expiry reports whether a node's current leaf has expired or is about to expire. left is its
// remaining validity. Pure.
func expiry(n *api.Node, now time.Time) (expired, near bool, left time.Duration) {
	if n.GetLeafNotAfterNs() == 0 {
		return false, false, 0
	}
	left = time.Unix(0, n.LeafNotAfterNs).Sub(now)
	return left <= 0, left > 0 && left < clusterhealth.LeafWarning(n), left
}

// ClusterFacts returns the cluster's statistics from a view. They name no task, service or secret.
// It takes no lock and makes one pass over nodes and tasks, which costs a few milliseconds for
// 10,000 of each. Pure.
func ClusterFacts(v *store.View, now time.Time) *api.ClusterFacts {
	c := v.Cluster()
	f := &api.ClusterFacts{
		RootNotAfterNs: clusterhealth.NotAfter(c.GetRootCert()), IssuingNotAfterNs: clusterhealth.NotAfter(c.GetIssuingCert()),
		IssuingGeneration: c.GetIssuingGeneration(), KeysetGeneration: c.GetKeysetGeneration(),
		LockGeneration: c.GetLockGeneration(), DekGeneration: c.GetDekGeneration(), Autolock: c.GetAutolock(), UnlockKeyId: c.GetUnlockKeyId(),
		DistrustedIssuers: uint64(len(c.GetDistrustedIssuers()) / sha256.Size), Secrets: uint64(len(v.Secrets())),
		Zones: uint64(len(v.Zones())), NodesRemoved: uint64(len(v.Tombstones())),
		UnlockThreshold: cluster.UnlockThreshold(c),
		LastBackupNs:    v.LastBackup(), BackupRecipients: uint64(len(c.GetBackupRecipients())),
		CompanyNotAfterNs: c.GetCompanyCa().Newest().GetChainNotAfterNs(),
	}
	for _, n := range v.Nodes() {
		manager := n.EffectiveRole() == api.Role_ROLE_MANAGER
		if manager {
			f.Managers++
		} else {
			f.Workers++
		}
		expired, near, _ := expiry(n, now)
		count(&f.NodesShortOfDisk, n.GetDescription().WorstDisk() != nil)
		count(&f.LeavesExpired, expired)
		count(&f.LeavesNearExpiry, near)
		count(&f.LeavesOldIssuer, n.GetLeafGeneration() < f.IssuingGeneration)
		count(&f.LeavesOldDek, manager && n.GetLeafDekGeneration() < f.DekGeneration)
	}
	for _, s := range v.Services() {
		f.Services++
		f.TasksWanted += s.Wanted()
	}
	renewal.AddFacts(f, v)
	states, unplaced := map[api.TaskState]uint64{}, map[string]uint64{}
	paused := volumes.Paused(v, now)
	for t := range v.EachTask("") {
		states[t.GetStatus().GetState()]++
		if paused[t.Id] != nil && t.GetStatus().GetState() != api.TaskState_TASK_RUNNING {
			f.TasksWanted -= min(f.TasksWanted, 1)
			continue
		}
		if t.GetNodeId() != "" || t.GetStatus().GetState() != api.TaskState_TASK_PENDING || t.GetDesiredState() != api.TaskState_TASK_RUNNING {
			continue
		}
		if class := t.GetStatus().GetReasonClass(); class != "" {
			unplaced[class]++
		}
	}
	f.Tasks = tally.Tasks(states)
	for _, class := range scheduler.Classes {
		if n := unplaced[class]; n > 0 {
			f.Unplaced = append(f.Unplaced, &api.ReasonCount{Reason: class, Count: n})
		}
	}
	return f
}

func count(n *uint64, yes bool) {
	if yes {
		*n++
	}
}

// DownWithSecrets counts the nodes that are down, and have a secret value that is still in use.
// statesOf returns the states of the nodes with the IDs.
func DownWithSecrets(v *store.View, statesOf func(ids []string) []*api.NodeState) (down uint64) {
	for _, s := range statesOf(core.NodeIDs(v.Nodes())) {
		count(&down, nodes.IsDown(s) && len(nodes.KeptSecrets(v, v.Node(s.NodeId))) > 0)
	}
	return down
}
