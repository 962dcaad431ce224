// Package nodes handles the calls about nodes and join tokens. The removal of a node also reports
// the secrets and credentials that the node had.
package nodes

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/control/internal/core"
	"warden/control/internal/fenced"
	"warden/control/internal/guarded"
	"warden/control/internal/lookup"
	"warden/control/internal/networks"
	"warden/control/internal/report"
	"warden/control/internal/secrets"
	"warden/control/internal/volumes"
	"warden/internal/clients/browse"
	"warden/internal/namelist"
	"warden/internal/placing/rootless"
	"warden/internal/state/reinstall"
	"warden/policy"
	"warden/store"
)

// UpdateNode changes a node's availability, labels, zone, addresses or role. A role change returns
// once every manager has acknowledged it or has let its lease expire; silent_managers lists the
// latter. Setting a value that the node already has is not an error, so the call is idempotent.
func UpdateNode(ctx context.Context, s *core.Call, r *api.UpdateNodeRequest) (*api.ChangeReply, error) {
	if r.ConfirmOff {
		return confirmOff(ctx, s, r)
	}
	op := "updating node " + r.Reference
	if _, ok := api.Availability_name[int32(r.Availability)]; !ok {
		return nil, warden.Errorf(warden.CodeInvalid, op, "unknown availability %d", r.Availability)
	}
	if _, ok := api.Role_name[int32(r.Role)]; !ok {
		return nil, warden.Errorf(warden.CodeInvalid, op, "unknown role %d", r.Role)
	}
	if r.Role != api.Role_ROLE_UNSPECIFIED {
		var unlock func()
		ctx, unlock = lockManagers(ctx, s)
		defer unlock()
	}
	reply, err := s.Alter(ctx, func(v *store.View) (core.Change, error) {
		c := s.ChangeOf(r.Reference)
		now, err := lookup.NodeOf(v, r.Reference)
		if err != nil {
			return c, err
		}
		n := api.Clone(now)
		c.ID, c.Name = n.Id, n.Hostname
		if err := mayUpdateNode(s, v, now, r); err != nil {
			return c, warden.Wrap(op, err)
		}
		if done, err := s.CheckBasis(op, now.Meta, r.Version); done || err != nil {
			c.Already = now.Meta
			return c, err
		}
		if r.Availability == api.Availability_AVAILABILITY_ACTIVE && r.Availability != n.Availability && rootless.Is(n) {
			return c, rootless.Refusal(op)
		}
		if r.Availability != api.Availability_AVAILABILITY_UNSPECIFIED {
			n.Availability = r.Availability
		}
		if c.Warnings, err = relabel(n, r); err != nil {
			return c, err
		}
		zone, err := rezone(v, n, r.Zone)
		if err != nil {
			return c, err
		}
		addresses := readdress(n, r)
		role, err := rerole(ctx, s, v, n, r.Role)
		if err != nil {
			return c, err
		}
		c.Warnings = slices.Concat(c.Warnings, zone, addresses, role, networks.SubnetWarnings(v, now, n))
		if r.Availability == api.Availability_AVAILABILITY_DRAIN || n.Leaves() {
			c.Warnings = append(c.Warnings, fenced.Waits(v, v.TasksByNode(n.Id), s.Cluster.NodeStates)...)
		}
		if proto.Equal(now, n) {
			c.Already = now.Meta
		}
		c.Ops = []*api.Operation{store.Put(n, now.Meta.Version)}
		return c, nil
	})
	if err != nil {
		return nil, err
	}
	if r.Role != api.Role_ROLE_UNSPECIFIED {
		reply.SilentManagers = s.Cluster.AwaitManagers(ctx, reply.Index)
	}
	return reply, nil
}

// mayUpdateNode checks the caller's grants for the node, its next zone and its next role. The check
// comes first, because the plan of a demotion withholds a vote or hands leadership over.
func mayUpdateNode(s *core.Call, v *store.View, now *api.Node, r *api.UpdateNodeRequest) error {
	if !s.Limited() {
		return nil
	}
	asked := api.Clone(now)
	asked.DesiredRole = cmp.Or(r.Role, now.DesiredRole)
	relabel(asked, r) // The plan reports a malformed label.
	if r.Zone == "" || r.Zone == now.Zone {
		return s.Authorise(v, store.Put(asked, now.Meta.Version))
	}
	return cmp.Or(s.Require(policy.Maintain, now.Zone), s.Authorise(v, store.Put(asked, now.Meta.Version)), s.Require(policy.Maintain, r.Zone))
}

