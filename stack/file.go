package stack

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/stack/compose"
)

// fileChange is the change of a secret or config.
type fileChange struct {
	Change
	origin     *compose.Origin
	external   bool
	namesZones bool
	byJob      bool // A job of the stack makes the secret.
	period     *time.Duration
	found      dockerspec.Findings
	request    *api.CreateSecretRequest
	stored     *api.Secret // nil if the file is new
	rotates    bool        // The value differs from the current version.
	undoes     bool        // The value replaces one that was rotated by hand.
	catchesUp  bool        // The files hold the value that was rotated by hand.
	prunes     uint64      // the unused version that the rotation removes, or 0
	prunesMore uint32      // how many further versions it removes
	wave       int         // the wave whose gate rotates the file, or 0 for the start of the deploy
	// In a guarded zone, update changes only the labels, and is nil if they stay.
	update *api.UpdateSecretRequest
}

// nextVersion returns the version that a rotation makes.
func (f *fileChange) nextVersion() uint64 {
	return cmp.Or(f.request.GuardedVersion, f.stored.CurrentVersion+1)
}

// declaredFiles returns the secrets and configs of the stack.
func declaredFiles(s *compose.Stack) (all []*fileChange) {
	for _, v := range s.Secrets {
		f := &fileChange{Change: Change{Kind: api.Kind_KIND_SECRET, Name: v.Spec.Name}, origin: &v.Origin, external: v.External, namesZones: v.Spec.Labels[dockerspec.ZonesLabel] != ""}
		f.request, f.found = dockerspec.ParseSecret(&v.Spec, dockerspec.Options{})
		f.request.Generate, f.byJob, f.period = v.Generate, v.Made, v.RotateEvery
		f.request.AwaitsJob = v.Made && v.Generate == nil && v.Spec.Data == nil
		if f.period != nil {
			f.request.RotateEveryNs = int64(*f.period)
		}
		all = append(all, f)
	}
	for _, v := range s.Configs {
		f := &fileChange{Change: Change{Kind: api.Kind_KIND_CONFIG, Name: v.Spec.Name}, origin: &v.Origin, external: v.External, namesZones: v.Spec.Labels[dockerspec.ZonesLabel] != ""}
		f.request, f.found = dockerspec.ParseConfig(&v.Spec, dockerspec.Options{})
		all = append(all, f)
	}
	return all
}

// planFiles plans the secrets and configs. Unless compare is set, existing ones count as unchanged.
func (p *planner) planFiles(ctx context.Context, declared []*fileChange, compare bool) error {
	var comparisons []func() error
	for _, f := range declared {
		k := key{f.Kind, f.Name}
		if f.external {
			p.external(f.origin, k)
			continue
		}
		p.found(f.origin, f.found)
		stored, ours := p.claim(f.origin, k)
		if !ours || f.found.Err("") != nil {
			continue
		}
		if p.opt.Guarded != nil {
			if f.request.RotateEveryNs != 0 {
				p.refuseRounds(f.origin, compose.RotateEveryField, "rotate secrets", "rotate_every")
			}
			// A secret that a job makes needs no report here, because checkRounds reports the job.
			if f.period = nil; f.request.RotateEveryNs != 0 || f.byJob {
				continue
			}
		}
		// In an update, empty data means "keep the value", which is right for a generated secret.
		if len(f.request.Data) == 0 && f.request.Generate == nil && !f.request.AwaitsJob {
			p.report(f.origin, "Data", warden.CodeInvalid, "the value is empty", "give the "+f.Noun()+" a value, or leave it out")
			continue
		}
		p.usable[k], p.files = true, append(p.files, f)
		if f.stored = stored.file(); f.stored == nil {
			if !f.namesZones {
				f.request.Zones = p.zonesFor(f.origin, k)
			}
			f.Action, f.Zones = Create, f.request.Zones
			continue
		}
		f.Action, f.ID, f.Zones = Keep, f.stored.Id, f.stored.Zones
		if compare {
			comparisons = append(comparisons, func() error { return p.compareFile(ctx, f) })
		}
	}
	if err := cmp.Or(together(comparisons)...); err != nil {
		return err
	}
	if !p.failed() { // Otherwise services may have been left out, and their zones with them.
		return p.checkFileZones(ctx)
	}
	return nil
}

