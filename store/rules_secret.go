package store

import (
	"fmt"
	"slices"

	"github.com/hashicorp/go-memdb"

	"warden"
	"warden/api"
	"warden/taskspec"
)

// The rules of secrets are those of configs, too: kind says which of them, or versions of which of them, a record is.

func (x *tx) ruleSecret(kind api.Kind, old, next *api.Secret) error {
	noun := Noun(kind)
	if kind != secretKind(next.GetConfig()) {
		return errMixed
	}
	if err := firstError(checkID("the "+noun+"'s ID", next.GetId()), warden.CheckLabels("labels", next.GetLabels())); err != nil {
		return err
	}
	if len(next.GetZones()) > warden.ZonesMax {
		return warden.Errorf(warden.CodeTooLarge, "", "%d zones; the limit is %d", len(next.GetZones()), warden.ZonesMax)
	}
	seen := map[string]bool{}
	for _, z := range next.GetZones() {
		if seen[z] {
			return invalid("zone %s is in the list twice", warden.Clip(z))
		}
		seen[z] = true
		if err := x.zoneExists(z); err != nil {
			return err
		}
	}
	if x.version() >= 4 {
		if err := ruleLogin(kind, old, next); err != nil {
			return err
		}
	}
	x.after = append(x.after, func() error {
		current := as[*api.Secret](x.find(kind, next.GetId()))
		if v := current.GetCurrentVersion(); v != 0 && x.find(versionsOf(kind), SecretVersionID(next.GetId(), v)) == nil {
			return warden.Errorf(warden.CodeNotFound, "putting "+noun+" "+next.GetId(), "its current version %d does not exist", v)
		}
		return nil
	})
	if old == nil {
		if x.find(secretKind(!next.GetConfig()), next.GetId()) != nil {
			return errMixed
		}
		return firstError(x.unique(kind, next.GetName()), x.room(kind, warden.SecretsMax))
	}
	switch {
	case old.GetName() != next.GetName():
		return invalid("the name of a %s never changes", noun)
	case next.GetCurrentVersion() < old.GetCurrentVersion():
		return invalid("the current version cannot decrease") // nor is a number used twice: exposures name it
	case next.GetCurrentVersion() > old.GetCurrentVersion():
		x.after = append(x.after, func() error { return x.followersBear(kind, next.GetId()) })
		x.updateFollowers(next.GetId())
	}
	return nil
}

// ruleLogin keeps the login for a registry where login finds it.
func ruleLogin(kind api.Kind, old, next *api.Secret) error {
	l := next.GetLogin()
	if old != nil && old.GetLogin().GetRegistry() != l.GetRegistry() || old != nil && (old.GetLogin() == nil) != (l == nil) {
		return invalid("a %s never becomes the login for a registry, nor for another one", Noun(kind))
	}
	if l == nil {
		return nil
	}
	if host, err := taskspec.RegistryHost(l.GetRegistry()); err != nil || host != l.GetRegistry() || next.GetName() != taskspec.LoginName(host) || next.GetConfig() {
		return invalid("the login for registry %s has another name", warden.Clip(l.GetRegistry()))
	}
	return warden.CheckText("the user of the registry", l.GetUser(), warden.LabelValueMax)
}

// loginFor returns the secret that has the login for a registry; nil where there is none.
func loginFor(txn *memdb.Txn, registry string) *api.Secret {
	s := first[*api.Secret](txn, api.Kind_KIND_SECRET, byName, taskspec.LoginName(registry))
	if s.GetLogin().GetRegistry() != registry {
		return nil
	}
	return s
}

// login returns the login that a node of the zone gets for an image; nil where there is none.
func (x *tx) login(image, zone string) *api.SecretReference {
	registry := taskspec.Registry(image)
	if registry == "" {
		return nil
	}
	s := loginFor(x.txn, registry)
	if s == nil || len(s.GetZones()) > 0 && !slices.Contains(s.GetZones(), zone) {
		return nil
	}
	return &api.SecretReference{SecretId: s.GetId(), SecretName: s.GetName(), Version: s.GetCurrentVersion()}
}

// secretKind returns the kind of configs, or of secrets.
func secretKind(config bool) api.Kind {
	if config {
		return api.Kind_KIND_CONFIG
	}
	return api.Kind_KIND_SECRET
}

