package control

import (
	"maps"
	"slices"
	"time"

	"warden"
	"warden/api"
	"warden/control/internal/volumes"
	"warden/store"
)

// RecoveryPlan is what a recovery does.
type RecoveryPlan struct {
	Ops  []*api.Operation
	Gone []*api.Node // the managers that are removed
	// Losses has a line for each service that loses volumes with a manager.
	Losses []string
	// StartsEmpty is true if one of these services will start with an empty volume.
	StartsEmpty bool
	// Waiting has the names of the zones that the recovery sets to wait for lost volumes.
	Waiting []string
}

// PlanRecovery returns the operations that make self the only manager, after the other managers
// have been lost. The operations remove those managers permanently, revoke the join tokens, which
// those managers knew, and note the recovery in the cluster's record. The first operation writes
// that record, and raises its apply version. Pure.
//
// If wait is true, the plan sets each zone to wait in which a task would start with an empty
// volume. An operator can repeat a recovery with wait after reading its report, as long as such a
// task has no new volume. Such a repeat removes no manager, so it revokes no token and starts no
// rotation.
//
// Errors: CodeNotManager if self is not a manager in the state; CodeInvalid if there is no other
// manager.
func PlanRecovery(v *store.View, self string, wait bool, now time.Time) (RecoveryPlan, error) {
	const op = "restoring the cluster from this manager alone"
	c, me := v.Cluster(), v.Node(self)
	if c == nil || me.EffectiveRole() != api.Role_ROLE_MANAGER {
		return RecoveryPlan{}, warden.Hint(
			warden.Errorf(warden.CodeNotManager, op, "the stored state says that this node is not a manager"),
			"run this on another manager")
	}
	next := api.Clone(c)
	// The only remaining manager supports this version.
	next.ApplyVersion = max(c.ApplyVersion, warden.ApplyVersion)
	p := RecoveryPlan{Ops: []*api.Operation{store.Put(next, c.Meta.Version)}}
	for _, n := range v.Managers() {
		if n.Id == self {
			continue
		}
		p.Gone = append(p.Gone, n)
		p.Ops = append(p.Ops, store.Put(&api.Tombstone{Id: n.Id, Hostname: n.Hostname, Role: n.Role, Zone: n.Zone, LeftBehind: true}, 0),
			store.Delete(n))
	}
	if p.noteLosses(v, wait); len(p.Gone) == 0 && len(p.Waiting) == 0 {
		return RecoveryPlan{}, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "it is already the only manager"),
			"start its daemon: it needs no other manager")
	}
	if len(p.Gone) > 0 {
		next.RecoveredGeneration = c.IssuingGeneration
		p.Ops = append(p.Ops, store.RevokeTokens(v, now.UnixNano(), func(*api.Token) bool { return true })...)
	}
	return p, nil
}

// noteLosses fills Losses, StartsEmpty and Waiting, and adds the operations that set zones to wait.
func (p *RecoveryPlan) noteLosses(v *store.View, wait bool) {
	lost := map[string][]*api.LostVolume{} // by service
	for _, n := range p.Gone {
		for service, volumes := range v.VolumesAtStake(n) {
			lost[service] = append(lost[service], volumes...)
		}
	}
	if len(p.Gone) == 0 { // the recovery is repeated
		for _, s := range v.Services() {
			for _, l := range s.LostVolumes {
				if l.ReplacedOn == "" && v.Tombstone(l.NodeId).GetLeftBehind() {
					lost[s.Spec.Name] = append(lost[s.Spec.Name], l)
				}
			}
		}
	}
	for _, service := range slices.Sorted(maps.Keys(lost)) {
		spec := v.ServiceByName(service).GetSpec()
		switch z := v.Zone(spec.GetTask().GetZone()); {
		case spec.GetMode().Global() || z.GetWaitForLostVolumes() || slices.Contains(p.Waiting, z.GetName()):
		case wait:
			z = api.Clone(z)
			z.WaitForLostVolumes = true
			p.Ops, p.Waiting = append(p.Ops, store.Put(z, z.Meta.Version)), append(p.Waiting, z.Name)
		default:
			p.StartsEmpty = true
		}
	}
	p.Losses = volumes.LossLines(v, lost, wait, p.Gone...)
}
