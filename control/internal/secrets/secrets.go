// Package secrets handles the calls about secrets, configs and registry logins, and checks
// templates. It seals each secret value before the value enters a command.
package secrets

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/guarded"
	"warden/control/internal/lookup"
	"warden/control/internal/report"
	"warden/internal/namelist"
	"warden/policy"
	"warden/secrets"
	"warden/store"
)

// Secrets and configs share their handlers, because they differ only in how their values are
// handled. The call's rule tells a handler whether it works on a secret or on a config.

func CreateConfig(ctx context.Context, s *core.Call, r *api.CreateSecretRequest) (*api.ChangeReply, error) {
	return CreateSecret(ctx, s, r)
}

// CreateSecret stores a given or generated value as version 1. The value of a secret is sealed
// under a data key of its own, and is in no reply, log or error.
func CreateSecret(ctx context.Context, s *core.Call, r *api.CreateSecretRequest) (*api.ChangeReply, error) {
	kind := s.Kind()
	noun := store.Noun(kind)
	if err := warden.CheckNameAnyCase(noun, r.Name); err != nil {
		return nil, err
	}
	op := "creating " + noun + " " + r.Name
	if err := checkFirstValue(op, kind, r); err != nil {
		return nil, err
	}
	if len(r.Zones) > warden.ZonesMax {
		return nil, warden.Errorf(warden.CodeTooLarge, op, "%d zones; the limit is %d", len(r.Zones), warden.ZonesMax)
	}
	if err := lookup.CheckLabels(op, r.Labels); err != nil {
		return nil, err
	}
	id := s.Request.NewID(s.ClusterID, kind)
	zones, err := s.ZonesFor(slices.Compact(slices.Sorted(slices.Values(r.Zones))))
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	reply, err := s.Alter(ctx, func(v *store.View) (core.Change, error) {
		record := &api.Secret{Id: id, Name: r.Name, Labels: r.Labels, Zones: zones,
			CurrentVersion: 1, Config: kind == api.Kind_KIND_CONFIG, TemplateDriver: r.TemplateDriver,
			ZonesImplied: r.ZonesImplied}
		if err := s.GuardValue(v, record, r.GuardedVersion, r.Data, "create"); err != nil {
			return core.Change{}, warden.Wrap(op, err)
		}
		if err := checkTemplate(op, record, r.Data); err != nil {
			return core.Change{}, err
		}
		c, err := core.Create(v, op, r.Name, record)
		if err != nil || c.Already != nil {
			return c, err
		}
		if err := warden.Wrap(op, v.CheckCase(kind, r.Name)); err != nil {
			return c, err
		}
		// Logins get their own message, because lists of secrets do not show them.
		if now := v.FileByName(kind, r.Name); now.GetLogin() != nil {
			return c, warden.Hint(warden.Errorf(warden.CodeExists, op, "the login for registry %s has this name", now.Login.Registry),
				"choose another name")
		} else if now != nil {
			return c, warden.Hint(warden.Errorf(warden.CodeExists, op, "a %s with this name exists", noun),
				"choose another name; removing that "+noun+" would destroy its values")
		}
		for _, z := range zones {
			if v.Zone(z) == nil {
				return c, lookup.NoZone(op, z)
			}
		}
		if err := setPeriod(v, op, record, r.RotateEveryNs, r.Generate != nil); err != nil {
			return c, err
		}
		if r.AwaitsJob {
			record.CurrentVersion = 0
			return c, nil
		}
		value, err := newValue(v, op, record, r.Data, r.Generate)
		if err != nil {
			return c, err
		}
		defer clear(value)
		version, err := seal(v, record, record.CurrentVersion, value)
		if err != nil {
			return c, warden.Wrap(op, err)
		}
		c.Ops = append(c.Ops, store.Put(version, 0))
		return c, warden.Wrap(op, checkReturn(s, &c, v, record, value))
	})
	if err != nil {
		return nil, err
	}
	reply.Warnings = append(reply.Warnings, stolenValueWarnings(s.Seen(), id)...)
	return reply, nil
}

