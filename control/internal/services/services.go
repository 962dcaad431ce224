// Package services handles the calls about services and their images, and CheckPlan, which tries
// the calls of a stack on a copy of the state.
package services

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/fenced"
	"warden/control/internal/lookup"
	"warden/control/internal/networks"
	"warden/control/internal/renewal"
	"warden/control/internal/secrets"
	"warden/control/internal/volumes"
	"warden/internal/clients/specrule"
	"warden/internal/state/fieldrule"
	"warden/policy"
	"warden/scheduler"
	"warden/servicespec"
	"warden/store"
	"warden/taskspec"
)

// CreateService checks a spec and stores it. The orchestrator then creates the tasks. If the spec
// names a secret without a version, each task gets the version that is current when the task is
// created.
func CreateService(ctx context.Context, s *core.Call, r *api.CreateServiceRequest) (reply *api.ChangeReply, err error) {
	defer addWarnings(s, s.Seen(), &reply)
	if r.Spec == nil || r.Spec.Task == nil {
		return nil, warden.Errorf(warden.CodeInvalid, "creating a service", "the spec is missing")
	}
	if err := warden.CheckNameAnyCase("service", r.Spec.Name); err != nil {
		return nil, err
	}
	op := "creating service " + r.Spec.Name
	id := s.Request.NewID(s.ClusterID, api.Kind_KIND_SERVICE)
	reply, err = s.Alter(ctx, func(v *store.View) (core.Change, error) {
		spec := api.Clone(r.Spec)
		if err := s.PlaceSpec(spec); err != nil {
			return core.Change{}, warden.Wrap(op, err)
		}
		service := &api.Service{Id: id, Spec: spec, Deploy: proposedMark(r.Deploy)}
		c, err := core.Create(v, op, spec.Name, service)
		if err != nil || c.Already != nil {
			return c, err
		}
		if v.ServiceByName(spec.Name) != nil {
			return c, warden.Hint(warden.Errorf(warden.CodeExists, op, "a service with this name exists"),
				"choose another name, or remove that service")
		}
		logins := nameLogins(s, v, spec)
		if err := checkService(v, op, spec, nil, s.WholeTask); err != nil {
			return c, err
		}
		service.FollowsData = spec.Run == nil
		service.VolumesHeld = r.Recreated && volumes.HoldsRecreated(v, service)
		err = secrets.PlanMade(s, &c, v, op, spec.Task, logins)
		return c, err
	})
	if err == nil {
		reply.Warnings = append(reply.Warnings, volumes.NewVolumeWarnings(s.Seen(), id)...)
	}
	return reply, err
}