func relabel(n *api.Node, r *api.UpdateNodeRequest) (warnings []string, err error) {
	for _, k := range r.LabelsRemove {
		if _, ok := n.Labels[k]; !ok {
			warnings = append(warnings, fmt.Sprintf("it has no label %q", warden.Clip(k)))
		}
		delete(n.Labels, k)
	}
	if n.Labels == nil {
		n.Labels = map[string]string{}
	}
	maps.Copy(n.Labels, r.LabelsAdd)
	return warnings, lookup.CheckLabels("labelling node "+n.Id, n.Labels)
}

// rerole sets the desired role. Promotions and demotions take effect at once. The node is added to
// raft or removed from raft afterwards.
func rerole(ctx context.Context, s *core.Call, v *store.View, n *api.Node, role api.Role) (warnings []string, err error) {
	managers := countManagers(v)
	switch {
	case role == api.Role_ROLE_UNSPECIFIED:
		return nil, nil
	case role == n.DesiredRole:
		return []string{"it is a " + role.Word() + " already"}, nil
	case role == api.Role_ROLE_WORKER:
		if s.KeepsHistory != nil {
			// A loss of the quorum is the more important refusal.
			if err := s.KeepsHistory(ctx, n.Id); err != nil {
				return nil, cmp.Or(s.Cluster.CanRemoveManager(n.Id), err)
			}
		}
		if err := beforeManagerGoes(ctx, s, n.Id); err != nil {
			return nil, err
		}
		n.DesiredRole, managers, warnings = role, managers-1, foldersAtStake(v, n)
		if rootless.Is(n) {
			warnings = append(warnings, "it runs no tasks as a worker, because "+rootless.Why+": promote it again, or remove it")
		}
	default:
		op := "promoting node " + n.Id
		if managers >= warden.ManagersMax {
			return nil, warden.Errorf(warden.CodeTooLarge, op, "a cluster has at most %d managers", warden.ManagersMax)
		}
		if n.Role != api.Role_ROLE_WORKER {
			return nil, warden.Hint(warden.Errorf(warden.CodeConflict, op, "its demotion has not finished"), "try again in a few seconds")
		}
		if st := s.Cluster.NodeStates([]string{n.Id}); st[0].Liveness != api.Liveness_LIVENESS_READY {
			return nil, warden.Hint(warden.Errorf(warden.CodeNoQuorum, op,
				"the node is not ready, but as a manager it would count towards the majority"),
				"start its daemon first; `wardenctl node ls` shows its state")
		}
		if err := v.KnowsRules(n.GetDescription().GetApplyVersion()); err != nil {
			if n.Description == nil { // A node is ready a moment before its description is stored.
				err = warden.Hint(warden.Errorf(warden.CodeConflict, "", "the node has just joined, and its version is not known yet"),
					"try again in a few seconds")
			}
			return nil, warden.Wrap(op, err)
		}
		if n.Address, err = s.Address(n.GetDescription().GetAdvertise(), n.Ip); err != nil {
			return nil, warden.Wrap(op, err)
		}
		n.Role, n.DesiredRole, managers = role, role, managers+1
		others := v.Managers()
		// While a manager is silent, the number of records says little.
		if silent := reinstall.Warnings(n, others, browse.StatesByID(s.Cluster.NodeStates(core.NodeIDs(others)))); silent != nil {
			return silent, nil
		}
	}
	return append(warnings, evenManagers(managers)...), nil
}

func countManagers(v *store.View) (managers int) {
	for _, n := range v.Nodes() {
		if n.DesiredRole == api.Role_ROLE_MANAGER {
			managers++
		}
	}
	return managers
}

// evenManagers returns a warning if a change leaves an even number of managers.
func evenManagers(managers int) []string {
	if managers%2 != 0 {
		return nil
	}
	return []string{clusterhealth.AboutManagerCount +
		fmt.Sprintf("%d managers, which are no safer than %d: use an odd number", managers, managers-1)}
}

// managersLock is held from the check that a manager may be removed until the commit, because two
// concurrent checks would both pass.
type managersLock struct{ sync.Mutex }

// lockManagers keeps other calls from changing the set of managers until unlock is called. unlock
// also ends the returned context, and so releases a vote that beforeManagerGoes has withheld.
func lockManagers(ctx context.Context, s *core.Call) (locked context.Context, unlock func()) {
	core.Kept[managersLock](s).Lock()
	ctx, cancel := context.WithCancel(ctx)
	return ctx, func() {
		cancel()
		core.Kept[managersLock](s).Unlock()
	}
}