// seal returns a new version of a secret or config. It encrypts a secret's value under the
// cluster's keyset, and leaves a config's value in plain text. The caller may then wipe data.
func seal(v *store.View, of *api.Secret, version uint64, data []byte) (*api.SecretVersion, error) {
	sv := &api.SecretVersion{Id: store.SecretVersionID(of.Id, version), SecretId: of.Id, Version: version, SizeBytes: uint64(len(data))}
	if of.Config {
		sv.Data, sv.Config = bytes.Clone(data), true
		return sv, nil
	}
	cluster := v.Cluster()
	ks, err := parseKeyset(cluster.Keyset)
	if err != nil {
		return nil, err
	}
	sv.KeysetGeneration = cluster.KeysetGeneration
	if !of.Guarded {
		sv.NotAfterNs, sv.Leaf = notAfter(data), leafOf(data)
	}
	sv.Ciphertext, sv.WrappedKey, err = secrets.SealVersion(ks, cluster.Id, of.Id, version, data)
	return sv, err
}

func RotateConfig(ctx context.Context, s *core.Call, r *api.RotateSecretRequest) (*api.RotateSecretReply, error) {
	return RotateSecret(ctx, s, r)
}

// RotateSecret stores a value as the next version and makes it the current one, in one command. The
// orchestrator replaces the tasks of the services that follow it, or has their nodes replace the
// file; services that pin a version keep that. The value of a secret is in no reply, log or error.
func RotateSecret(ctx context.Context, s *core.Call, r *api.RotateSecretRequest) (*api.RotateSecretReply, error) {
	kind := s.Kind()
	op := "rotating " + store.Noun(kind) + " " + r.Reference
	if r.Revoked != 0 {
		return confirmRevoked(ctx, s, r)
	}
	if r.Job != nil {
		return requestRound(ctx, s, op, r)
	}
	if err := checkSource(op, kind, r.Data, r.Generate); err != nil {
		return nil, err
	}
	unscheduled := false
	full := "" // the secret's ID, if it has reached the limit of versions
	var planned core.Change
	done, err := s.Alter(ctx, func(v *store.View) (core.Change, error) {
		c := s.ChangeOf(r.Reference)
		id, err := v.Resolve(kind, r.Reference)
		if err != nil {
			return c, err
		}
		now := v.File(id)
		next := api.Clone(now)
		next.CurrentVersion++
		c.ID, c.Name = id, now.Name
		if err := s.Authorise(v, store.Put(next, now.Meta.Version)); err != nil {
			return c, warden.Wrap(op, err)
		}
		if err := NoLogin(op, now); err != nil {
			return c, err
		}
		if err := s.GuardValue(v, next, r.GuardedVersion, r.Data, "rotate"); err != nil {
			return c, warden.Wrap(op, err)
		}
		if r.Generate != nil {
			err = mayGenerate(v, op, now)
		}
		if err == nil {
			err = keepForm(v, op, now, r)
		}
		if err == nil && r.RotateEveryNs != nil {
			err = setPeriod(v, op, next, *r.RotateEveryNs, r.Generate != nil)
		}
		if err != nil {
			return c, err
		}
		unscheduled = r.Generate == nil && now.RotateEveryNs != 0
		next.RotatedByHand = !r.ByDeploy && now.Labels[api.StackLabel] != ""
		if err := addVersion(s.Guards(), &c, v, op, next, r.Data, r.Generate); err != nil {
			if len(v.SecretVersions(id)) >= warden.SecretVersionsMax {
				full = id
			}
			return c, err
		}
		if err := checkReturn(s, &c, v, next, r.Data); err != nil {
			return c, warden.Wrap(op, err)
		}
		planned = c
		return c, nil
	})
	// An earlier run of this call may have created the last version, and its reply was lost.
	if err != nil && full != "" {
		if res := s.Request.Effect(s.Seen()); res != nil {
			done, err = &api.ChangeReply{Id: full, Index: res.Index}, nil
		}
	}
	if err != nil {
		return nil, err
	}
	v := s.Seen()
	version := rotatedAt(v, done.Id, done.Index)
	if version == 0 {
		return nil, core.DoneBefore(done.Index, nil)
	}
	reply := rotation(v, done.Id, version, done.Index)
	if reply.PrunedVersion, reply.Unscheduled = removedVersion(v, planned.Pruned), unscheduled; reply.PrunedVersion != 0 {
		reply.PrunedFurther = planned.PrunedFurther
	}
	reply.Job = makerOf(v, v.File(done.Id)).GetSpec().GetName()
	reply.Warnings = leftByRotation(v, v.Secret(done.Id))
	return reply, nil
}