// checkFileZones refuses a new value for a secret that is open to a zone which the deploy does not
// mention. Any deployer can create a secret with the stack's name and label in their own zone, and
// could then read the value. The same holds for a config that another operator has created.
func (p *planner) checkFileZones(ctx context.Context) error {
	known := p.Zones()
	for _, f := range p.files {
		if !f.rotates || f.namesZones {
			continue
		}
		if f.Kind == api.Kind_KIND_CONFIG {
			if other, err := p.byAnother(ctx, f.stored.Author); err != nil {
				return err
			} else if !other {
				continue
			}
		}
		for _, zone := range f.stored.Zones {
			if slices.Contains(known, zone) {
				continue
			}
			if len(known) != 1 { // zonesFor gives an unused secret the caller's zone.
				if own, err := p.ownZone(); err == nil && zone == cmp.Or(own, warden.DefaultZone) {
					continue
				}
			}
			p.report(f.origin, "", warden.CodeWrongZone,
				fmt.Sprintf("%s %s is open to zone %s, where the files have no service, so it does not get the new value", f.Noun(), f.Name, zone),
				fmt.Sprintf("choose another name; or, if that zone may read the value, give the %s `x-warden: {zones: [%s]}`",
					f.Noun(), strings.Join(f.stored.Zones, ", ")))
			break
		}
	}
	return nil
}

// compareFile asks the managers what an update of an existing secret or config would change.
func (p *planner) compareFile(ctx context.Context, f *fileChange) error {
	update, found := dockerspec.UpdateFile(f.stored, f.request, f.namesZones)
	p.found(f.origin, found)
	if f.byJob && f.stored.CurrentVersion != 0 { // The files give only the first value.
		update.Data = nil
	}
	if f.period != nil {
		update.RotateEveryNs = &f.request.RotateEveryNs
	}
	dry := api.Shallow(update)
	dry.DryRun = true
	reply, err := ofKind(f.Kind, p.client.UpdateSecret, p.client.UpdateConfig)(ctx, dry)
	switch {
	case err == nil:
		f.update, f.rotates, f.prunes = update, reply.Rotation != nil, reply.Rotation.GetPrunedVersion()
		f.prunesMore = reply.Rotation.GetPrunedFurther()
		if reply.LabelsChanged {
			f.Fields = mapFields("labels", f.stored.Labels, update.Labels, false)
		}
		if reply.PeriodChanged {
			f.Fields = append(f.Fields, Field{"rotate_every", periodText(f.stored.RotateEveryNs) + " -> " + periodText(f.request.RotateEveryNs)})
		}
		f.rotates = f.rotates || f.stored.CurrentVersion == 0 && f.request.Generate != nil
		others := slices.DeleteFunc(slices.Concat(reply.Rotation.GetServices(), reply.Rotation.GetRefreshed()), func(name string) bool {
			return p.now.records[key{api.Kind_KIND_SERVICE, name}].stack() == p.stack.Name
		})
		if len(others) > 0 {
			p.report(f.origin, "Data", "", "services outside the stack get the new value, too: "+some(others), "")
		}
		// The deploy itself ends the pins of its services.
		for _, over := range reply.Rotation.GetPassedOver() {
			if !slices.ContainsFunc(p.services, func(s *serviceChange) bool { return s.Name == over.Service }) {
				p.report(f.origin, "Data", "", over.Warning, "")
			}
		}
		p.warnOfValue(f, reply)
		f.catchesUp = f.stored.RotatedByHand && len(update.Data) > 0 && !f.rotates && !reply.Withheld
		if !f.rotates && !f.catchesUp {
			update.Data = nil // The value need not travel and be compared again.
		}
	case api.Transient(err):
		return err
	default:
		p.refuse(f.origin, "", err)
	}
	p.compareRecipe(f)
	if f.rotates {
		f.Fields = append([]Field{{"value", fmt.Sprintf("changes, and becomes version %d", f.nextVersion())}}, f.Fields...)
	}
	if f.prunesMore != 0 {
		versions := fmt.Sprintf("version %d and %d more", f.prunes, f.prunesMore)
		f.Fields = append(f.Fields, Field{versions, "are unused, and are removed to make room"})
	} else if f.prunes != 0 {
		f.Fields = append(f.Fields, Field{fmt.Sprintf("version %d", f.prunes), "is unused, and is removed to make room"})
	}
	if len(f.Fields) > 0 {
		f.Action = Update
	}
	return nil
}

// warnOfValue reports what the managers have found out about the value in the files.
func (p *planner) warnOfValue(f *fileChange, reply *api.UpdateSecretReply) {
	if reply.Withheld {
		text, hint := dockerspec.Withheld(f.stored, f.origin.ValueSource())
		p.report(f.origin, "Data", "", text, hint)
	}
	if reply.UndoesRotation {
		p.warnOfUndoing(f)
	}
	for _, warning := range reply.Warnings {
		p.report(f.origin, "Data", "", warning, "")
	}
}