// beforeManagerGoes prepares the demotion or removal of the manager id, or refuses if the cluster
// would lose quorum. If id is another manager, its vote is withheld until ctx ends. If id is this
// manager, it transfers leadership, and the call is retried on the next leader.
func beforeManagerGoes(ctx context.Context, s *core.Call, id string) error {
	if err := s.Cluster.CanRemoveManager(id); err != nil {
		return err
	}
	if id != s.NodeID {
		if s.WithholdVote == nil {
			return nil
		}
		return s.WithholdVote(ctx, id)
	}
	return store.HandedOver("removing this manager", s.Cluster.StepDown(ctx))
}

// RemoveNode evicts a node. One command removes the node, writes its tombstone, and revokes the
// tokens of a manager's or a compromised host. RemoveNode then waits for every manager's
// acknowledgement, and rotates the keys if the node was a manager. A repeated call with the same
// request ID repeats the steps after the command.
func RemoveNode(ctx context.Context, s *core.Call, r *api.RemoveNodeRequest) (*api.RemoveNodeReply, error) {
	e, err := evict(ctx, s, r)
	if warden.CodeOf(err) == warden.CodeNotFound {
		e, err = evicted(ctx, s, r.Reference, err)
	}
	if err != nil {
		return nil, err
	}
	t, now := e.tombstone, time.Now()
	seesTokens := s.Seen().SeesAllZones() || s.Holds(policy.Maintain, t.Zone)
	reply := &api.RemoveNodeReply{Id: t.Id, Hostname: t.Hostname, Role: t.Role, Index: e.index}
	if len(e.volumes) > 0 {
		reply.Done = append(reply.Done, fmt.Sprintf("forgot the volumes of the node (%s): their data stays on that host",
			namelist.Some(e.volumes, report.VolumesShown)))
	}
	e.writers = fenced.Waits(s.Seen(), s.Seen().TasksByNode(t.Id), s.Cluster.NodeStates)
	reply.Todo = slices.Concat(e.losses, e.writers)
	if s.Seen().Held() {
		reply.Todo = append(reply.Todo,
			"run `wardenctl swarm resume`: while the cluster is held, "+
				"the other nodes do not hear of this removal, and may still accept the node's packets")
	}
	if e.knew { // rotate the keys before waiting for acknowledgements
		if err := afterManager(ctx, s, reply, len(e.revoked)); err != nil {
			return nil, err
		}
	}
	afterIdentities(ctx, s, reply)
	if t.Compromised {
		takeFingerprints(ctx, s, reply)
	}
	reply.SilentManagers = s.Cluster.AwaitManagers(ctx, e.index)
	switch {
	case e.knew:
		if t.Role == api.Role_ROLE_MANAGER {
			reply.Warnings = evenManagers(countManagers(s.Seen()))
		}
		had := s.Seen().ManagerKeys(t)
		reply.Todo = append(reply.Todo, earlierKeysTodo(s.Seen().Cluster(), had)...)
		reply.Todo = append(reply.Todo, companyTodo(s.Seen().Cluster().GetCompanyCa(), t, now)...)
		listManagersSecrets(reply, s.Seen(), t)
		reply.Todo = slices.Concat(reply.Todo, changeLogins(reply.Exposures), exportAgain(s.Seen()))
		if r.Compromised {
			reply.Todo = append(reply.Todo, checkAdminsWork()...)
		}
		if r.Compromised && hadUnlockKey(s.Seen().Cluster(), had) {
			reply.Todo = append(reply.Todo,
				"replace the unlock key with `wardenctl swarm unlock-key --rotate`: the attacker may have seen it on that host")
		}
	case r.Compromised:
		listExposures(reply, s.Seen(), exposures(e.seen, s.Seen().ExposuresByNode(t.Id)))
		reportTokens(reply, s.Seen(), e)
		reply.Todo = append(reply.Todo, changeLogins(reply.Exposures)...)
		if slices.ContainsFunc(reply.Exposures, func(e *api.Exposure) bool { return e.Registry == "" }) {
			reply.SecretsTodo = "rotate each listed secret with `wardenctl secret rotate`: the node may have seen its current value"
			reply.Todo = append(reply.Todo, reply.SecretsTodo)
		}
		if !s.Seen().SeesAllZones() {
			reply.Todo = append(reply.Todo,
				"tell an admin: the node may also have had secrets that you cannot see, which `wardenctl audit ls --object "+t.Id+"` shows")
		}
	default:
		reply.Warnings = slices.Concat(tokensLeft(s.Seen(), e.node), e.kept)
		if !seesTokens {
			reply.Warnings = append(reply.Warnings, "the host can join again if it has a valid token, and your roles show no tokens. "+
				"If you do not trust the host, ask a maintainer to check `wardenctl swarm token ls`")
		}
		return reply, nil
	}
	if i := slices.Index(reply.Todo, reply.SecretsTodo); i >= 0 && slices.ContainsFunc(s.Seen().ServicesWithRounds(), secrets.NeedsEviction(s.Seen())) {
		reply.SecretsTodo += secrets.MadeAdvice
		reply.Todo[i] = reply.SecretsTodo
	}
	if r.Compromised {
		reportDoubts(reply, s.Seen(), e, r.Reference)
		// Such a node would get the new values, so this step comes before the rotation of secrets.
		reply.Todo = append(checkJoiners(s.Seen(), e.node), reply.Todo...)
		if guarded.FirstGuarded(s.Seen(), t.Zone) != "" {
			reply.Todo = slices.Insert(reply.Todo, 0, "first replace the key of zone "+t.Zone+" with `wardenctl zone rotate-key`, "+
				"and then rotate every secret of the zone: the node had the zone key")
		}
	}
	reply.Credentials = hostCredentials(s.Seen(), e, reply.Exposures, seesTokens, now)
	reply.FirstSteps = firstSteps(s.Seen(), e, r.Compromised, now)
	reply.LaterSteps = laterSteps(s.Seen(), e, r.Compromised, now)
	return reply, nil
}

