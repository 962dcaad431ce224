package state

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/secrets/recipe"
	"warden/taskspec"
)

// The rules in this file apply to both secrets and configs, which share their message types. The
// argument kind says whether a record is a secret, a config, or a version of either.

func ruleSecret(x *tx, kind api.Kind, old, next *api.Secret) error {
	noun := Noun(kind)
	if kind != secretKind(next.GetConfig()) {
		return errMixed
	}
	if err := cmp.Or(checkID("the "+noun+"'s ID", next.GetId()), warden.CheckLabels("labels", next.GetLabels())); err != nil {
		return err
	}
	if len(next.GetZones()) > warden.ZonesMax {
		return warden.Errorf(warden.CodeTooLarge, "", "%d zones; the limit is %d", len(next.GetZones()), warden.ZonesMax)
	}
	seen := map[string]bool{}
	for _, z := range next.GetZones() {
		if seen[z] {
			return invalid("zone %s is listed twice", warden.Clip(z))
		}
		seen[z] = true
		if err := zoneExists(x, z); err != nil {
			return err
		}
	}
	if x.version() >= warden.ContainersVersion {
		if err := ruleLogin(x, kind, old, next); err != nil {
			return err
		}
	}
	if err := cmp.Or(ruleTemplateDriver(x, old, next), ruleRecipe(x, old, next), ruleRenewal(x, old, next)); err != nil {
		return err
	}
	x.after = append(x.after, func(x *tx) error {
		current := as[*api.Secret](x.find(kind, next.GetId()))
		if v := current.GetCurrentVersion(); v != 0 && x.find(versionsOf(kind), SecretVersionID(next.GetId(), v)) == nil {
			return refusePut(kind, next.GetId(), warden.Errorf(warden.CodeNotFound, "", "its current version %d does not exist", v))
		}
		return nil
	})
	if old == nil {
		if x.find(secretKind(!next.GetConfig()), next.GetId()) != nil {
			return errMixed
		}
		return cmp.Or(x.unique(kind, next.GetName()), x.room(kind, warden.SecretsMax))
	}
	switch {
	case old.GetName() != next.GetName():
		return invalid("the name of a %s never changes", noun)
	case next.GetCurrentVersion() < old.GetCurrentVersion():
		// A version number must never be reused, because exposures refer to it.
		return invalid("the current version cannot decrease")
	case next.GetCurrentVersion() > old.GetCurrentVersion():
		x.after = append(x.after, func(x *tx) error { return checkUsersOfCurrent(x, kind, next.GetId()) })
		updateUsersOfCurrent(x, next.GetId())
		tryLogin(x, next)
	}
	return nil
}

// ruleRecipe checks the recipe of a generated secret. A recipe describes the current version, so it
// changes only together with that version.
func ruleRecipe(x *tx, old, next *api.Secret) error {
	switch {
	case x.version() < warden.GenerateVersion:
		return nil
	case old != nil && old.GetCurrentVersion() == next.GetCurrentVersion() && !proto.Equal(old.GetRecipe(), next.GetRecipe()):
		return invalid("the recipe changes only with a new version")
	case next.GetRecipe() == nil:
		return nil
	case next.GetConfig() || next.GetLogin() != nil || next.GetTemplateDriver() != "":
		return invalid("a config, a registry login or a template cannot be generated")
	}
	return recipe.Check(next.GetRecipe())
}

// ruleLogin checks that a login for a registry is named after the registry. It also prevents an
// existing secret from gaining, losing or changing its registry.
func ruleLogin(x *tx, kind api.Kind, old, next *api.Secret) error {
	l := next.GetLogin()
	sameKind := (old.GetLogin() == nil) == (l == nil)
	sameRegistry := old.GetLogin().GetRegistry() == l.GetRegistry()
	if old != nil && (!sameKind || !sameRegistry) {
		return invalid("an existing %s cannot become a registry login, stop being one, or change its registry", Noun(kind))
	}
	if l == nil {
		return nil
	}
	host, err := taskspec.RegistryHost(l.GetRegistry())
	isHost := err == nil && host == l.GetRegistry()
	if !isHost || !loginNamed(x, next) || next.GetConfig() {
		return invalid("the login for registry %s must be a secret that is named after the registry's host", warden.Clip(l.GetRegistry()))
	}
	if x.version() >= warden.ZoneLoginsVersion {
		x.after = append(x.after, func(x *tx) error { return oneLoginPerZone(x, l.GetRegistry()) })
	}
	return warden.CheckText("the user of the registry", l.GetUser(), warden.LabelValueMax)
}

// firstLogin returns the login that has the registry's name, or nil if there is none.
func firstLogin(txn source, registry string) *api.Secret {
	s := first[*api.Secret](txn, api.Kind_KIND_SECRET, byName, taskspec.LoginName(registry))
	if s.GetLogin().GetRegistry() != registry {
		return nil
	}
	return s
}