// UpdateService replaces the spec of a service, provided that the service still has the version
// that the caller read. The orchestrator then replaces the affected tasks, and resumes a paused
// update. Unless an update is paused, an unchanged spec creates no new version. A refused update
// changes nothing. Errors: CodeConflict if the version has changed, and those of CreateService.
func UpdateService(ctx context.Context, s *core.Call, r *api.UpdateServiceRequest) (reply *api.ChangeReply, err error) {
	if r.RetryTasks {
		return retryTasks(ctx, s, r)
	}
	if r.Answer != nil {
		return answerExposure(ctx, s, r)
	}
	if r.Spec == nil && r.Deploy != nil {
		return markDeploy(ctx, s, r)
	}
	defer addWarnings(s, s.Seen(), &reply)
	op := "updating service " + r.Reference
	if r.Spec == nil || r.Spec.Task == nil {
		return nil, warden.Errorf(warden.CodeInvalid, op, "the spec is missing")
	}
	stale := false
	reply, err = s.Alter(ctx, func(v *store.View) (core.Change, error) {
		c, now, err := s.ChangeOfService(v, op, r.Reference)
		if err != nil {
			return c, err
		}
		next := api.Clone(now)
		// Clearing the status resumes a paused update.
		next.Spec, next.UpdateStatus, next.Previous = api.Clone(r.Spec), nil, nil
		if err := checkRename(v, op, now, next.Spec); err != nil {
			return c, err
		}
		if now.Meta.Version != r.Version {
			stale = true
			return c, warden.Hint(warden.Errorf(warden.CodeConflict, op,
				"somebody else changed it: it has version %d, and this update is based on version %d", now.Meta.Version, r.Version),
				"read it again, and repeat the update")
		}
		keepRun(now.Spec, next.Spec)
		if err := cmp.Or(s.PlaceSpec(next.Spec), s.CheckNothingHidden(now.Spec.Task, next.Spec.Task)); err != nil {
			return c, warden.Wrap(op, err)
		}
		logins := nameLogins(s, v, next.Spec)
		if err := checkService(v, op, next.Spec, now.Spec.Task, s.WholeTask); err != nil {
			return c, err
		}
		if proto.Equal(now.Spec, next.Spec) && !now.UpdateStatus.GetState().Paused() {
			c.Already = now.Meta
		}
		if !sameSettings(now.Spec, next.Spec) || now.UpdateStatus.GetState().Paused() {
			next.Deploy = proposedMark(r.Deploy)
		}
		c.Ops, c.Warnings = []*api.Operation{store.Put(next, r.Version)}, runWarnings(now, next)
		err = secrets.PlanMade(s, &c, v, op, next.Spec.Task, logins)
		if err == nil && r.NoteRepost {
			noteRepost(&c, now, next)
		}
		return c, err
	})
	if err == nil && reply.Version == 0 { // A repost keeps the version.
		reply.Version = r.Version
	}
	if stale { // an earlier call with this request ID may have changed the version
		if res := s.Request.Effect(s.Seen()); res != nil {
			id, err := s.Seen().Resolve(api.Kind_KIND_SERVICE, r.Reference)
			return &api.ChangeReply{Id: id, Version: r.Version + 1, Index: res.Index}, err
		}
	}
	return reply, err
}

// sameSettings reports whether two specs differ at most in how Docker's clients have spelt them.
func sameSettings(a, b *api.ServiceSpec) bool {
	b = api.Shallow(b)
	b.DockerFields = a.DockerFields
	return proto.Equal(a, b)
}

// noteRepost marks the update from now to next as a repost if the update changes no setting.
func noteRepost(c *core.Change, now, next *api.Service) {
	version := now.Meta.Version
	switch {
	case !sameSettings(now.Spec, next.Spec):
	case c.Already == nil:
		next.RepostedVersion = version + 1
	case now.RepostedVersion != version:
		c.Already = nil
		c.Ops = []*api.Operation{{Of: &api.Operation_NoteRepost{NoteRepost: &api.NoteRepost{ServiceId: now.Id, Version: version}}}}
	}
}

// ScaleService sets the number of replicas. An unchanged number creates no new version.
func ScaleService(ctx context.Context, s *core.Call, r *api.ScaleServiceRequest) (*api.ChangeReply, error) {
	op := "scaling service " + r.Reference
	if err := taskspec.CheckService(taskspec.Service{Replicas: r.Replicas}, 0); err != nil {
		return nil, warden.Wrap(op, err)
	}
	return s.Alter(ctx, func(v *store.View) (core.Change, error) {
		c, now, err := s.ChangeOfService(v, op, r.Reference)
		if err != nil {
			return c, err
		}
		if now.Spec.Mode.Global() {
			return c, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "it has one task on each node that fits"),
				"choose the nodes with `wardenctl service update --constraint-add`")
		}
		// The store refuses all other numbers. This one would report success and start nothing.
		if r.Replicas == 1 && now.Spec.Run.GetStopped() {
			return c, warden.Hint(warden.Errorf(warden.CodeInvalid, op,
				"it is a container of `docker run` that is stopped"), "use `docker start "+now.Spec.Name+"`")
		}
		sv := api.Clone(now) // a paused update stays paused
		sv.Spec.Replicas, sv.Previous = r.Replicas, nil
		if r.Replicas > now.Spec.Replicas { // A higher slot can make a name too long.
			if _, _, err := specrule.SampleTask(sv.Spec, core.RulesOf(v)); err != nil {
				return c, warden.Wrap(op, err)
			}
		}
		if now.Spec.Replicas == r.Replicas {
			c.Already = now.Meta
		}
		c.Ops = []*api.Operation{store.Put(sv, now.Meta.Version)}
		c.Warnings = append(renewal.Suspension(now, sv, time.Now()), specrule.WriterWarnings(sv.Spec, now.Spec, v.ApplyVersion())...)
		return c, nil
	})
}

