package control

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
	"warden/policy"
	"warden/scheduler"
	"warden/store"
	"warden/taskspec"
)

// specMax bounds the spec of a task, in bytes: one command of the log has an old task and the one that replaces it.
const specMax = warden.CommandBytes/2 - 16<<10

// upgradeFirst refuses what some managers are too old for.
func upgradeFirst(op, format string, args ...any) error {
	return warden.Hint(warden.Errorf(warden.CodeUnsupported, op, format, args...), "upgrade all managers first: `wardenctl status` names the others")
}

// needsContainers refuses what older managers would store without a meaning. Errors: CodeUnsupported.
func needsContainers(op string, version uint32) error {
	if version >= warden.ContainersVersion {
		return nil
	}
	return upgradeFirst(op, "older managers would ignore its container settings")
}

// createService checks a spec and stores it. The orchestrator makes tasks; a secret that the spec names without a version is
// that of the day for each task that it makes.
func (s *call) createService(ctx context.Context, r *api.CreateServiceRequest) (*api.ChangeReply, error) {
	if r.Spec == nil || r.Spec.Task == nil {
		return nil, warden.Errorf(warden.CodeInvalid, "creating a service", "the spec is missing")
	}
	if err := warden.CheckName("service", r.Spec.Name); err != nil {
		return nil, err
	}
	op := "creating service " + r.Spec.Name
	id := s.request.newID(s.cfg.ClusterID, api.Kind_KIND_SERVICE)
	return s.alter(ctx, func(v *store.View) (change, error) {
		spec := api.Clone(r.Spec)
		c, err := create(v, op, spec.Name, &api.Service{Id: id, Spec: spec})
		if err != nil || c.already != nil {
			return c, err
		}
		if v.ServiceByName(spec.Name) != nil {
			return c, warden.Hint(warden.Errorf(warden.CodeExists, op, "a service with this name exists"), "choose another name, or remove that service")
		}
		return c, checkService(v, op, spec, nil)
	})
}

// updateService replaces the spec of a service, made from the version that the caller has read. The orchestrator replaces the
// tasks that the change concerns, and goes on with an update that was paused. Else the spec that the service has already makes no new
// version. Errors: CodeConflict where the service has another version now; those of createService. A refused update changes nothing.
func (s *call) updateService(ctx context.Context, r *api.UpdateServiceRequest) (*api.ChangeReply, error) {
	op := "updating service " + r.Reference
	if r.Spec == nil || r.Spec.Task == nil {
		return nil, warden.Errorf(warden.CodeInvalid, op, "the spec is missing")
	}
	stale := false
	reply, err := s.alter(ctx, func(v *store.View) (change, error) {
		c := change{kind: api.Kind_KIND_SERVICE, action: "update service", name: r.Reference}
		id, err := v.Resolve(api.Kind_KIND_SERVICE, r.Reference)
		if err != nil {
			return c, err
		}
		now := v.Service(id)
		c.id, c.name = id, now.Spec.Name
		next := api.Clone(now)
		next.Spec, next.UpdateStatus, next.Previous = api.Clone(r.Spec), nil, nil // so a paused update goes on
		if next.Spec.Name != now.Spec.Name {
			return c, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "the name of a service never changes: it is %q", now.Spec.Name), "create another service, and remove this one")
		}
		if now.Meta.Version != r.Version {
			stale = true
			return c, warden.Hint(warden.Errorf(warden.CodeConflict, op, "somebody else changed it: it has version %d, and this update is based on version %d", now.Meta.Version, r.Version),
				"read it again, and repeat the update")
		}
		if err := checkService(v, op, next.Spec, now.Spec.Task); err != nil {
			return c, err
		}
		if proto.Equal(now.Spec, next.Spec) && !now.UpdateStatus.GetState().Paused() {
			c.already = now.Meta
		}
		c.ops = []*api.Operation{store.Put(next, r.Version)}
		return c, nil
	})
	if stale { // perhaps by an earlier call with this request ID
		if res := s.request.effect(s.cfg.Store.View()); res != nil {
			id, err := s.cfg.Store.View().Resolve(api.Kind_KIND_SERVICE, r.Reference)
			return &api.ChangeReply{Id: id, Version: r.Version + 1, Index: res.Index}, err
		}
	}
	return reply, err
}