// loginForImage returns the login that a node in the zone gets for pulling the image, or nil if
// there is none.
func loginForImage(x *tx, image, zone string) *api.SecretReference {
	registry := taskspec.Registry(image)
	if registry == "" {
		return nil
	}
	s := api.LoginOfZone(loginsOf(x.txn, registry), zone)
	if s == nil {
		return nil
	}
	return &api.SecretReference{SecretId: s.GetId(), SecretName: s.GetName(), Version: s.GetCurrentVersion()}
}

// secretKind returns KIND_CONFIG if config is true, and KIND_SECRET otherwise.
func secretKind(config bool) api.Kind {
	if config {
		return api.Kind_KIND_CONFIG
	}
	return api.Kind_KIND_SECRET
}

// errMixed refuses a secret that is stored as a config, and the reverse. The distinction matters
// because the values of configs are not confidential.
var errMixed = invalid("a secret cannot be used as a config, nor a config as a secret")

// usersOfCurrent returns the services that use the current version of the secret or config instead
// of a pinned version.
func usersOfCurrent(x *tx, secretID string) []*api.Service {
	return slices.DeleteFunc(list[*api.Service](x.txn, api.Kind_KIND_SERVICE, bySecret, secretID), func(s *api.Service) bool {
		return !usesCurrent(s, secretID)
	})
}

// usesCurrent reports whether the service uses the current version of the secret or config.
func usesCurrent(s *api.Service, secretID string) bool {
	return slices.ContainsFunc(s.GetSpec().GetTask().Files(), func(r *api.SecretReference) bool {
		return r.GetSecretId() == secretID && r.GetVersion() == 0
	})
}

// checkUsersOfCurrent refuses a new current version of a secret or config if a service that follows
// it could not use that version.
func checkUsersOfCurrent(x *tx, kind api.Kind, secretID string) error {
	for _, s := range usersOfCurrent(x, secretID) {
		t := s.GetSpec().GetTask()
		if err := filesMayEnter(x, t, t.GetZone()); err != nil {
			return warden.Wrap("putting "+Noun(kind)+" "+secretID+", which service "+s.GetSpec().GetName()+" follows", err)
		}
	}
	return nil
}

func ruleDeleteSecret(x *tx, kind api.Kind, old *api.Secret) error {
	services := list[*api.Service](x.txn, api.Kind_KIND_SERVICE, bySecret, old.GetId())
	if x.version() >= warden.RoundsVersion && !old.GetConfig() {
		maker := makerOf(x.txn, old.GetName())
		if maker != nil && !slices.Contains(services, maker) {
			services = append(services, maker)
		}
	}
	if err := release(x, services, list[*api.Task](x.txn, api.Kind_KIND_TASK, bySecret, old.GetId())); err != nil {
		return err
	}
	current := as[*api.SecretVersion](x.find(versionsOf(kind), SecretVersionID(old.GetId(), old.GetCurrentVersion())))
	for _, v := range list[*api.SecretVersion](x.txn, versionsOf(kind), bySecret, old.GetId()) {
		x.remove(versionsOf(kind), v)
	}
	rememberRemoved(x, old, current)
	forget := func(x *tx) error {
		forgetExposures(x, list[*api.Exposure](x.txn, api.Kind_KIND_EXPOSURE, bySecret, old.GetId()))
		return nil
	}
	if x.version() >= warden.MakerLoginsVersion {
		x.after = append(x.after, forget) // Some exposures stay until the secret is gone.
	}
	return forget(x)
}

// secretUsers names the users of one version of a secret or config: the services that pin the
// version, and the tasks that use it and have not ended. A stopping task counts, so that operators
// can take the removal of an old version as proof that no program works with its value.
func secretUsers(x *tx, secretID string, version uint64) []string {
	uses := func(spec *api.TaskSpec) bool {
		return slices.ContainsFunc(spec.Files(), func(r *api.SecretReference) bool {
			return r.GetSecretId() == secretID && r.GetVersion() == version
		})
	}
	var users []string
	for _, s := range list[*api.Service](x.txn, api.Kind_KIND_SERVICE, bySecret, secretID) {
		if uses(s.GetSpec().GetTask()) {
			users = append(users, "service "+s.GetSpec().GetName())
		}
	}
	for _, t := range list[*api.Task](x.txn, api.Kind_KIND_TASK, bySecret, secretID) {
		if uses(t.GetSpec()) && !t.GetStatus().GetState().Ended() {
			users = append(users, fmt.Sprintf("task %s.%d", t.GetServiceName(), t.GetSlot()))
		}
	}
	return users
}