// RollBackService restores the spec that worked before the service's last update. Errors:
// CodeConflict if the request names a version, and the service has another one.
func RollBackService(ctx context.Context, s *core.Call, r *api.ReferenceRequest) (reply *api.ChangeReply, err error) {
	defer addWarnings(s, s.Seen(), &reply)
	op := "rolling back service " + r.Reference
	id := ""
	reply, err = s.Commit(ctx, func(v *store.View) (core.Change, error) {
		c := s.ChangeOf(r.Reference)
		var err error
		if id, err = v.Resolve(api.Kind_KIND_SERVICE, r.Reference); err != nil {
			return c, err
		}
		now := v.Service(id)
		c.ID, c.Name = id, now.Spec.Name
		c.Ops = []*api.Operation{{Of: &api.Operation_RollBack{RollBack: &api.RollBack{ServiceId: id, Expect: now.Meta.Version}}}}
		if err := s.Authorise(v, c.Ops...); err != nil {
			return c, warden.Wrap(op, err)
		}
		if r.Version != 0 && r.Version != now.Meta.Version {
			return c, warden.Errorf(warden.CodeConflict, "rolling back service "+now.Spec.Name, "somebody else has just changed it")
		}
		if now.Spec.Run != nil {
			return c, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "it is a container of `docker run`, which keeps no earlier settings"),
				"change the settings with `wardenctl service update "+now.Spec.Name+"`")
		}
		if now.Rounds != nil {
			return c, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "it is a job with rounds, which keeps no earlier settings"),
				"change the settings with `wardenctl service update "+now.Spec.Name+"`")
		}
		has := func(id string, version uint64) bool { return v.FileVersion(id, version) != nil }
		if _, err := now.BeforeUpdate(has, func(id string) uint64 { return v.File(id).GetCurrentVersion() }); err != nil {
			return c, warden.Hint(warden.Wrap(op, err), "change what is wrong with `wardenctl service update "+now.Spec.Name+"`")
		}
		return c, nil
	})
	// An earlier call with this request ID may have rolled the service back.
	if code := warden.CodeOf(err); (code == warden.CodeNotFound || code == warden.CodeConflict) && id != "" {
		if res := s.Request.Effect(s.Seen()); res != nil {
			return &api.ChangeReply{Id: id, Version: res.Versions[0], Index: res.Index}, nil
		}
	}
	return reply, err
}

// RebalanceService moves tasks of a service to nodes that should have them.
func RebalanceService(ctx context.Context, s *core.Call, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	op := "rebalancing service " + r.Reference
	return s.Commit(ctx, func(v *store.View) (core.Change, error) {
		c, now, err := s.ChangeOfService(v, op, r.Reference)
		if err != nil {
			return c, err
		}
		if err := now.MayRebalance(); err != nil {
			return c, warden.Wrap(op, err)
		}
		c.Ops = []*api.Operation{{Of: &api.Operation_Rebalance{Rebalance: &api.Rebalance{ServiceId: c.ID, Expect: now.Meta.Version}}}}
		return c, nil
	})
}

// RemoveService removes a service. Its tasks are shut down and removed by the orchestrator.
func RemoveService(ctx context.Context, s *core.Call, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	before := s.Seen()
	reply, err := s.Remove(ctx, r.Reference)
	if err == nil {
		reply.Warnings = append(reply.Warnings, lostWriters(s, before.PresentByService(reply.Id))...)
	}
	return reply, err
}