// changeLogins returns an instruction for each registry whose password the node had.
func changeLogins(seen []*api.Exposure) (todo []string) {
	for _, e := range seen {
		line := clusterhealth.AboutLogin + e.Registry + ", and store the new one with `wardenctl registry login`: " +
			"the node had this password, or an earlier one"
		if e.Registry != "" && !slices.Contains(todo, line) {
			todo = append(todo, line)
		}
	}
	return todo
}

// eviction describes the effects of the command that evicted a node.
type eviction struct {
	tombstone *api.Tombstone
	// node is the last record. A repeated call has only those fields that the tombstone keeps.
	node    *api.Node
	knew    bool // the node is or was a manager, so it knew the managers' secrets
	revoked []*api.Token
	tasks   []*api.Task
	index   uint64
	// seen is read before the command, which deletes the exposures of removed versions.
	seen    []*api.Exposure
	kept    []string // the result of secretsLeft
	volumes []string // names of the node's volumes, whose data it holds
	losses  []string // one line for each service that loses volumes
	writers []string // the lines about the node's tasks that exclusive services wait for
}

func evict(ctx context.Context, s *core.Call, r *api.RemoveNodeRequest) (*eviction, error) {
	op := "removing node " + r.Reference
	ctx, unlock := lockManagers(ctx, s)
	defer unlock()
	var e *eviction
	done, err := s.Commit(ctx, func(v *store.View) (core.Change, error) {
		c := core.Change{Action: "remove node", ID: r.Reference, Name: r.Reference}
		n, removed, err := findForRemoval(v, op, r)
		if err != nil {
			return c, err
		}
		if removed != nil {
			c, e, err = markCompromised(s, v, op, removed)
			return c, err
		}
		id := n.Id
		c.Kind, c.ID, c.Name = api.Kind_KIND_TOMBSTONE, id, n.Hostname
		// The check comes before mayRemove, which may withhold a vote or hand leadership over.
		if err := s.Authorise(v, store.Delete(n)); err != nil {
			return c, warden.Wrap(op, err)
		}
		// Without WasManager, the node joined as a manager but never became one.
		manager := n.WasManager && (n.Role == api.Role_ROLE_MANAGER || n.DesiredRole == api.Role_ROLE_MANAGER)
		e = &eviction{node: n, knew: n.WasManager, tasks: v.TasksByNode(id), seen: v.ExposuresByNode(id), losses: volumes.VolumeLosses(v, n),
			kept: secretsLeft(s, v, n)}
		for _, o := range v.VolumesByNode(id) {
			e.volumes = append(e.volumes, o.Name)
		}
		if err := mayRemove(ctx, s, op, n, manager, r.Force || r.Compromised); err != nil {
			return c, err
		}
		now := time.Now().UnixNano()
		e.tombstone = &api.Tombstone{Id: id, Hostname: n.Hostname, Role: n.Role,
			Zone: n.Zone, Compromised: r.Compromised, RemovedNs: now, WasManager: e.knew}
		for _, h := range [][]byte{n.KeyHash, n.NextKeyHash, n.JoinKeyHash} {
			if len(h) > 0 {
				e.tombstone.KeyHashes = append(e.tombstone.KeyHashes, h)
			}
		}
		c.Ops = []*api.Operation{store.Put(e.tombstone, 0), store.Delete(n)}
		if e.knew || r.Compromised {
			c.Ops = append(c.Ops, revokeHostTokens(s, v, n, now)...)
		}
		return c, nil
	})
	if err != nil {
		return nil, err
	}
	e.index = done.Index
	if e.tombstone = s.Seen().Tombstone(e.tombstone.Id); e.tombstone.GetMeta().GetIndex() != e.index {
		return nil, warden.Errorf(warden.CodeNotFound, op, "it was removed, and another node now has its name")
	}
	e.revoked = RevokedAt(s.Seen(), e.index)
	return e, nil
}