// scaleService sets the number of replicas. The number that it has already makes no new version.
func (s *call) scaleService(ctx context.Context, r *api.ScaleServiceRequest) (*api.ChangeReply, error) {
	if err := taskspec.CheckService(taskspec.Service{Replicas: r.Replicas}, 0); err != nil {
		return nil, warden.Wrap("scaling service "+r.Reference, err)
	}
	reply, err := s.alter(ctx, func(v *store.View) (change, error) {
		c := change{kind: api.Kind_KIND_SERVICE, action: "scale service", name: r.Reference}
		id, err := v.Resolve(api.Kind_KIND_SERVICE, r.Reference)
		if err != nil {
			return c, err
		}
		now := v.Service(id)
		if now.Spec.Mode.Global() {
			return c, warden.Hint(warden.Errorf(warden.CodeInvalid, "scaling service "+r.Reference, "it has one task on each node that fits"), "choose the nodes with `wardenctl service update --constraint-add`")
		}
		sv := api.Clone(now) // a paused update stays paused
		sv.Spec.Replicas, sv.Previous = r.Replicas, nil
		if now.Spec.Replicas == r.Replicas {
			c.already = now.Meta
		}
		c.id, c.name, c.ops = id, sv.Spec.Name, []*api.Operation{store.Put(sv, now.Meta.Version)}
		return c, nil
	})
	return reply, err
}

// rollBackService gives a service the spec again that worked before its last update.
func (s *call) rollBackService(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	op := "rolling back service " + r.Reference
	id := ""
	reply, err := s.commit(ctx, func(v *store.View) (change, error) {
		c := change{kind: api.Kind_KIND_SERVICE, action: "roll back service", name: r.Reference}
		if v.ApplyVersion() < warden.ContainersVersion {
			return c, upgradeFirst(op, "older managers cannot roll services back")
		}
		var err error
		if id, err = v.Resolve(api.Kind_KIND_SERVICE, r.Reference); err != nil {
			return c, err
		}
		now := v.Service(id)
		c.id, c.name = id, now.Spec.Name
		has := func(id string, version uint64) bool { return v.FileVersion(id, version) != nil }
		if _, err := now.BeforeUpdate(has, func(id string) uint64 { return v.File(id).GetCurrentVersion() }); err != nil {
			return c, warden.Hint(warden.Wrap(op, err), "change what is wrong with `wardenctl service update "+now.Spec.Name+"`")
		}
		c.ops = []*api.Operation{{Of: &api.Operation_RollBack{RollBack: &api.RollBack{ServiceId: id, Expect: now.Meta.Version}}}}
		return c, nil
	})
	if warden.CodeOf(err) == warden.CodeNotFound && id != "" { // perhaps an earlier call with this request ID has done it
		if res := s.request.effect(s.cfg.Store.View()); res != nil {
			return &api.ChangeReply{Id: id, Version: res.Versions[0], Index: res.Index}, nil
		}
	}
	return reply, err
}

// rebalanceService moves tasks of a service to nodes that should have them.
func (s *call) rebalanceService(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	op := "rebalancing service " + r.Reference
	return s.commit(ctx, func(v *store.View) (change, error) {
		c := change{kind: api.Kind_KIND_SERVICE, action: "rebalance service", name: r.Reference}
		if v.ApplyVersion() < warden.ContainersVersion {
			return c, upgradeFirst(op, "older managers cannot rebalance services")
		}
		id, err := v.Resolve(api.Kind_KIND_SERVICE, r.Reference)
		if err != nil {
			return c, err
		}
		now := v.Service(id)
		c.id, c.name = id, now.Spec.Name
		if err := now.MayRebalance(); err != nil {
			return c, warden.Wrap(op, err)
		}
		c.ops = []*api.Operation{{Of: &api.Operation_Rebalance{Rebalance: &api.Rebalance{ServiceId: id, Expect: now.Meta.Version}}}}
		return c, nil
	})
}

// removeService removes a service. Its tasks are shut down and removed by the orchestrator.
func (s *call) removeService(ctx context.Context, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return s.remove(ctx, api.Kind_KIND_SERVICE, r.Reference)
}

