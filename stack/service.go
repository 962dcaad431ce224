package stack

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/servicespec"
	"warden/stack/compose"
)

type serviceChange struct {
	Change
	declared *compose.Service
	spec     *api.ServiceSpec
	stored   *api.Service // nil if the service is new
	// The spec must be sent. A new version of a secret alone needs no call.
	writes bool
	pinned *api.ServiceSpec // see followFiles
	wave   int              // see orderServices
	found  dockerspec.Findings
	warned []string // the managers' warnings that the plan has reported
	// version is that of the stored record. Apply updates it when it pins the service.
	version uint64
	pinWave int  // the wave whose gate pins the service, or 0 for the start of the deploy
	held    bool // Apply has pinned the service, and has not updated it yet.

	links    []link           // from depends_on
	precedes []*serviceChange // for an implied job, the dependants that change
	makerChange
}

// parseServices translates the services, and notes which objects they use.
func (p *planner) parseServices(files []*fileChange) {
	own := map[key]bool{}
	for _, f := range files {
		own[key{f.Kind, f.Name}] = !f.external
	}
	var zones []string // of the stack's existing services
	for _, name := range p.now.owned(p.stack.Name, api.Kind_KIND_SERVICE) {
		zones = withZone(zones, p.now.records[key{api.Kind_KIND_SERVICE, name}].object.GetService().GetSpec().GetTask().GetZone())
	}
	for _, v := range p.stack.Services {
		stored, ours := p.claim(&v.Origin, key{api.Kind_KIND_SERVICE, v.Spec.Name})
		s := &serviceChange{Change: Change{Kind: api.Kind_KIND_SERVICE, Name: v.Spec.Name}, declared: v}
		if ours {
			s.ID, s.stored = stored.id, stored.object.GetService()
		}
		zone, placed := p.zoneOf(s, zones)
		asked := dockerSpecOf(v, s.stored.GetSpec())
		spec, found := dockerspec.ParseService(asked, s.stored.GetSpec(), dockerspec.Options{Zone: zone})
		s.found = withHostHint(found, v)
		p.found(&v.Origin, found)
		if !ours || !placed || spec.GetTask() == nil {
			continue
		}
		t, current := spec.Task, s.stored.GetSpec().GetTask()
		t.Zone, t.Force = cmp.Or(t.Zone, current.GetZone(), zone, warden.DefaultZone), current.GetForce()
		// A rollback or followFiles leaves a version pinned, but the tasks must get what the files
		// say.
		for k, r := range references(t) {
			if own[k] {
				r.Version = 0
			}
		}
		// In a guarded zone, only the file can ask for early peers, because a default would change
		// what is signed. See servicespec.Options.Guarded.
		if s.stored == nil && p.opt.Guarded == nil {
			spec.EarlyPeers = true
		}
		v.Extend(spec)
		p.warnOfPins(v, spec)
		p.checkRounds(v, spec)
		for _, name := range t.Makes.Names() {
			k := key{api.Kind_KIND_SECRET, name}
			p.users[k] = withZone(p.users[k], t.Zone)
		}
		for k := range references(t) {
			p.users[k] = withZone(p.users[k], t.Zone)
		}
		for _, n := range t.GetNetwork().GetNetworks() {
			k := networkKey(n)
			p.users[k] = withZone(p.users[k], t.Zone)
		}
		s.spec, s.Zones, p.services = spec, []string{t.Zone}, append(p.services, s)
	}
}

// zoneOf returns the zone that the service gets if it is new and names none. others holds the zones
// of the stack's existing services. It returns false if the caller must choose a zone.
func (p *planner) zoneOf(s *serviceChange, others []string) (string, bool) {
	at := &s.declared.Origin
	if s.stored != nil || s.declared.Spec.Labels[dockerspec.ZoneLabel] != "" {
		return "", true
	}
	zone, err := p.ownZone()
	if err != nil {
		p.refuse(nil, "", err)
		return "", false
	}
	if gets := cmp.Or(zone, warden.DefaultZone); p.opt.Zone == "" && len(others) == 1 && others[0] != gets {
		p.report(at, "", "", fmt.Sprintf("the new service gets zone %s, but the stack's other services are in zone %s", gets, others[0]), "to put it there, add --zone "+others[0])
	}
	return zone, true
}

