package quota

import (
	"fmt"
	"iter"
	"math"
	"slices"

	"warden"
	"warden/api"
)

// This file decides whether a command may raise a zone's use.
//
// A new object must fit into the limit. Updates, rotations and rollbacks keep running what the zone
// already has, so they get more room, in two ways that are both bounded:
//
//   - They may use a reserve that is as large as the limit. An update or rotation gets only the
//     reserve of stored bytes.
//   - Beyond the reserve, an object may change if it stays small, and so may a secret whose value
//     does not grow and that keeps few versions.

const (
	smallObject = 2 * smallSpec // stored bytes, with all versions or with the previous spec
	// fewVersions allows the new version, the current one, a maker's previous one, and one that a
	// task still uses.
	fewVersions = 4
)

// room says how far a change may take a zone's use.
type room int

const (
	upToLimit room = iota
	upToReserve
	anyRoom
)

// A Rise is a resource of which a zone uses more than before.
type Rise struct {
	Zone          string
	resource      Resource
	before, after int64
	nodes         int64 // of the zone
}

// Rises yields the resources whose use is higher in l than before. Nodes that have joined or left
// meanwhile make no difference. An unchanged zone costs one comparison of pointers.
func (l Ledger) Rises(before Ledger) iter.Seq[Rise] {
	return func(yield func(Rise) bool) {
		if len(l.accounts) > 0 && len(before.accounts) == len(l.accounts) && &before.accounts[0] == &l.accounts[0] {
			return
		}
		for i, is := range l.accounts {
			if i < len(before.accounts) && before.accounts[i] == is {
				continue
			}
			was := before.account(is.zone)
			for r := range resources {
				if was.fixed[r] == is.fixed[r] && was.perNode[r] == is.perNode[r] {
					continue
				}
				rise := Rise{is.zone, r, was.on(is.nodes, r), is.on(is.nodes, r), is.nodes}
				if rise.after > rise.before && !yield(rise) {
					return
				}
			}
		}
	}
}

// limit returns the limit that the rise must stay within.
func (r Rise) limit(c *api.Cluster, z *api.Zone) int64 {
	limit := Limit(c, z, r.quota())
	switch {
	case limit == None:
		return math.MaxInt64
	case r.quota() != r.resource:
		return 0
	}
	return limit
}

// quota returns the resource whose quota applies to the rise.
func (r Rise) quota() Resource {
	switch r.resource {
	case tasksWithoutCPUs:
		return CPUs
	case tasksWithoutMemory:
		return Memory
	}
	return r.resource
}

// Exceeds reports whether the rise ends above the limit of z, which is the rise's zone.
func (r Rise) Exceeds(c *api.Cluster, z *api.Zone) bool { return r.after > r.limit(c, z) }

// Command describes a command whose operations have been applied.
type Command struct {
	Changes  []Change
	Records  Records // the state after the command
	Rollback bool
	Admin    bool // an admin made the command
}

// Change is a record before and after a command. A missing record is nil.
type Change struct{ Old, Next any }

// Admit judges a rise that exceeds the limit of z. It returns nil if each change that has caused
// the rise has more room than that. Errors: CodeTooLarge.
func (cmd Command) Admit(r Rise, c *api.Cluster, z *api.Zone) error {
	allowed, limit := anyRoom, r.limit(c, z)
	for _, change := range cmd.Changes {
		// A team that has filled its quota must not hold up the services of the platform.
		if !cmd.Admin || !z.GetTaskPolicy().Protects(as[*api.Service](change.Next).GetSpec().GetName()) {
			allowed = min(allowed, cmd.roomOf(change, r))
		}
	}
	fitsReserve := allowed == upToReserve && r.after <= 2*limit
	if allowed == anyRoom || fitsReserve {
		return nil
	}
	return r.refusal(limit, allowed)
}

// roomOf returns the room of a change. A change that has no part in the rise has any room.
func (cmd Command) roomOf(change Change, r Rise) room {
	if s, ok := change.Next.(*api.Service); ok {
		return cmd.roomOfService(as[*api.Service](change.Old), s, r)
	}
	was, is := costOf(change.Old, cmd.Records), costOf(change.Next, cmd.Records)
	if !slices.Contains(is.zones, r.Zone) {
		return anyRoom
	}
	// An object that is new in the zone brings its versions or blocks along.
	enters := !slices.Contains(was.zones, r.Zone)
	if _, network := change.Next.(*api.Network); network && enters && r.resource == Addresses {
		return upToLimit
	}
	takesMore := enters || is.amount > was.amount
	if is.resource != r.resource || !takesMore {
		return anyRoom
	}
	switch next := change.Next.(type) {
	case *api.SecretVersion:
		return cmd.roomOfVersion(next)
	case *api.CharterItem:
		// An entry can revoke a signer or a stolen value, and may come with specs. A charter has
		// limits of its own.
		return anyRoom
	case *api.Volume:
		if next.Confirmed { // data that a node already has
			return anyRoom
		}
	case *api.Secret:
		if !enters { // new labels
			return upToReserve
		}
	case *api.AddressBlock:
		if cmd.Rollback {
			return upToReserve
		}
	}
	return upToLimit
}