// mayRemove refuses a removal that needs force but lacks it. It refuses a removal that would lose
// quorum even with force.
func mayRemove(ctx context.Context, s *core.Call, op string, n *api.Node, manager, force bool) error {
	itself := func(code warden.Code) error {
		return warden.Hint(warden.Errorf(code, op, "a manager cannot remove itself"),
			"run this on another manager, or `wardenctl swarm leave --force` on this one, which deletes its copy of the cluster's state")
	}
	switch {
	case manager && !force && s.Actor.Via == n.Id:
		return itself(warden.CodeInUse)
	case manager && !force:
		return warden.Hint(warden.Errorf(warden.CodeInUse, op, "it is a manager"),
			"if it only needs a start or `wardenctl swarm unlock`, keep it. Otherwise "+
				"demote it first with `wardenctl node demote`, or remove it now and for good with --force")
	case manager && s.Actor.Via == n.Id:
		return cmp.Or(s.Cluster.CanRemoveManager(n.Id), itself(warden.CodeInvalid))
	case manager:
		return beforeManagerGoes(ctx, s, n.Id)
	case !force && s.Cluster.NodeStates([]string{n.Id})[0].Liveness != api.Liveness_LIVENESS_DOWN:
		return warden.Hint(warden.Errorf(warden.CodeInUse, op, "it is not down"),
			fmt.Sprintf("run `wardenctl swarm leave` on it first, which stops its tasks and deletes its keys, "+
				"or remove it now and for good with --force; "+
				"a node that was switched off counts as down after %s", s.Seen().Cluster().DownAfter()))
	}
	return nil
}

// evicted returns the eviction made by an earlier call with the same request ID. If there was no
// such call, it returns the error gone.
func evicted(ctx context.Context, s *core.Call, ref string, gone error) (*eviction, error) {
	index, err := s.FindEffect(ctx, api.Kind_KIND_NODE, ref)
	if err != nil {
		return nil, err
	}
	v := s.Seen()
	for _, t := range v.Tombstones() {
		if index == 0 || t.Meta.Index != index {
			continue
		}
		n := store.RemovedNode(t)
		return &eviction{tombstone: t, node: n, knew: t.WasManager, revoked: RevokedAt(v, index), tasks: v.TasksByNode(t.Id),
			index: index, losses: volumes.RepeatedLosses(v, t.Id)}, nil
	}
	return nil, gone
}

// exposures merges the lists and removes duplicates.
func exposures(lists ...[]*api.Exposure) []*api.Exposure {
	byID := map[string]*api.Exposure{}
	for _, e := range slices.Concat(lists...) {
		byID[e.Id] = e
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b *api.Exposure) int { return cmp.Compare(a.Id, b.Id) })
}

// exposuresBytesMax bounds the size of the exposures in a reply. The newest versions of
// warden.SecretsMax secrets need less than half of this size.
const exposuresBytesMax = warden.MessageMax * 3 / 4