// warnOfUndoing says that the files' value replaces one that somebody has stored by hand.
func (p *planner) warnOfUndoing(f *fileChange) {
	text, hint := dockerspec.UndoneRotation(f.stored, f.origin.ValueSource())
	p.report(f.origin, "Data", "", text, hint)
	f.undoes = true
}

// compareRecipe warns if the files and the cluster disagree on how a secret gets its value. A
// deploy never generates a second value, because a database may know only the first one.
func (p *planner) compareRecipe(f *fileChange) {
	asked, has := f.request.Generate, f.stored.Recipe
	rotate := "`wardenctl secret rotate " + f.Name + " --generate`, with --length and --alphabet as in the file, " +
		"makes a new value; a database that has the old password will refuse the new one"
	switch {
	case f.byJob, f.stored.CurrentVersion == 0:
	case f.rotates && f.stored.RotatedByHand: // The warning about the rotation says enough.
	case asked == nil && has != nil && f.rotates:
		p.report(f.origin, "Data", "", "this value replaces the generated value of secret "+f.Name, "to keep a generated value, write `x-warden: {generate: true}` instead")
	case asked == nil:
	case has == nil:
		p.report(f.origin, "Generate", "", "secret "+f.Name+" keeps its value, which was not generated", rotate)
	case cmp.Or(asked.Length, has.Length) != has.Length || cmp.Or(asked.Alphabet, has.Alphabet) != has.Alphabet:
		p.report(f.origin, "Generate", "", "secret "+f.Name+" keeps its value, which has another length or alphabet", rotate)
	}
}

// ofKind chooses between the call for secrets and that for configs.
func ofKind[Q, R any](kind api.Kind, secret, config func(context.Context, Q, ...grpc.CallOption) (R, error)) func(context.Context, Q, ...grpc.CallOption) (R, error) {
	if kind == api.Kind_KIND_CONFIG {
		return config
	}
	return secret
}

// followFiles notes which services get new versions of secrets and configs.
//
// Each rotation and each update begins to replace tasks at once, so a service that is affected by
// several of them would replace its first tasks twice. Such a service first gets its
// present spec, pinned to the current versions. That update replaces no task, and the rotations do
// not affect a pinned service. The final update then brings the new spec and all new versions
// together.
//
// A service that waits for others is pinned even for one rotation, so that its tasks keep the old
// version until the deploy updates the service.
func (p *planner) followFiles() {
	rotated := map[string]*fileChange{}
	for _, f := range p.files {
		if f.rotates {
			rotated[f.ID] = f
		}
	}
	for _, s := range p.services {
		if s.stored == nil || len(rotated) == 0 {
			continue
		}
		pinned, causes, pins := api.Clone(s.stored.Spec), map[string]bool{}, false
		if s.ReplacesTasks {
			causes["its spec"] = true
		}
		for _, r := range pinned.Task.Files() {
			if f := rotated[r.SecretId]; f != nil && r.Version == 0 && !r.InPlace() {
				r.Version, causes[f.ID], pins = f.stored.CurrentVersion, true, true
			}
		}
		if pins && (len(causes) > 1 || p.delays(s)) && !s.spec.HasRounds() {
			s.pinned, s.writes = pinned, true
		}
		seen := map[string]bool{}
		for _, r := range s.spec.Task.Files() {
			if f := rotated[r.SecretId]; f != nil && r.Version == 0 && !seen[f.ID] {
				seen[f.ID], s.Action, s.ReplacesTasks = true, Update, s.ReplacesTasks || !r.InPlace() && !s.spec.HasRounds()
				s.Fields = append(s.Fields, Field{f.Noun() + " " + f.Name, fmt.Sprintf("gets version %d", f.nextVersion())})
			}
		}
	}
}

// rotatedFiles returns the service's references that get a new version. It goes by names, because
// the records of a charter have no IDs.
func (p *planner) rotatedFiles(s *serviceChange) (rotated []*api.SecretReference) {
	for k, r := range references(s.spec.Task) {
		if r.Version == 0 && slices.ContainsFunc(p.files, func(f *fileChange) bool { return f.rotates && k == key{f.Kind, f.Name} }) {
			rotated = append(rotated, r)
		}
	}
	return rotated
}

// followsRotation reports whether the service gets a new version of a secret or config.
func (p *planner) followsRotation(s *serviceChange) bool { return len(p.rotatedFiles(s)) > 0 }

// rotationReplaces reports whether a new version of a secret or config gives the service new tasks.
func (p *planner) rotationReplaces(s *serviceChange) bool {
	return slices.ContainsFunc(p.rotatedFiles(s), func(r *api.SecretReference) bool { return !r.InPlace() })
}