// references yields the secrets and configs of a spec.
func references(t *api.TaskSpec) iter.Seq2[key, *api.SecretReference] {
	return func(yield func(key, *api.SecretReference) bool) {
		for i, r := range t.Files() {
			kind := api.Kind_KIND_SECRET
			if i >= len(t.Secrets) {
				kind = api.Kind_KIND_CONFIG
			}
			if !yield(key{kind, r.SecretName}, r) {
				return
			}
		}
	}
}

func networkKey(n *api.NetworkAttachment) key {
	return key{api.Kind_KIND_NETWORK, cmp.Or(n.NetworkName, n.NetworkId)}
}

// completeServices gives the specs their images and defaults, and compares them with the stored
// ones.
func (p *planner) completeServices(ctx context.Context) error {
	images := &resolver{client: p.client, direct: p.opt.Guarded != nil}
	// Registries can be slow, and a plan with errors needs no digests.
	mode := p.opt.Resolve
	if p.failed() {
		mode = ResolveNever
	}
	templates := map[key]bool{}
	for _, f := range p.files {
		templates[key{f.Kind, f.Name}] = f.request.TemplateDriver != ""
	}
	var nodes servicespec.NodeLister
	if p.opt.Nodes != nil {
		nodes = &nodeCache{from: p.opt.Nodes}
	}
	var jobs []func() error
	for _, s := range p.services {
		jobs = append(jobs, func() error {
			at := &s.declared.Origin
			switch warning, err := images.choose(ctx, s.spec.Task, s.stored.GetSpec().GetTask(), mode); {
			case api.Transient(err) && !images.direct:
				return err
			case err != nil:
				p.refuse(at, imageField, err)
			case warning != "":
				p.report(at, imageField, "", warning, "")
			}
			complete := servicespec.Options{Guarded: p.opt.Guarded != nil, Current: s.stored.GetSpec(), Nodes: nodes}
			spec, warnings, err := servicespec.Complete(ctx, s.spec, complete)
			if err != nil {
				p.refuse(at, "", err)
				spec = s.spec
			}
			for _, w := range warnings {
				field := ""
				if w.Class == servicespec.WarnSchedule {
					field = compose.ScheduleField
				}
				p.report(at, field, "", w.Text, "")
			}
			// These are the fields that a manager fills in.
			for k, r := range references(spec.Task) {
				r.Templated = p.now.records[k].file().GetTemplateDriver() != "" || templates[k]
			}
			p.bind(spec.Task)
			servicespec.Normalize(spec)
			s.spec = spec
			p.compareService(s)
			return nil
		})
	}
	return cmp.Or(together(jobs)...)
}

// bind fills in the IDs of the secrets, configs and networks that exist.
func (p *planner) bind(t *api.TaskSpec) {
	for k, r := range references(t) {
		r.SecretId = p.now.records[k].id
	}
	for _, n := range t.GetNetwork().GetNetworks() {
		k := networkKey(n)
		n.NetworkId, n.NetworkName = p.now.records[k].id, k.name
	}
}