func (cmd Command) roomOfVersion(v *api.SecretVersion) room {
	versions, sum, last := cmd.Records.SecretVersions(v.SecretId), int64(0), int64(0)
	for _, other := range versions { // oldest first
		sum += VersionBytes(other)
		if other != v {
			last = VersionBytes(other)
		}
	}
	if sum <= smallObject {
		return anyRoom
	}
	if v.Config {
		return upToReserve
	}
	isPlainRotation := len(versions) <= fewVersions && VersionBytes(v) <= last
	if cmd.Admin || isPlainRotation {
		return anyRoom
	}
	return upToReserve
}

func (cmd Command) roomOfService(old, next *api.Service, r Rise) room {
	was, is := r.partOf(old), r.partOf(next)
	// The rotation of a secret updates the services that use it, but keeps their specs.
	keepsSpec := old.GetSpec() == next.Spec
	if is <= was || keepsSpec {
		return anyRoom
	}
	isSmallRecord := r.resource == Stored && is <= smallObject
	if cmd.Rollback {
		onlyLacksReservation := r.quota() != r.resource
		if cmd.Admin || onlyLacksReservation || isSmallRecord {
			return anyRoom
		}
		return upToReserve
	}
	entersZone := old == nil || zoneOf(old.Spec) != zoneOf(next.Spec)
	scalesUp := old.GetSpec().GetReplicas() < next.Spec.GetReplicas()
	switch {
	case entersZone:
		return upToLimit
	case isSmallRecord:
		return anyRoom
	case r.resource == Stored:
		return upToReserve
	case scalesUp:
		return upToLimit
	}
	// If the spec asks for no more, the rise comes from an earlier spec that the update may return
	// to.
	before, after := asked(old.Spec, old.Spec.GetReplicas()), asked(next.Spec, next.Spec.GetReplicas())
	if after.on(r.nodes, r.resource) <= before.on(r.nodes, r.resource) {
		return upToReserve
	}
	return upToLimit
}

// KeepsLabels reports whether a volume that a task creates in the zone gets its labels. No quota
// holds up a task, so a volume beyond the reserve loses labels that would cost more than its
// record.
func (l Ledger) KeepsLabels(c *api.Cluster, z *api.Zone, labels map[string]string) bool {
	limit, a := Limit(c, z, Stored), l.account(z.GetName())
	return limit == None || stored(labelBytes(labels)) == stored(0) || a.on(a.nodes, Stored) <= 2*limit
}

// partOf returns how much of the rise's resource a service uses in the rise's zone.
func (r Rise) partOf(s *api.Service) int64 {
	var b serviceBill
	b.fill(s)
	switch r.Zone {
	case b.zone:
		return b.own.on(r.nodes, r.resource)
	case b.left:
		return b.there.on(r.nodes, r.resource)
	}
	return 0
}

// refusal names the quota and the use.
func (r Rise) refusal(limit int64, allowed room) error {
	q := r.quota()
	if q != r.resource {
		flags := map[Resource]string{CPUs: "--reserve-cpu or --limit-cpu (`docker run --cpus`)",
			Memory: "--reserve-memory or --limit-memory (`docker run --memory`)"}
		err := warden.Errorf(warden.CodeTooLarge, "", "zone %s has a quota for %s, so new tasks must say how much they need", r.Zone, q)
		return warden.Hint(err, "add "+flags[q]+", or deploy.resources in a stack file")
	}
	whose, free := "zone "+r.Zone, "`wardenctl zone ls` shows the use; free some"
	if r.Zone == "" {
		whose, free = "the secrets and configs without zones", "remove some"
	}
	text := fmt.Sprintf("the quota %s=%s of %s is exceeded: the use is %s, and the change needs %s more",
		q, q.Format(limit), whose, q.Format(r.before), q.Format(r.after-r.before))
	if allowed == upToReserve {
		text += "; updates, rotations and rollbacks may use twice the quota"
	}
	return warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "%s", text), free+", or let an admin run "+HowToRaise(r.Zone, q.String()))
}