// checkService fills in defaults and refuses what is out of bounds or does not exist. now is what the service runs already; nil for a
// new one.
func checkService(v *store.View, op string, spec *api.ServiceSpec, now *api.TaskSpec) error {
	t := spec.Task
	if t.Restart == api.RestartCondition_RESTART_UNSPECIFIED {
		t.Restart = api.RestartCondition_RESTART_ANY
		if spec.Mode.Job() {
			t.Restart = api.RestartCondition_RESTART_ON_FAILURE
		}
	}
	if err := taskspec.CheckService(spec.Orders(), warden.ApplyVersion); err != nil {
		return warden.Wrap(op, err)
	}
	if err := checkPolicies(v, op, spec); err != nil {
		return err
	}
	for _, labels := range []map[string]string{spec.Labels, t.Labels} {
		if err := checkLabels(op, labels); err != nil {
			return err
		}
	}
	for i, c := range t.Constraints {
		parsed, err := scheduler.ParseConstraint(c)
		if err != nil {
			return warden.Wrap(op, err)
		}
		t.Constraints[i] = parsed.String()
	}
	if err := checkPlacement(v, op, spec); err != nil {
		return err
	}
	t.StopGraceNs = cmp.Or(t.StopGraceNs, int64(warden.StopGraceDefault))
	t.Zone = cmp.Or(t.Zone, warden.DefaultZone)
	if v.Zone(t.Zone) == nil {
		return noZone(op, t.Zone)
	}
	if err := needsConfigs(v, op, len(t.Configs) > 0); err != nil {
		return err
	}
	for _, kind := range []api.Kind{api.Kind_KIND_SECRET, api.Kind_KIND_CONFIG} {
		if err := resolveFiles(v, op, t, kind, now == nil); err != nil {
			return err
		}
	}
	if t.Network != nil || len(spec.Ports) > 0 || spec.EndpointMode != api.EndpointMode_ENDPOINT_MODE_UNSPECIFIED {
		if err := needsNetworks(op, v.ApplyVersion()); err != nil {
			return err
		}
	}
	if t.Container != nil || t.Health != nil || t.Resources.GetLimitPids() != 0 || len(t.Mounts) > 0 {
		if err := needsContainers(op, v.ApplyVersion()); err != nil {
			return err
		}
	}
	if err := resolveNetworks(v, op, t); err != nil {
		return err
	}
	if slices.ContainsFunc(spec.Ports, func(p *api.PortConfig) bool {
		return p.Protocol == api.Protocol_PROTOCOL_UDP && p.Published == warden.PassPort
	}) {
		return warden.Hint(warden.Errorf(warden.CodeInUse, op, "port %d/udp is taken: the nodes use it for the traffic between them", warden.PassPort), "choose another port")
	}
	if d := time.Duration(t.RestartDelayNs); d > warden.RestartDelayMax && d <= warden.RestartPauseMax && v.ApplyVersion() < 2 {
		return upgradeFirst(op, "the restart delay can be at most %s until all managers are upgraded, not %s", warden.RestartDelayMax, d)
	}
	rules := max(1, v.ApplyVersion())
	if err := taskspec.Check(t.Values(rules)); err != nil {
		return warden.Recode(warden.CodeInvalid, op, err)
	}
	if rules < warden.GatewayVersion && t.Values(rules).Container.NamesNode() {
		return upgradeFirst(op, "older managers would give tasks with %s to nodes that do not know it", taskspec.HostGateway)
	}
	var has *taskspec.Spec
	if now != nil {
		has = new(now.Values(rules))
	}
	if err := taskspec.CheckAsked(t.Values(rules), has); err != nil {
		return warden.Wrap(op, err)
	}
	if n := proto.Size(t); n > specMax {
		return warden.Hint(warden.Errorf(warden.CodeTooLarge, op, "the task spec has %d bytes; the limit is %d", n, specMax),
			"put large values into the image, or into secrets or configs, not into environment variables")
	}
	return nil
}

// checkPolicies refuses what older managers would ignore of how tasks are replaced, and what contradicts itself.
func checkPolicies(v *store.View, op string, spec *api.ServiceSpec) error {
	plain := func(p *api.UpdatePolicy) bool {
		return p.GetFailureAction() == 0 && p.GetMonitorNs() == 0 && p.GetMaxFailureRatio() == 0 && p.GetOrder() == 0
	}
	if v.ApplyVersion() < warden.ContainersVersion && (spec.Rollback != nil || spec.Task.RestartWindowNs != 0 || !plain(spec.Update) || spec.Mode.Word() != taskspec.ModeReplicated) {
		return upgradeFirst(op, "older managers would ignore its mode, or how it is to be updated, rolled back and restarted")
	}
	if spec.Task.KeepsVolumes() && (spec.Update.GetOrder() == api.UpdateOrder_UPDATE_ORDER_START_FIRST || spec.Rollback.GetOrder() == api.UpdateOrder_UPDATE_ORDER_START_FIRST) {
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "its tasks have volumes, so the old task must stop before the new one starts"), "use the order stop-first")
	}
	return nil
}