// compareService decides what happens to a service, apart from new versions of its files.
func (p *planner) compareService(s *serviceChange) {
	s.version = s.stored.GetMeta().GetVersion()
	if s.stored == nil {
		s.Action, s.writes = Create, true
		return
	}
	now := s.stored.Spec
	if now.Mode.Word() != s.spec.Mode.Word() {
		p.report(&s.declared.Origin, "Mode", warden.CodeInvalid, fmt.Sprintf("the service has the mode %s, and the mode of a service never changes", now.Mode.Word()),
			"keep the mode, or first delete the service and its logs: `wardenctl service rm "+s.Name+"`")
	}
	s.Fields = specFields(now, s.spec)
	paused := s.stored.UpdateStatus.GetState().Paused()
	if paused {
		s.Fields = append(s.Fields, Field{"the paused update", "continues"})
	}
	s.Action = Keep
	if s.writes = paused || !proto.Equal(now, s.spec); s.writes {
		s.Action = Update
	}
	versions := map[string]uint64{}
	for k, r := range references(s.spec.Task) {
		versions[r.SecretId] = p.now.records[k].file().GetCurrentVersion()
	}
	current := func(id string) uint64 { return versions[id] }
	s.ReplacesTasks = !s.spec.HasRounds() && api.Changed(api.Resolve(s.spec.Task, current), api.Resolve(now.Task, current))
}

// predecessors returns, for each service, the services that must change first: those that it
// depends on, those whose ports it takes over or could choose from a range, and the jobs whose
// first values it needs.
func predecessors(all []*serviceChange) map[*serviceChange][]*serviceChange {
	frees := map[string][]*serviceChange{}
	for _, s := range all {
		wants := published(s.spec.Ports)
		for _, c := range published(s.stored.GetPorts()) {
			if !slices.Contains(wants, c) {
				frees[c] = append(frees[c], s)
			}
		}
	}
	before := map[*serviceChange][]*serviceChange{}
	for _, s := range all {
		before[s] = slices.Clone(s.awaits)
		for _, l := range s.links {
			before[s] = append(before[s], l.to)
		}
		for _, c := range published(s.spec.Ports) {
			before[s] = append(before[s], frees[c]...)
		}
		if slices.ContainsFunc(s.spec.Ports, func(p *api.PortConfig) bool { return p.ChooseTo != 0 }) {
			before[s] = append(before[s], slices.DeleteFunc(slices.Clone(all), func(o *serviceChange) bool {
				return o == s || !mayChoose(s.spec.Ports, o.spec.Ports)
			})...)
		}
	}
	return before
}

// orderServices sorts the services into waves, which are applied one after the other. A service
// comes in a later wave than its predecessors. A job that begins to make secrets
// follows all services that do not wait for such a job. Services that wait for each other share the
// last wave, and the managers refuse one of them.
func orderServices(all []*serviceChange) {
	waiting, writers, before := slices.Clone(all), firstWriters(all), predecessors(all)
	for wave := 1; len(waiting) > 0; wave++ {
		n := len(waiting)
		later := func(o *serviceChange) bool { return o.wave == 0 || o.wave == wave }
		// A service also follows the writers of its volumes, unless that leaves the wave empty.
		for _, try := range []struct{ begins, follows bool }{{false, true}, {false, false}, {true, false}} {
			waiting = slices.DeleteFunc(waiting, func(s *serviceChange) bool {
				followsWriter := try.follows && slices.ContainsFunc(writers[s], later)
				if s.begins != try.begins || followsWriter || slices.ContainsFunc(before[s], later) {
					return false
				}
				s.wave = wave
				return true
			})
			if len(waiting) < n {
				break
			}
		}
		if len(waiting) == n {
			for _, s := range waiting {
				s.wave = wave
			}
			break
		}
	}
	slices.SortStableFunc(all, func(a, b *serviceChange) int { return a.wave - b.wave })
}

// mayChoose reports whether a range among ports contains the published port of an entry of named.
func mayChoose(ports, named []*api.PortConfig) bool {
	return slices.ContainsFunc(ports, func(p *api.PortConfig) bool {
		return p.ChooseTo != 0 && slices.ContainsFunc(named, func(o *api.PortConfig) bool { return o.Protocol == p.Protocol && p.MayGet(o.Published) })
	})
}

// published returns the names of the ports that have a number.
func published(ports []*api.PortConfig) (all []string) {
	for _, p := range ports {
		if p.Published != 0 {
			all = append(all, portName(p))
		}
	}
	return all
}

func portName(p *api.PortConfig) string { return fmt.Sprintf("%d/%s", p.Published, p.Protocol.Word()) }