// errMixed refuses a secret among the configs, whose values everybody may read, and the reverse.
var errMixed = invalid("a secret is no config, and a config no secret")

// followers returns the services whose tasks get whatever version of the secret or config is current.
func (x *tx) followers(secretID string) []*api.Service {
	return slices.DeleteFunc(list[*api.Service](x.txn, api.Kind_KIND_SERVICE, bySecret, secretID), func(s *api.Service) bool {
		return !slices.ContainsFunc(s.GetSpec().GetTask().Files(), func(r *api.SecretReference) bool { return r.GetSecretId() == secretID && r.GetVersion() == 0 })
	})
}

// followersBear refuses a new current version that a service which follows the secret can't have.
func (x *tx) followersBear(kind api.Kind, secretID string) error {
	for _, s := range x.followers(secretID) {
		t := s.GetSpec().GetTask()
		if err := x.filesMayEnter(t, t.GetZone()); err != nil {
			return warden.Wrap("putting "+Noun(kind)+" "+secretID+", which service "+s.GetSpec().GetName()+" follows", err)
		}
	}
	return nil
}

func (x *tx) ruleDeleteSecret(kind api.Kind, old *api.Secret) error {
	if err := inUse(x.secretUsers(old.GetId(), 0)); err != nil {
		return err
	}
	for _, v := range list[*api.SecretVersion](x.txn, versionsOf(kind), bySecret, old.GetId()) {
		x.remove(versionsOf(kind), v)
	}
	x.forgetExposures(list[*api.Exposure](x.txn, api.Kind_KIND_EXPOSURE, bySecret, old.GetId()))
	return nil
}