// fitting returns all exposures if they fit into bytesMax. Otherwise it returns only the exposure
// of each secret's newest version, and the number omitted. The result is sorted by name and
// version, and has no fingerprints. Pure.
func fitting(all []*api.Exposure, bytesMax int) (kept []*api.Exposure, left uint32) {
	all = slices.SortedStableFunc(slices.Values(all), func(a, b *api.Exposure) int {
		return cmp.Or(cmp.Compare(a.SecretName, b.SecretName), cmp.Compare(a.Version, b.Version))
	})
	for i, e := range all {
		all[i] = lookup.RedactExposure(e)
	}
	bytes := 0
	newest := map[string]*api.Exposure{}
	for _, e := range all {
		const frame = 5 // protobuf overhead per field
		bytes += proto.Size(e) + frame
		if was := newest[e.SecretId]; was == nil || was.Version < e.Version {
			newest[e.SecretId] = e
		}
	}
	if bytes <= bytesMax {
		return all, 0
	}
	for _, e := range all {
		if newest[e.SecretId] == e {
			kept = append(kept, &api.Exposure{SecretId: e.SecretId, SecretName: e.SecretName,
				Version: e.Version, FirstNs: e.FirstNs, LastNs: e.LastNs, Older: e.Older, Registry: e.Registry})
		}
	}
	return kept, uint32(len(all) - len(kept))
}

// afterManager performs the extra steps of a manager's eviction. It adds failed steps to reply.Todo
// for the operator. It returns an error only if an election may have interrupted the steps, so that
// the call is repeated on the next leader.
func afterManager(ctx context.Context, s *core.Call, reply *api.RemoveNodeReply, revoked int) error {
	reply.Done = append(reply.Done, "revoked "+namelist.Plural(revoked, "outstanding join token", "outstanding join tokens"))
	by := s.Actor
	if by.Kind == policy.KindOperator { // The rotation must end even if the operator is removed.
		by = store.System("eviction", s.NodeID)
	}
	done, todo, err := s.Cluster.RotateKeys(context.WithoutCancel(ctx), by, reply.Index)
	if code := warden.CodeOf(err); code == warden.CodeNotLeader || code == warden.CodeTimeout {
		return warden.Hint(warden.Wrap("rotating the keys after node "+reply.Id+" was removed", err),
			"the next leader completes this rotation. The removed manager could read every secret, and the root key if the cluster holds it: "+
				"run `wardenctl secret rotate` for each secret, and `wardenctl swarm ca --rotate`")
	}
	reply.Done, reply.Todo = append(reply.Done, done...), append(reply.Todo, todo...)
	if err != nil {
		s.Logger.Error("failed to rotate keys after a manager's eviction", "node_id", reply.Id, "error", err)
		reply.Todo = append(reply.Todo,
			"not all keys were rotated ("+err.Error()+
				"): the removed manager still knows the keys that were not rotated. Fix the cause, "+
				"then restart the leader's daemon: the next leader completes the rotation")
	}
	if len(s.Seen().Operators()) > 0 {
		reply.Todo = append(reply.Todo, "check the operators, their grants and their keys with `wardenctl operator ls`: "+
			"the removed manager may have added some in anybody's name")
	}
	reply.SecretsTodo = "rotate every secret with `wardenctl secret rotate`: the removed manager could read all of them"
	for _, z := range s.Seen().Zones() {
		if z.Guard != nil {
			reply.SecretsTodo = "rotate every secret outside guarded zones with `wardenctl secret rotate`: the removed manager could read all of them"
			reply.Todo = append(reply.Todo,
				"ask a signer to run `wardenctl zone verify "+z.Name+
					"`: the removed manager could not open this guarded zone's secrets, but may have withheld changes")
		}
	}
	reply.Todo = append(reply.Todo, reply.SecretsTodo)
	return nil
}

// allSecrets lists every version of every secret that a manager can open. Times are those of an
// assignment, and zero where the node was assigned none.
func allSecrets(v *store.View, nodeID string) []*api.Exposure {
	var out []*api.Exposure
	for _, sec := range v.Secrets() {
		if sec.Guarded {
			continue
		}
		for _, sv := range v.SecretVersions(sec.Id) {
			e := &api.Exposure{Id: store.ExposureID(nodeID, sec.Id, sv.Version), NodeId: nodeID,
				SecretId: sec.Id, SecretName: sec.Name, Version: sv.Version, Registry: sec.GetLogin().GetRegistry()}
			if seen := v.Object(api.Kind_KIND_EXPOSURE, e.Id).GetExposure(); seen != nil {
				e = seen
			}
			out = append(out, e)
		}
	}
	return out
}