// lostWriters says what the fenced ones of the tasks need, if their nodes are down or removed.
func lostWriters(s *core.Call, tasks []*api.Task) []string {
	return fenced.Waits(s.Seen(), tasks, func(ids []string) []*api.NodeState { return s.Cluster.NodeStates(ids) })
}

// addWarnings adds the warnings about a service's spec to the reply of a call that has changed the
// service, unless the call has failed. before is the state from before the call.
func addWarnings(s *core.Call, before *store.View, reply **api.ChangeReply) {
	if r := *reply; r != nil {
		v := s.Seen()
		r.Warnings = slices.Concat(r.Warnings, secrets.StolenPins(v, v.Service(r.Id)), volumes.ElsewhereWarnings(before, v.Service(r.Id)),
			lostWriters(s, v.PresentByService(r.Id)),
			renewal.Suspension(before.Service(r.Id), v.Service(r.Id), time.Now()),
			specrule.WriterWarnings(v.Service(r.Id).GetSpec(), before.Service(r.Id).GetSpec(), v.ApplyVersion()),
			audienceWarnings(v.Cluster(), v.Service(r.Id).GetSpec(), before.Service(r.Id).GetSpec()),
			socketWarnings(v, v.Service(r.Id).GetSpec().GetName(), v.Service(r.Id).GetSpec().GetTask(), before.Service(r.Id).GetSpec().GetTask()))
	}
}

// checkService normalizes spec in place, resolves the objects that it names, and refuses values
// that are out of bounds. now is the task spec that the service has before the change, or nil for a
// new service. If a plan has left parts out of spec, the parameter whole is the original task spec.
// Otherwise it is nil.
func checkService(v *store.View, op string, spec *api.ServiceSpec, now, whole *api.TaskSpec) error {
	servicespec.Normalize(spec, v.ApplyVersion())
	t := spec.Task
	if err := taskspec.CheckService(spec.Orders(), warden.ApplyVersion); err != nil {
		return warden.Wrap(op, err)
	}
	if err := specrule.CheckOrder(op, spec); err != nil {
		return err
	}
	if err := taskspec.CheckDockerFields(spec.DockerFields); err != nil {
		return warden.Wrap(op, err)
	}
	if err := cmp.Or(lookup.CheckLabels(op, spec.Labels), lookup.CheckLabels(op, t.Labels)); err != nil {
		return err
	}
	for _, c := range t.Constraints {
		if _, err := scheduler.ParseConstraint(c); err != nil {
			return warden.Wrap(op, err)
		}
	}
	if err := checkPlacement(op, spec); err != nil {
		return err
	}
	if err := v.CheckCase(api.Kind_KIND_SERVICE, spec.Name); err != nil {
		return warden.Wrap(op, err)
	}
	if v.Zone(t.Zone) == nil {
		return lookup.NoZone(op, t.Zone)
	}
	for _, kind := range []api.Kind{api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG} {
		if err := resolveFiles(v, op, t, kind, now == nil); err != nil {
			return err
		}
	}
	servicespec.Normalize(spec, v.ApplyVersion()) // Only now is it known which files are templates.
	if err := networks.ResolveNetworks(v, op, t); err != nil {
		return err
	}
	if err := specrule.CheckPorts(op, spec); err != nil {
		return err
	}
	rules := core.RulesOf(v)
	if err := checkEdition(op, t.Edition); err != nil {
		return err
	}
	if err := taskspec.Check(t.Values(rules)); err != nil {
		return warden.Recode(warden.CodeInvalid, op, err)
	}
	if err := cmp.Or(checkTaskIdentity(v, op, spec), checkRounds(v, op, spec)); err != nil {
		return err
	}
	if newer := fieldrule.Newer(spec, rules); len(newer) > 0 {
		return core.ManagersTooOld(op, "older managers would ignore %s", strings.ReplaceAll(string(newer[0].Name()), "_", "-"))
	}
	if err := cmp.Or(warden.Wrap(op, cmp.Or(spec.CheckReload(), spec.CheckExclusive())), specrule.CheckNames(op, spec, now)); err != nil {
		return err
	}
	var has *taskspec.Spec
	if now != nil {
		has = new(now.Values(rules))
	}
	sample, err := specrule.CheckPlaceholdersOfPart(spec, whole, rules, secrets.Values(v))
	if err != nil {
		return warden.Wrap(op, err)
	}
	if err := taskspec.CheckAsked(sample, has); err != nil {
		return warden.Wrap(op, err)
	}
	return specrule.CheckSize(op, t)
}