// secretUsers names the services that pin the version of the secret or config and the tasks that have it and have not ended; 0: all that use the secret.
func (x *tx) secretUsers(secretID string, version uint64) []string {
	uses := func(spec *api.TaskSpec) bool {
		return slices.ContainsFunc(spec.Files(), func(r *api.SecretReference) bool {
			return r.GetSecretId() == secretID && (version == 0 || r.GetVersion() == version)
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

func (x *tx) ruleSecretVersion(kind api.Kind, old, next *api.SecretVersion) error {
	of := secretKind(next.GetConfig())
	if kind != versionsOf(of) {
		return errMixed
	}
	if err := checkSecretVersion(next); err != nil {
		return err
	}
	if c := x.cluster(); c != nil && !next.GetConfig() && next.GetKeysetGeneration() != c.GetKeysetGeneration() {
		// Sealed under a key that a rotation has just replaced, and is about to drop: seal it again.
		return warden.Errorf(warden.CodeConflict, "", "the value is sealed under generation %d of the keyset, which was replaced", next.GetKeysetGeneration())
	}
	if old != nil { // resealed under a newer keyset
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
	if n := len(idsOf(x.txn, kind, bySecret, next.GetSecretId())); n >= warden.SecretVersionsMax {
		return warden.Hint(warden.Errorf(warden.CodeTooLarge, "", "the %s has %d versions, which is the limit", Noun(of), n),
			"remove versions that nothing uses: `wardenctl "+Noun(of)+" rm NAME@VERSION`")
	}
	x.after = append(x.after, func() error {
		if current := as[*api.Secret](x.find(of, next.GetSecretId())); current.GetCurrentVersion() != next.GetVersion() {
			return warden.Errorf(warden.CodeInvalid, "putting "+Noun(kind)+" "+next.GetId(), "a new version must become the current one")
		}
		return nil
	})
	return nil
}

func (x *tx) ruleDeleteSecretVersion(kind api.Kind, old *api.SecretVersion) error {
	if err := inUse(x.secretUsers(old.GetSecretId(), old.GetVersion())); err != nil {
		return err
	}
	x.after = append(x.after, func() error {
		if as[*api.Secret](x.find(secretKind(old.GetConfig()), old.GetSecretId())).GetCurrentVersion() == old.GetVersion() {
			return warden.Errorf(warden.CodeInUse, "removing "+Noun(kind)+" "+old.GetId(), "it is the current one")
		}
		x.forgetExposures(list[*api.Exposure](x.txn, api.Kind_KIND_EXPOSURE, bySecret, old.GetSecretId()))
		return nil
	})
	return nil
}

// filesMayEnter refuses references to secrets, configs or versions that don't exist, or whose zones leave this one out (I6), and more
// than a task can hold. Version 0 is the current one.
func (x *tx) filesMayEnter(spec *api.TaskSpec, zone string) error {
	if err := x.mayEnter(api.Kind_KIND_SECRET, spec.GetSecrets(), zone, warden.TaskSecretsMax); err != nil || x.version() < 4 {
		return err
	}
	return x.mayEnter(api.Kind_KIND_CONFIG, spec.GetConfigs(), zone, warden.TaskConfigsMax)
}

func (x *tx) mayEnter(kind api.Kind, refs []*api.SecretReference, zone string, bytesMax uint64) error {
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
		case x.version() >= 4 && secret.GetLogin() != nil:
			return invalid("secret %s is the login for registry %s, which no task can have", secret.GetName(), secret.GetLogin().GetRegistry())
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

// resolved refuses references that name no version, or one that is gone: from here on the task holds it (secretUsers).
func (x *tx) resolved(spec *api.TaskSpec) error {
	if err := x.haveVersions(api.Kind_KIND_SECRET, spec.GetSecrets()); err != nil || x.version() < 4 {
		return err
	}
	return x.haveVersions(api.Kind_KIND_CONFIG, spec.GetConfigs())
}

func (x *tx) haveVersions(kind api.Kind, refs []*api.SecretReference) error {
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
func (x *tx) expose(t *api.Task, r *api.SecretReference) {
	id := ExposureID(t.GetNodeId(), r.GetSecretId(), r.GetVersion())
	next := &api.Exposure{Id: id, NodeId: t.GetNodeId(), SecretId: r.GetSecretId(), SecretName: r.GetSecretName(), Version: r.GetVersion(),
		FirstNs: x.now, LastNs: x.now, FirstTaskId: t.GetId()}
	old := x.find(api.Kind_KIND_EXPOSURE, id)
	if e := as[*api.Exposure](old); e != nil {
		next.FirstNs, next.FirstTaskId, next.Older, next.Registry = e.GetFirstNs(), e.GetFirstTaskId(), e.GetOlder(), e.GetRegistry()
	} else if x.version() >= 4 {
		next.Registry = as[*api.Secret](x.find(api.Kind_KIND_SECRET, r.GetSecretId())).GetLogin().GetRegistry()
		x.foldExposures(next)
	}
	x.store(api.Kind_KIND_EXPOSURE, old, next)
}

// foldExposures makes what the node had of the secret before, or of another one of its name, part of next where that is gone. So a password that is
// replaced every hour leaves one record for each node.
func (x *tx) foldExposures(next *api.Exposure) {
	for _, e := range list[*api.Exposure](x.txn, api.Kind_KIND_EXPOSURE, byNode, next.GetNodeId()) {
		if e.GetSecretName() != next.GetSecretName() || x.exposedExists(e) {
			continue
		}
		next.Older += e.GetOlder() + 1
		if e.GetFirstNs() < next.GetFirstNs() {
			next.FirstNs, next.FirstTaskId = e.GetFirstNs(), e.GetFirstTaskId()
		}
		x.remove(api.Kind_KIND_EXPOSURE, e)
	}
}

// exposedExists reports whether the secret version that a node had is still there.
func (x *tx) exposedExists(e *api.Exposure) bool {
	return x.find(api.Kind_KIND_SECRET_VERSION, SecretVersionID(e.GetSecretId(), e.GetVersion())) != nil
}

// forgetExposures removes those of the exposures whose node and version are both gone. That a compromised node had a password for a registry stays known:
// nobody can tell later whether another login has the same.
func (x *tx) forgetExposures(exposures []*api.Exposure) {
	for _, e := range exposures {
		if x.find(api.Kind_KIND_NODE, e.GetNodeId()) != nil || x.exposedExists(e) ||
			e.GetRegistry() != "" && as[*api.Tombstone](x.find(api.Kind_KIND_TOMBSTONE, e.GetNodeId())).GetCompromised() {
			continue
		}
		x.remove(api.Kind_KIND_EXPOSURE, e)
	}
}