func ruleSecretVersion(x *tx, kind api.Kind, old, next *api.SecretVersion) error {
	of := secretKind(next.GetConfig())
	if kind != versionsOf(of) {
		return errMixed
	}
	if err := checkSecretVersion(next); err != nil {
		return err
	}
	if c := x.cluster(); c != nil && !next.GetConfig() && next.GetKeysetGeneration() != c.GetKeysetGeneration() {
		// A rotation has just replaced the key that sealed the value, and will soon drop that key.
		// The proposer must seal the value again.
		return warden.Errorf(warden.CodeConflict, "", "the value is sealed under generation %d of the keyset, which was replaced", next.GetKeysetGeneration())
	}
	if old != nil { // the version was resealed with a newer keyset
		if next.GetKeysetGeneration() < old.GetKeysetGeneration() {
			return invalid("generations cannot decrease")
		}
		return frozen(old, next, func(c *api.SecretVersion) {
			c.WrappedKey, c.KeysetGeneration = old.GetWrappedKey(), old.GetKeysetGeneration()
		})
	}
	if x.find(of, next.GetSecretId()) == nil {
		return warden.Errorf(warden.CodeNotFound, "", "there is no %s %s", Noun(of), warden.Clip(next.GetSecretId()))
	}
	if x.version() >= warden.StolenValuesVersion {
		next.Supplied = !next.GetConfig() && x.maker == nil && as[*api.Secret](x.find(of, next.GetSecretId())).GetRecipe() == nil
	}
	if n := len(idsOf(x.txn, kind, bySecret, next.GetSecretId())); n >= warden.SecretVersionsMax {
		return warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "the %s has %d versions, which is the limit", Noun(of), n),
			"destroy unused versions: `wardenctl "+Noun(of)+" rm NAME@VERSION`")
	}
	x.after = append(x.after, func(x *tx) error {
		if current := as[*api.Secret](x.find(of, next.GetSecretId())); current.GetCurrentVersion() != next.GetVersion() {
			return refusePut(kind, next.GetId(), warden.Errorf(warden.CodeInvalid, "", "a new version must become the current one"))
		}
		return nil
	})
	return nil
}

func ruleDeleteSecretVersion(x *tx, kind api.Kind, old *api.SecretVersion) error {
	if err := inUse(secretUsers(x, old.GetSecretId(), old.GetVersion())); err != nil {
		return err
	}
	x.after = append(x.after, func(x *tx) error {
		if as[*api.Secret](x.find(secretKind(old.GetConfig()), old.GetSecretId())).GetCurrentVersion() == old.GetVersion() {
			return refuseDelete(x, kind, old.GetId(), warden.Errorf(warden.CodeInUse, "", "it is the current one"))
		}
		// A later version keeps the secret on the list of stolen values. A job's rounds can end
		// that entry, but they do not end a value from before the job.
		if s := as[*api.Secret](x.find(api.Kind_KIND_SECRET, old.GetSecretId())); old.GetSupplied() && makerOf(x.txn, s.GetName()) != nil {
			rememberRemoved(x, s, old)
		}
		forgetExposures(x, list[*api.Exposure](x.txn, api.Kind_KIND_EXPOSURE, bySecret, old.GetSecretId()))
		return nil
	})
	return nil
}

// filesMayEnter checks the secrets and configs that a task spec refers to. Each must exist in the
// referenced version and be allowed in the zone (invariant I6). Their total size must be within the
// limit for a task. Version 0 stands for the current version.
func filesMayEnter(x *tx, spec *api.TaskSpec, zone string) error {
	if err := mayEnter(x, api.Kind_KIND_SECRET, spec.GetSecrets(), zone, warden.TaskSecretsMax); err != nil || x.version() < warden.ContainersVersion {
		return err
	}
	return mayEnter(x, api.Kind_KIND_CONFIG, spec.GetConfigs(), zone, warden.TaskConfigsMax)
}

func mayEnter(x *tx, kind api.Kind, refs []*api.SecretReference, zone string, bytesMax uint64) error {
	noun, total := Noun(kind), uint64(0)
	for _, r := range refs {
		secret := as[*api.Secret](x.find(kind, r.GetSecretId()))
		n := r.GetVersion()
		if n == 0 {
			n = secret.GetCurrentVersion()
		}
		version := as[*api.SecretVersion](x.find(versionsOf(kind), SecretVersionID(r.GetSecretId(), n)))
		switch {
		case secret == nil || secret.GetName() != r.GetSecretName():
			return warden.Errorf(warden.CodeNotFound, "", "there is no %s %s (%s)", noun, warden.Clip(r.GetSecretName()), r.GetSecretId())
		case version == nil:
			return warden.Errorf(warden.CodeNotFound, "", "%s %s has no version %d", noun, secret.GetName(), n)
		case x.version() >= warden.ContainersVersion && secret.GetLogin() != nil:
			return invalid("secret %s is the login for registry %s and cannot be given to a task", secret.GetName(), secret.GetLogin().GetRegistry())
		case len(secret.GetZones()) > 0 && !slices.Contains(secret.GetZones(), zone):
			return warden.Errorf(warden.CodeWrongZone, "", "%s %s may not enter zone %s", noun, secret.GetName(), warden.Clip(zone))
		}
		total += version.GetSizeBytes()
	}
	if total > bytesMax {
		return warden.Errorf(warden.CodeTooLarge, "", "its %ss have %d bytes; the limit is %d", noun, total, bytesMax)
	}
	return nil
}

