package stack

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/guard"
	"warden/guard/deploy"
	"warden/stack/compose"
)

// A stack in a guarded zone is planned in two passes. The first pass compares the files with the
// charter, and drafts the entry. That pass calls only image registries, so no manager has a say in
// what the entry adds. The second pass compares the result with the managers' records, and yields
// the ordinary calls. Those records also decide which outdated lines the entry removes, and whether
// it repeats a job that has failed.

var allKinds = []api.Kind{api.Kind_KIND_SERVICE, api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG, api.Kind_KIND_NETWORK}

// listed returns the records that the newest lines of a charter describe. The records have no IDs.
func listed(c *guard.Charter) *cluster {
	now := &cluster{records: map[key]record{}}
	for _, name := range c.Services() {
		spec := cmp.Or(c.Orders(name)[0].Spec, &api.ServiceSpec{Name: name})
		now.add(&api.Object{Of: &api.Object_Service{Service: &api.Service{Spec: spec}}})
	}
	for _, n := range c.Networks() {
		record := &api.Network{Name: n.Name, Labels: n.Labels, Zones: []string{c.Zone()}, Subnet: n.Subnet, Internal: n.Internal, Options: n.Options}
		record.Mtu, _ = api.ParseMTU(n.Options[api.MTUOption]) // An invalid option has no effect.
		now.add(&api.Object{Of: &api.Object_Network{Network: record}})
	}
	for _, v := range c.Values() { // A later version replaces an earlier one.
		if record := deploy.Record(c.Zone(), v); v.Config {
			now.add(&api.Object{Of: &api.Object_Config{Config: record}})
		} else {
			now.add(&api.Object{Of: &api.Object_Secret{Secret: record}})
		}
	}
	return now
}

// checkSpecs refuses a charter in which the newest order of a service has no spec. A manager could
// otherwise hide a service from its stack by withholding that spec.
func checkSpecs(e *deploy.Edit) error {
	for _, name := range e.Charter().Services() {
		if _, err := e.Order(name, ""); err != nil {
			return err
		}
	}
	return nil
}

// Listed reports whether a charter lists an object of the stack.
func Listed(c *guard.Charter, name string) bool {
	now := listed(c)
	return name != "" && slices.ContainsFunc(allKinds, func(kind api.Kind) bool { return len(now.owned(name, kind)) > 0 })
}

// Zones returns the sorted zones of the objects in the files. Services that name no zone count as
// being in the zone fallback.
func Zones(s *compose.Stack, fallback string) []string {
	var zones []string
	for _, v := range s.Services {
		zones = append(zones, cmp.Or(v.Spec.Labels[dockerspec.ZoneLabel], fallback))
	}
	for _, f := range declaredFiles(s) {
		if f.namesZones && !f.external {
			zones = append(zones, f.request.Zones...)
		}
	}
	for _, n := range s.Networks {
		if n.Spec.Labels[dockerspec.ZonesLabel] != "" && !n.External {
			r, _ := dockerspec.ParseNetwork(&n.Spec, dockerspec.Options{})
			zones = append(zones, r.Zones...)
		}
	}
	if len(zones) == 0 {
		return []string{fallback}
	}
	return slices.Compact(slices.Sorted(slices.Values(zones)))
}

// draft ends the first pass: it adds the planned objects to the entry. It also replaces the request
// of each secret with one that has only the ciphertext.
func (p *planner) draft() {
	e := p.opt.Guarded
	refuse := func(at *compose.Origin, err error) {
		if err != nil {
			p.refuse(at, "", err)
		}
	}
	for _, c := range p.removals {
		refuse(nil, e.Remove(c.Kind, c.Name, 0))
	}
	for _, n := range p.networks {
		// A network never changes.
		if line, r := e.Charter().Network(n.Name), n.request; line != nil {
			r.Zones, r.Subnet, r.Labels, r.Attachable, r.Options = n.Zones, line.Subnet, line.Labels, line.Attachable, line.Options
		}
		refuse(n.origin, e.CreateNetwork(n.request))
	}
	for _, f := range p.files {
		refuse(f.origin, p.draftFile(f))
	}
	p.planReruns()
	for _, s := range p.services {
		refuse(&s.declared.Origin, e.SetService(s.spec))
		if s.spec.Task.Identity != nil {
			p.report(&s.declared.Origin, "", "", deploy.IdentityWarning, "")
		}
	}
}