// checkEdition refuses an edition of the defaults that the cluster does not know. A later release
// would otherwise change the behaviour of the service.
func checkEdition(op string, edition uint32) error {
	if edition != 0 && edition != warden.FirstEdition {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "this manager does not know edition %d of the defaults", edition),
			"leave out the edition")
	}
	return nil
}

// resolveFiles resolves each secret or config and its pinned or current version. It refuses any
// that is not allowed in the service's zone (I6).
func resolveFiles(v *store.View, op string, t *api.TaskSpec, kind api.Kind, creates bool) error {
	noun, refs := store.Noun(kind), t.Secrets
	if kind == api.Kind_KIND_CONFIG {
		refs = t.Configs
	}
	if len(refs) > warden.SecretRefsMax {
		return warden.Errorf(warden.CodeInvalid, op, "%d %ss; the limit is %d", len(refs), noun, warden.SecretRefsMax)
	}
	total := uint64(0)
	for _, ref := range refs {
		id, err := v.Resolve(kind, cmp.Or(ref.SecretName, ref.SecretId))
		if err != nil {
			return warden.Wrap(op, err)
		}
		file := v.File(id)
		if err := secrets.NoLogin(op+": secret "+file.Name, file); err != nil {
			return err
		}
		if d := policy.SecretMayEnter(file.Zones, t.Zone, v.Declared); !d.Allow {
			verb := "update"
			if creates {
				verb = "create"
			}
			return warden.Hint(warden.Errorf(warden.CodeWrongZone, op, "%s %q: %s", noun, file.Name, d.Reason),
				fmt.Sprintf("%s the service with a --zone that the %s may enter (%s), or use another %[2]s",
					verb, noun, strings.Join(file.Zones, ", ")))
		}
		ref.SecretId, ref.SecretName, ref.Templated = id, file.Name, file.TemplateDriver != ""
		if err := specrule.CheckOnChange(op, noun, ref); err != nil {
			return err
		}
		n := cmp.Or(ref.Version, file.CurrentVersion)
		version := v.FileVersion(id, n)
		if maker := v.Maker(file.Name); n == 0 && maker != nil {
			return warden.Hint(warden.Errorf(warden.CodeNotFound, op, "secret %q has no value yet", file.Name),
				fmt.Sprintf("wait for the first round of job %s: `wardenctl secret rotate --job %s`", maker.Spec.Name, file.Name))
		}
		if version == nil {
			return warden.Hint(warden.Errorf(warden.CodeNotFound, op, "%s %q has no version %d", noun, file.Name, n),
				fmt.Sprintf("see `wardenctl %s inspect %s`; without a version the service follows the current one", noun, file.Name))
		}
		total += version.SizeBytes
		ref.Target = cmp.Or(ref.Target, servicespec.DefaultTarget(kind, file.Name))
	}
	return specrule.CheckTotal(op, kind, total)
}

// checkTaskIdentity refuses an identity that is invalid.
func checkTaskIdentity(v *store.View, op string, spec *api.ServiceSpec) error {
	if v.Zone(spec.Task.Zone).GetGuard() != nil {
		if err := taskspec.RefuseGuardedAudiences(spec.Task.Identity.GetAudiences()); err != nil {
			return warden.Wrap(op, err)
		}
	}
	return warden.Wrap(op, spec.Task.CheckIdentity(spec.Name))
}