// checkResolved checks that each reference of a task names a specific version that exists. Once the
// task is stored, it prevents the removal of that version (see secretUsers).
func checkResolved(x *tx, spec *api.TaskSpec) error {
	if err := haveVersions(x, api.Kind_KIND_SECRET, spec.GetSecrets()); err != nil || x.version() < warden.ContainersVersion {
		return err
	}
	return haveVersions(x, api.Kind_KIND_CONFIG, spec.GetConfigs())
}

func haveVersions(x *tx, kind api.Kind, refs []*api.SecretReference) error {
	for _, r := range refs {
		if r.GetVersion() == 0 {
			return invalid("the reference to %s %s has no version", Noun(kind), warden.Clip(r.GetSecretName()))
		}
		if x.find(versionsOf(kind), SecretVersionID(r.GetSecretId(), r.GetVersion())) == nil {
			return warden.Errorf(warden.CodeNotFound, "", "%s %s has no version %d", Noun(kind), warden.Clip(r.GetSecretName()), r.GetVersion())
		}
	}
	return nil
}

// expose records that the task's node gets the secret version.
func expose(x *tx, t *api.Task, r *api.SecretReference) {
	id := ExposureID(t.GetNodeId(), r.GetSecretId(), r.GetVersion())
	next := &api.Exposure{Id: id, NodeId: t.GetNodeId(), SecretId: r.GetSecretId(), SecretName: r.GetSecretName(), Version: r.GetVersion(),
		FirstNs: x.now, LastNs: x.now, FirstTaskId: t.GetId()}
	old := x.find(api.Kind_KIND_EXPOSURE, id)
	if e := as[*api.Exposure](old); e != nil {
		next.FirstNs, next.FirstTaskId, next.Older, next.Registry = e.GetFirstNs(), e.GetFirstTaskId(), e.GetOlder(), e.GetRegistry()
	} else if x.version() >= warden.ContainersVersion {
		next.Registry = as[*api.Secret](x.find(api.Kind_KIND_SECRET, r.GetSecretId())).GetLogin().GetRegistry()
		foldExposures(x, next)
	}
	x.store(api.Kind_KIND_EXPOSURE, old, next)
}

// foldExposures merges older exposures of the same node into next. It merges those that have the
// same secret name and whose secret version was removed. A password that is replaced every hour
// therefore leaves only one record per node.
func foldExposures(x *tx, next *api.Exposure) {
	for _, e := range list[*api.Exposure](x.txn, api.Kind_KIND_EXPOSURE, byNode, next.GetNodeId()) {
		if e.GetSecretName() != next.GetSecretName() || exposedExists(x, e) {
			continue
		}
		next.Older += e.GetOlder() + 1
		if e.GetFirstNs() < next.GetFirstNs() {
			next.FirstNs, next.FirstTaskId = e.GetFirstNs(), e.GetFirstTaskId()
		}
		x.remove(api.Kind_KIND_EXPOSURE, e)
	}
}

// exposedExists reports whether the secret version of the exposure still exists.
func exposedExists(x *tx, e *api.Exposure) bool {
	return x.find(api.Kind_KIND_SECRET_VERSION, SecretVersionID(e.GetSecretId(), e.GetVersion())) != nil
}

// forgetExposures removes each of the exposures whose node and secret version were both removed. It
// keeps those with a fingerprint, and those that a thief may still use, or could use after the
// restore of a volume. It also keeps the exposure of a registry login to a compromised node,
// because a later login may reuse a password that was deleted before it got a fingerprint.
func forgetExposures(x *tx, exposures []*api.Exposure) {
	for _, e := range exposures {
		if x.find(api.Kind_KIND_NODE, e.GetNodeId()) != nil || exposedExists(x, e) {
			continue
		}
		compromised := as[*api.Tombstone](x.find(api.Kind_KIND_TOMBSTONE, e.GetNodeId())).GetCompromised()
		stolenLogin := compromised && e.GetRegistry() != ""
		thiefMayUse := e.GetTheft() != nil || mayReturn(x, e) || stolenLogin
		if e.GetFingerprint() != nil || thiefMayUse {
			continue
		}
		x.remove(api.Kind_KIND_EXPOSURE, e)
	}
}