// fileMode returns the mode of a secret's or config's file where none is asked for. An ordinary image starts as root and reads its secrets as whom it
// changes to; nobody but the task sees them.
func fileMode(t *api.TaskSpec, kind api.Kind) uint32 {
	if kind == api.Kind_KIND_CONFIG || t.GetContainer().GetConfinement() == api.Confinement_CONFINEMENT_ORDINARY {
		return 0o444
	}
	return 0o400
}

// resolveOnChange gives what a new version does to running tasks its one spelling, and refuses what it could not do.
func resolveOnChange(v *store.View, op, noun string, ref *api.SecretReference) error {
	if ref.OnChange == api.OnChange_ON_CHANGE_RESTART { // as specs have it that do not ask
		ref.OnChange = api.OnChange_ON_CHANGE_UNSPECIFIED
	}
	ref.Signal = taskspec.SignalName(ref.Signal)
	switch {
	case ref.OnChange == api.OnChange_ON_CHANGE_UNSPECIFIED && ref.Signal == "":
	case v.ApplyVersion() < warden.ContainersVersion:
		return upgradeFirst(op, "older managers would ignore on-change of %s %q", noun, ref.SecretName)
	case ref.Version != 0:
		return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%s %q is pinned to version %d, which never changes, so on-change has no meaning", noun, ref.SecretName, ref.Version),
			"leave out on-change, or the version")
	}
	return nil
}

// resolveFiles finds each secret or config, and the version that is pinned or current, where it may enter the service's zone (I6).
func resolveFiles(v *store.View, op string, t *api.TaskSpec, kind api.Kind, creates bool) error {
	noun, refs, dir, bytesMax := store.Noun(kind), t.Secrets, "", uint64(warden.TaskSecretsMax)
	if kind == api.Kind_KIND_CONFIG {
		refs, dir, bytesMax = t.Configs, "/", warden.TaskConfigsMax
	}
	if len(refs) > warden.SecretRefsMax {
		return warden.Errorf(warden.CodeInvalid, op, "%d %ss; the limit is %d", len(refs), noun, warden.SecretRefsMax)
	}
	known := func(zone string) bool { return v.Zone(zone) != nil }
	total := uint64(0)
	for _, ref := range refs {
		id, err := v.Resolve(kind, cmp.Or(ref.SecretName, ref.SecretId))
		if err != nil {
			return warden.Wrap(op, err)
		}
		file := v.File(id)
		if err := noLogin(op+": secret "+file.Name, file); err != nil {
			return err
		}
		if d := policy.SecretMayEnter(file.Zones, t.Zone, known); !d.Allow {
			verb := "update"
			if creates {
				verb = "create"
			}
			return warden.Hint(warden.Errorf(warden.CodeWrongZone, op, "%s %q: %s", noun, file.Name, d.Reason),
				fmt.Sprintf("%s the service with a --zone that the %s may enter (%s), or use another %[2]s", verb, noun, strings.Join(file.Zones, ", ")))
		}
		ref.SecretId, ref.SecretName = id, file.Name
		if err := resolveOnChange(v, op, noun, ref); err != nil {
			return err
		}
		n := cmp.Or(ref.Version, file.CurrentVersion)
		version := v.FileVersion(id, n)
		if version == nil {
			return warden.Hint(warden.Errorf(warden.CodeNotFound, op, "%s %q has no version %d", noun, file.Name, n),
				fmt.Sprintf("see `wardenctl %s inspect %s`; without a version the service follows the current one", noun, file.Name))
		}
		total += version.SizeBytes
		ref.Target, ref.Mode = cmp.Or(ref.Target, dir+file.Name), cmp.Or(ref.Mode, fileMode(t, kind))
	}
	if total > bytesMax {
		return warden.Errorf(warden.CodeInvalid, op, "its %ss have %d bytes together; the limit is %d", noun, total, bytesMax)
	}
	return nil
}