func (p *planner) draftFile(f *fileChange) error {
	if !f.namesZones {
		f.request.Zones = f.Zones
	}
	v, err := p.opt.Guarded.SetValue(f.Kind == api.Kind_KIND_CONFIG, f.request)
	if err != nil {
		return err
	}
	if f.stored != nil {
		_, found := dockerspec.UpdateFile(f.stored, f.request, false)
		p.found(f.origin, found)
		f.rotates = v.Line.Version != f.stored.CurrentVersion
		p.compareRecipe(f)
	}
	if v.Uncompared {
		p.report(f.origin, "Data", "", "secret "+f.Name+" gets a new version, because its value was sealed elsewhere and cannot be compared",
			"to avoid that, manage the secret with `wardenctl secret`, and mark it `external: true`")
	}
	f.request = v.Create()
	return nil
}

// meetManagers makes the second pass. The managers may lack changes that the charter already has,
// because an earlier deploy was interrupted after it had signed.
func (p *planner) meetManagers(ctx context.Context, names map[api.Kind][]string) (err error) {
	if p.now, err = read(ctx, p.client, p.stack.Name, names); err != nil {
		return err
	}
	for _, c := range p.removals {
		c.ID = p.now.records[key{c.Kind, c.Name}].id
	}
	for _, n := range p.networks {
		stored := p.meet(n.origin, &n.Change).object.GetNetwork()
		p.checkMet(n.origin, &n.Change, stored.GetZones())
	}
	for _, f := range p.files {
		f.stored = p.meet(f.origin, &f.Change).file()
		p.checkMet(f.origin, &f.Change, f.stored.GetZones())
		if f.rotates = f.stored != nil && f.stored.CurrentVersion != f.request.GuardedVersion; f.rotates {
			f.Action, f.Fields = Update, []Field{{"value", fmt.Sprintf("changes, and becomes version %d", f.nextVersion())}}
		}
		if f.rotates && f.stored.RotatedByHand && f.request.Generate == nil {
			p.warnOfUndoing(f)
		}
		if f.stored != nil && !maps.Equal(f.stored.Labels, f.request.Labels) {
			f.Action, f.Fields = Update, append(f.Fields, mapFields("labels", f.stored.Labels, f.request.Labels, false)...)
			f.update = &api.UpdateSecretRequest{Reference: f.ID, Labels: f.request.Labels}
		}
	}
	for _, s := range p.services {
		s.stored = p.meet(&s.declared.Origin, &s.Change).object.GetService()
		p.checkMet(&s.declared.Origin, &s.Change, []string{s.stored.GetSpec().GetTask().GetZone()})
		p.bind(s.spec.Task)
		p.compareService(s)
	}
	if err := p.retryJobs(ctx); err != nil {
		return err
	}
	return p.opt.Guarded.Finish(ctx, p.client)
}

// meet returns the managers' record of an object, and resets the change to Keep, or to Create if
// there is no record.
func (p *planner) meet(at *compose.Origin, c *Change) record {
	r, ours := p.claim(at, key{c.Kind, c.Name})
	if !ours {
		r = record{}
	}
	*c = Change{Action: Keep, Kind: c.Kind, Name: c.Name, ID: r.id, Zones: c.Zones}
	if r.object == nil {
		c.Action = Create
	}
	return r
}

// checkMet refuses an object that the managers have in other zones than the guarded one.
func (p *planner) checkMet(at *compose.Origin, c *Change, zones []string) {
	if c.Action != Create && !slices.Equal(zones, c.Zones) {
		p.report(at, "", warden.CodeWrongZone, fmt.Sprintf("%s %s exists outside the guarded zone %s", c.Noun(), c.Name, p.opt.Zone),
			"give the stack another name; or first delete its services and secrets "+
				"with `wardenctl stack rm "+p.stack.Name+"`, and give its secrets new values")
	}
}

// DeleteGuarded is like Delete for a stack in a guarded zone. It adds the removal of the stack's
// listed objects to e, and goes on only if sign returns true.
func DeleteGuarded(ctx context.Context, c api.ControlClient, name string, e *deploy.Edit, sign func() (bool, error), done func(*Change)) []error {
	if name == "" {
		return []error{errNoName}
	}
	if err := checkSpecs(e); err != nil {
		return []error{err}
	}
	now, err := read(ctx, c, name, nil)
	if err != nil {
		return []error{err}
	}
	lines := listed(e.Charter())
	for _, kind := range allKinds {
		for _, object := range lines.owned(name, kind) {
			if err := e.Remove(kind, object, 0); err != nil {
				return []error{err}
			}
			if k := (key{kind, object}); now.records[k].object == nil {
				now.records[k] = lines.records[k]
			}
		}
	}
	if signed, err := sign(); err != nil {
		return []error{err}
	} else if !signed {
		return nil
	}
	return deleteOwned(ctx, c, now, name, done)
}