// addVersion checks data as the value of next's current version, which does not exist yet. It gives
// c the operations that store next and the version, and that make room for the version. If asked is
// set, it generates the value instead. It sets or clears next.Recipe.
func addVersion(guards guarded.Checker, c *core.Change, v *store.View, op string, next *api.Secret, data []byte, asked *api.SecretRecipe) error {
	data, err := newValue(v, op, next, data, asked)
	if err != nil {
		return err
	}
	defer clear(data)
	now := v.File(next.Id)
	if c.Pruned, err = versionToPrune(guards, v, op, now); err != nil {
		return err
	}
	if err := mayRotate(v, op, now, uint64(len(data))); err != nil {
		return err
	}
	if err := checkNextVersion(v, op, now, data); err != nil {
		return err
	}
	version, err := seal(v, next, next.CurrentVersion, data)
	if err != nil {
		return warden.Wrap(op, err)
	}
	c.Ops = []*api.Operation{store.Put(next, now.Meta.Version)}
	pruned := versionsOverQuota(guards, v, now, version, c.Pruned)
	if c.Pruned != nil {
		pruned = slices.Insert(pruned, 0, c.Pruned)
	}
	for i, old := range pruned {
		c.Ops, c.Pruned, c.PrunedFurther = append(c.Ops, store.Delete(old)), pruned[0], uint32(i)
	}
	c.Ops = append(c.Ops, store.Put(version, 0))
	return nil
}

// rotation describes a new version of a secret or config. It names the services that get the
// version, and those that an automatic rollback has pinned to an older one.
func rotation(v *store.View, id string, version, index uint64) *api.RotateSecretReply {
	reply := &api.RotateSecretReply{Id: id, Index: index, Version: version, PassedOver: passedOver(v, v.File(id))}
	for sv := range v.ServicesBySecret(id) {
		switch {
		case sv.Wanted() == 0 || !follows(sv, id):
		case slices.ContainsFunc(sv.Spec.Task.Files(), func(r *api.SecretReference) bool {
			return r.SecretId == id && r.Version == 0 && !r.InPlace()
		}):
			if !sv.RunsOnce() { // Such a container gets the version at its next start.
				reply.Services = append(reply.Services, sv.Spec.Name)
			}
		default:
			reply.Refreshed = append(reply.Refreshed, sv.Spec.Name)
		}
	}
	slices.Sort(reply.Services)
	slices.Sort(reply.Refreshed)
	return reply
}

// rotatedAt returns the version of the secret that was created by the command at the given log
// index, or 0 if there is none.
func rotatedAt(v *store.View, secretID string, index uint64) uint64 {
	resealed := false
	for _, sv := range v.SecretVersions(secretID) {
		if sv.Meta.Index == index {
			return sv.Version
		}
		resealed = resealed || sv.Meta.Version > 1 && sv.Meta.Index > index
	}
	// Resealing has changed the index of the version that was created. Only a repeated call gets
	// here, so the current version is taken to be that version.
	if resealed {
		return v.File(secretID).GetCurrentVersion()
	}
	return 0
}

// mayRotate refuses a rotation if a service that follows the secret or config could not receive the
// new value, because of its zone or the size limit.
func mayRotate(v *store.View, op string, secret *api.Secret, size uint64) error {
	noun, bytesMax := lookup.NounOf(secret), uint64(warden.TaskSecretsMax)
	if secret.Config {
		bytesMax = warden.TaskConfigsMax
	}
	for sv := range v.ServicesBySecret(secret.Id) {
		if !follows(sv, secret.Id) {
			continue
		}
		name, zone := sv.Spec.Name, sv.Spec.Task.Zone
		if d := policy.SecretMayEnter(secret.Zones, zone, v.Declared); !d.Allow {
			return warden.Hint(warden.Errorf(warden.CodeWrongZone, op, "service %s follows this %s in zone %q: %s", name, noun, zone, d.Reason),
				fmt.Sprintf("move the service to a zone that the %[1]s may enter, or remove the %[1]s from the service, with `wardenctl service update`",
					noun))
		}
		total := uint64(0)
		refs := sv.Spec.Task.Secrets
		if secret.Config {
			refs = sv.Spec.Task.Configs
		}
		for _, ref := range refs {
			if ref.Version == 0 && ref.SecretId == secret.Id {
				total += size
			} else {
				total += v.FileVersion(ref.SecretId, cmp.Or(ref.Version, v.File(ref.SecretId).GetCurrentVersion())).GetSizeBytes()
			}
		}
		if total > bytesMax {
			return warden.Hint(warden.Errorf(warden.CodeTooLarge, op,
				"service %s follows this %[2]s, and its %[2]ss would have %[3]d bytes together; the limit is %[4]d", name, noun, total, bytesMax),
				fmt.Sprintf("give a shorter value, or pin the service first: `wardenctl service update --%[1]s-rm %[2]s --%[1]s-add %[2]s@%[3]d %[4]s`",
					noun, secret.Name, secret.CurrentVersion, name))
		}
	}
	return nil
}

