package zones

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/guard"
	"warden/policy"
	"warden/store"
)

// A command of PushCharter ends with the operation that takes it past one of these limits.
const (
	pushBytes      = 128 << 10
	pushOperations = 200
)

// pushing is held across PushCharter.
type pushing struct{ sync.Mutex }

// PushCharter stores the entries and specs that the state lacks, in as many commands as they need.
// It also removes each service that has no order left, because nodes would refuse its tasks. A
// repeated call finds nothing left to do.
func PushCharter(ctx context.Context, s *core.Call, r *api.PushCharterRequest) (*api.CharterProgress, error) {
	if err := warden.CheckName("zone", r.Zone); err != nil {
		return nil, err
	}
	op := "storing the charter of zone " + r.Zone
	if err := s.Require(policy.Deploy, r.Zone); err != nil {
		return nil, warden.Wrap(op, err)
	}
	turn, err := s.Turn(ctx, "pushing the charter", &s.Limits.Pushes)
	if err != nil {
		return nil, err
	}
	defer turn()
	core.Kept[pushing](s).Lock()
	defer core.Kept[pushing](s).Unlock()
	for conflicts := 0; ; {
		v, err := s.Fresh(ctx)
		if err != nil {
			return nil, err
		}
		stored, err := s.Guards().Charter(v, r.Zone)
		if err != nil {
			return nil, err
		}
		p := &push{v: v.Whole(), charter: stored.Clone()}
		if err := p.plan(r); err != nil || len(p.ops) == 0 {
			return stored.Progress(), warden.Wrap(op, err)
		}
		zone := p.zone()
		if p.first != nil {
			zone.Guard.RemovedBeforeKey = core.Kept[keyEntries](s).removedBefore(p.v, stored, p.first)
		}
		ops := slices.Insert(p.ops, 0, store.Put(zone, zone.Meta.GetVersion()))
		if err := s.Authorise(v, ops...); err != nil {
			if stored.Length() > 0 && !r.Replace && s.Authorise(v, ops[0]) != nil {
				err = warden.Hint(err, "an entry changes the zone's policy: let an admin run `wardenctl zone push "+r.Zone+
					"` with your guard folder, or let an owner sign the reverse change with `wardenctl zone update`")
			}
			return nil, warden.Wrap(op, err)
		}
		_, err = s.Store.Propose(ctx, store.NamedCommand("push charter", s.Actor, ops...))
		if warden.CodeOf(err) == warden.CodeConflict && conflicts < core.AttemptsMax {
			conflicts++
		} else if err != nil {
			return nil, core.Change{Kind: api.Kind_KIND_ZONE, ID: zone.Id, Action: op, Create: true}.Reword(err)
		}
	}
}

// push plans the next command of PushCharter.
type push struct {
	v       *store.View
	charter *guard.Charter    // as it is after ops
	first   *api.CharterEntry // set if ops start a chain
	ops     []*api.Operation
	bytes   int
}

// add adds an operation, and reports whether the command is full.
func (p *push) add(op *api.Operation) (full bool) {
	p.ops, p.bytes = append(p.ops, op), p.bytes+proto.Size(op)
	return p.bytes >= pushBytes || len(p.ops) >= pushOperations
}

func (p *push) plan(r *api.PushCharterRequest) error {
	for i, entry := range r.Part.GetEntries() {
		body := guard.EntryOf(entry)
		if p.charter.PinAt(body.Number) == guard.Sum(entry.GetBody()) {
			continue
		}
		replaces := r.Replace && i == 0 && p.charter.Length() > 0
		if replaces {
			p.charter = guard.New(r.Zone)
		}
		if body.Number > 0 && body.Number <= p.charter.Length() {
			return warden.Errorf(warden.CodeConflict, "", "the managers already have another entry %d", body.Number)
		}
		if err := p.charter.Append(entry); err != nil {
			return err
		}
		if body.Number == 1 {
			p.first = body
		}
		// The store recognises a new chain by a head that does not advance.
		if p.add(store.Put(&api.CharterItem{Id: store.CharterEntryID(r.Zone, body.Number),
			Zone: r.Zone, Data: entry.Body, Signatures: entry.Signatures}, 0)) || replaces {
			return nil
		}
	}
	added := map[guard.Hash]bool{}
	for _, spec := range r.Part.GetSpecs() {
		hash := guard.Sum(spec)
		if added[hash] || p.charter.Order(hash) == nil || p.v.CharterSpec(r.Zone, hash[:]) != nil {
			continue
		}
		if err := p.charter.AddSpec(spec); err != nil {
			return err
		}
		if added[hash] = true; p.add(store.Put(&api.CharterItem{Id: store.CharterSpecID(r.Zone, hash[:]), Zone: r.Zone, Data: spec}, 0)) {
			return nil
		}
	}
	p.removeUnlisted()
	return nil
}

func (p *push) removeUnlisted() {
	if p.v.Zone(p.charter.Zone()).GetGuard() == nil {
		return
	}
	for _, sv := range p.v.Services() {
		if sv.Spec.Task.Zone == p.charter.Zone() && len(p.charter.Orders(sv.Spec.Name)) == 0 && p.add(store.Delete(sv)) {
			return
		}
	}
	listed := map[string]bool{}
	for _, o := range p.charter.AllOrders() {
		listed[store.CharterSpecID(p.charter.Zone(), o.Hash[:])] = true
	}
	for _, item := range p.v.CharterSpecs(p.charter.Zone()) {
		if !listed[item.Id] && p.add(store.Delete(item)) {
			return
		}
	}
}

// zone returns the zone's record with the head and the rules of the charter.
func (p *push) zone() *api.Zone {
	c, rules := p.charter, p.charter.Rules()
	z := api.Clone(cmp.Or(p.v.Zone(c.Zone()), &api.Zone{Id: warden.NewID(), Name: c.Zone()}))
	z.Guard = &api.ZoneGuard{Length: c.Length(), Pin: c.Pin().Bytes(), RemovedBeforeKey: z.Guard.GetRemovedBeforeKey()}
	z.TaskPolicy, z.HostNetworkForbidden = rules.TaskPolicy, rules.HostNetworkForbidden
	z.HostPorts = api.ChangeHostPorts(nil, nil, rules.HostPorts)
	return z
}