// follows reports whether a service takes whatever version of the secret or config is current.
func follows(sv *api.Service, secretID string) bool {
	return slices.ContainsFunc(sv.Spec.Task.Files(), func(r *api.SecretReference) bool { return r.SecretId == secretID && r.Version == 0 })
}

func RemoveSecret(ctx context.Context, s *core.Call, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return removeFile(ctx, s, api.Kind_KIND_SECRET_VERSION, r)
}

func RemoveConfig(ctx context.Context, s *core.Call, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	return removeFile(ctx, s, api.Kind_KIND_CONFIG_VERSION, r)
}

// removeFile removes a secret or config and all its versions, or with "NAME@VERSION" that version.
// It refuses while a service or task uses the object, and names the users. A stopping task blocks
// the removal of the version that it uses, but not of the whole secret or config. The way back of
// an unfinished update only causes a warning, because a stolen value must be removable.
func removeFile(ctx context.Context, s *core.Call, versions api.Kind, r *api.ReferenceRequest) (*api.ChangeReply, error) {
	op := "removing " + store.Noun(s.Kind()) + " " + r.Reference
	name, n, err := CutVersion(op, r.Reference)
	if err != nil {
		return nil, err
	}
	kind := versions
	if n == 0 {
		kind = s.Kind()
	}
	var warnings []string
	reply, err := s.RemoveFound(ctx, kind, r.Reference, func(v *store.View) (string, error) {
		if n == 0 {
			id, err := v.Resolve(kind, r.Reference)
			if err == nil {
				warnings = lostWaysBack(v, v.File(id), 0)
			}
			return id, err
		}
		version, err := FindVersion(v, op, s.Kind(), name, n)
		if err != nil {
			return "", err
		}
		if err := s.Owns(v, version); err != nil {
			return "", warden.Wrap(op, err)
		}
		warnings = lostWaysBack(v, v.File(version.SecretId), n)
		return version.Id, mayRemove(v, op, v.File(version.SecretId), n)
	})
	if err == nil {
		reply.Warnings = append(reply.Warnings, warnings...)
	}
	return reply, err
}

// CutVersion parses NAME or NAME@VERSION. It returns version 0 for NAME alone.
func CutVersion(op, ref string) (name string, version uint64, err error) {
	name, number, one := strings.Cut(ref, "@")
	if !one {
		return name, 0, nil
	}
	version, err = strconv.ParseUint(number, 10, 64)
	if err != nil || version == 0 || strconv.FormatUint(version, 10) != number {
		return "", 0, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "%q is not a version", warden.Clip(number)),
			"write NAME@VERSION, such as db@3")
	}
	return name, version, nil
}

// FindVersion returns a version of a secret or config. Version 0 means the current version.
func FindVersion(v *store.View, op string, kind api.Kind, ref string, version uint64) (*api.SecretVersion, error) {
	id, err := v.Resolve(kind, ref)
	if err != nil {
		return nil, err
	}
	of := v.File(id)
	version = cmp.Or(version, of.CurrentVersion)
	if found := v.FileVersion(id, version); found != nil {
		return found, nil
	}
	return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, op, "%s %q has no version %d", store.Noun(kind), of.Name, version),
		fmt.Sprintf("see `wardenctl %s inspect %s`", store.Noun(kind), of.Name))
}

// mayRemove refuses to remove a version that is in use. The hint names the users and says how to
// free the version.
func mayRemove(v *store.View, op string, secret *api.Secret, version uint64) error {
	noun := lookup.NounOf(secret)
	if secret.CurrentVersion == version {
		return warden.Hint(warden.Errorf(warden.CodeInUse, op, "it is the current version"),
			fmt.Sprintf("rotate the %[1]s first: `wardenctl %[1]s rotate %[2]s FILE`; or destroy all its versions: `wardenctl %[1]s rm %[2]s`",
				noun, secret.Name))
	}
	// Without this version, a later eviction would not notice that the node had it.
	if maker := makerOf(v, secret); version == secret.CurrentVersion-1 && maker.GetSpec().GetTask().GetMakes().GetSeed() != "" {
		return warden.Hint(warden.Errorf(warden.CodeInUse, op, "the outside system accepts this value until the next round of job %s", maker.Spec.Name),
			"run `wardenctl secret rotate --job "+secret.Name+"` first")
	}
	for _, u := range SecretUses(v, []*api.Secret{secret}) {
		if u.Version != version || len(u.Services) == 0 && u.Tasks == 0 {
			continue
		}
		var who, frees []string
		if len(u.Services) > 0 {
			who = append(who, "pinned by "+report.Some(u.Services))
			frees = append(frees,
				fmt.Sprintf("`wardenctl service update --%[1]s-rm %[2]s --%[1]s-add %[2]s SERVICE` lets a service follow the %[1]s",
					noun, secret.Name))
		}
		if u.Tasks > 0 {
			held := namelist.Plural(int(u.Tasks), "task that has not ended", "tasks that have not ended")
			who = append(who, "held by "+held)
			if len(u.Services) == 0 {
				frees = append(frees, "wait until these tasks are replaced: `wardenctl service ls` shows the progress")
			}
		}
		return warden.Hint(warden.Errorf(warden.CodeInUse, op, "it is in use: %s", strings.Join(who, ", ")), strings.Join(frees, "; "))
	}
	return nil
}

// SecretUses returns the users of each version of the given secrets or configs. The result lists
// the secrets in the given order, and the versions of each secret oldest first.
func SecretUses(v *store.View, of []*api.Secret) []*api.SecretUse {
	var all []*api.SecretUse
	for _, s := range of {
		uses := map[uint64]*api.SecretUse{}
		for _, sv := range v.SecretVersions(s.Id) {
			u := &api.SecretUse{SecretId: s.Id, Version: sv.Version, CreatedNs: sv.Meta.CreatedNs,
				SizeBytes: sv.SizeBytes, Current: sv.Version == s.CurrentVersion}
			uses[sv.Version], all = u, append(all, u)
		}
		for sv := range v.ServicesBySecret(s.Id) {
			for _, n := range VersionsOf(s, sv.Spec.GetTask()) {
				if u := uses[n]; u != nil {
					u.Services = append(u.Services, sv.Spec.Name)
				}
			}
		}
		for t := range v.TasksBySecret(s.Id) {
			if t.Status.GetState().Ended() {
				continue
			}
			for _, n := range VersionsOf(s, t.Spec) {
				if u := uses[n]; u != nil {
					u.Tasks++
				}
			}
		}
		for _, u := range uses {
			slices.Sort(u.Services)
		}
	}
	return all
}

// VersionsOf returns the distinct versions of the secret or config that a spec uses.
func VersionsOf(s *api.Secret, spec *api.TaskSpec) []uint64 {
	var out []uint64
	for _, r := range spec.Files() {
		if n := cmp.Or(r.Version, s.CurrentVersion); r.SecretId == s.Id && !slices.Contains(out, n) {
			out = append(out, n)
		}
	}
	return out
}

// SecretUsers summarises a secret's users for a list. Because there may be many tasks, it scans
// them only if no service uses the secret.
func SecretUsers(v *store.View, s *api.Secret) *api.SecretUsers {
	u := &api.SecretUsers{Versions: uint32(len(v.SecretVersions(s.Id)))}
	services := slices.Collect(v.ServicesBySecret(s.Id))
	if maker := makerOf(v, s); maker != nil && !slices.ContainsFunc(services, func(sv *api.Service) bool { return sv.Id == maker.Id }) {
		services = append(services, maker)
	}
	for _, sv := range services {
		u.Services++
		at, _ := slices.BinarySearch(u.Names, sv.Spec.GetName())
		u.Names = slices.Insert(u.Names, at, sv.Spec.GetName())
		u.Names = u.Names[:min(len(u.Names), api.SecretNamesMax)]
	}
	if u.Services > 0 {
		return u
	}
	for t := range v.TasksBySecret(s.Id) {
		if !t.Status.GetState().Ended() {
			u.Tasks += uint32(len(VersionsOf(s, t.Spec)))
		}
	}
	return u
}
