package control

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/internal/sensitive"
	"warden/policy"
	"warden/secrets"
	"warden/store"
	"warden/taskspec"
)

// logInFor is how long a registry may take to judge a password.
const logInFor = 5 * time.Second

// logIn stores the password for a registry and destroys any older one. The password is a secret
// that only nodes receive, and only while they pull an image from that registry. logIn fails if the
// registry rejects the password. An unreachable registry is not an error, because the nodes may be
// able to reach it.
func (s *call) logIn(ctx context.Context, r *api.LogInRequest) (*api.ChangeReply, error) {
	op := "logging in"
	registry, err := taskspec.RegistryHost(r.Registry)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	op += " to registry " + registry
	switch {
	case r.User == "" || strings.Contains(r.User, ":"):
		return nil, warden.Hint(warden.Errorf(warden.CodeInvalid, op, "a user has a name without colons"), "name it with --username")
	case len(r.Data) == 0:
		return nil, warden.Errorf(warden.CodeInvalid, op, "the password is empty")
	case len(r.Data) > warden.LoginBytesMax:
		return nil, warden.Errorf(warden.CodeTooLarge, op, "the password has %d bytes; the limit is %d", len(r.Data), warden.LoginBytesMax)
	case len(r.Zones) > warden.ZonesMax:
		return nil, warden.Errorf(warden.CodeTooLarge, op, "%d zones; the limit is %d", len(r.Zones), warden.ZonesMax)
	}
	if err := warden.CheckText("the user", r.User, warden.LabelValueMax); err != nil {
		return nil, warden.Wrap(op, err)
	}
	zones, err := s.loginZones(ctx, registry, slices.Compact(slices.Sorted(slices.Values(r.Zones))))
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	warning, err := s.tryLogin(ctx, registry, r)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	value := sensitive.FormatLogin(r.User, r.Data)
	defer clear(value)
	id := s.request.newID(s.cfg.ClusterID, api.Kind_KIND_SECRET)
	reply, err := s.alter(ctx, func(v *store.View) (change, error) {
		return planLogin(v, op, id, zones, &api.RegistryLogin{Registry: registry, User: r.User}, value)
	})
	if err != nil {
		return nil, err
	}
	if warning != "" {
		reply.Warnings = append(reply.Warnings, warning)
	}
	if nodes := knewLogin(s.view(), registry); len(nodes) > 0 {
		reply.Warnings = append(reply.Warnings, fmt.Sprintf("a password for this registry was on nodes that were removed as compromised (%s): if it was this one, change it at the registry", some(nodes)))
	}
	if v := s.view(); len(v.Login(registry).GetZones()) == 0 && slices.ContainsFunc(v.Operators(), deploysInZones) {
		reply.Warnings = append(reply.Warnings, "the login names no zone, so only admins can deploy images of this registry: repeat the command with --zone for each zone that may use the login")
	}
	return reply, nil
}

// deploysInZones reports whether the operator may deploy, but not in all zones.
func deploysInZones(o *api.Operator) bool {
	return len(policy.ZonesWith(o.Grants, policy.Deploy)) > 0 && !policy.Holds(o.Grants, policy.Deploy, "")
}

// loginZones returns the zones that the login gets, or none if it keeps its zones. It refuses a
// caller who may not store the login, so that the manager contacts no registry for such a caller.
func (s *call) loginZones(ctx context.Context, registry string, asked []string) ([]string, error) {
	if !s.limited() {
		return asked, nil
	}
	v, err := s.fresh(ctx)
	if err != nil {
		return nil, err
	}
	if now := v.Login(registry); now != nil {
		return asked, cmp.Or(s.owns(v, now), s.requireAll(policy.Deploy, asked...))
	}
	if v.Whole().Login(registry) != nil {
		return nil, warden.Hint(warden.Errorf(warden.CodeExists, "", "the cluster has a login for this registry that is not for your zones, and a registry has only one login"),
			"ask an admin to add your zone to that login")
	}
	return s.zonesFor(asked)
}

// knewLogin returns the host names of the compromised nodes that had a password for the registry.
// It cannot tell which password they had, because that one may have been destroyed.
func knewLogin(v *store.View, registry string) (nodes []string) {
	for _, t := range v.Tombstones() {
		if t.Compromised && slices.ContainsFunc(v.ExposuresByNode(t.Id), func(e *api.Exposure) bool { return e.Registry == registry }) {
			nodes = append(nodes, t.Hostname)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// tryLogin checks the password with the registry. Errors: CodeDenied if the registry rejects it.
func (s *call) tryLogin(ctx context.Context, registry string, r *api.LogInRequest) (warning string, err error) {
	if s.cfg.LogIn == nil {
		return "", nil
	}
	c := sensitive.Login{User: r.User, Password: sensitive.New(bytes.Clone(r.Data))}
	defer c.Password.Wipe()
	ctx, cancel := context.WithTimeout(ctx, logInFor)
	defer cancel()
	done, err := s.mayAsk(ctx)
	if err != nil {
		return "", err
	}
	defer done()
	err = s.cfg.LogIn(ctx, registry, c)
	switch {
	case err == nil:
		return "", nil
	case ctx.Err() != nil:
		return "the password was stored, but not checked: the registry did not answer within " + logInFor.String(), nil
	case warden.CodeOf(err) == warden.CodeDenied:
		return "", err
	}
	return "the password was stored, but not checked: " + withHint(err), nil
}

// planLogin returns the change that stores the login and replaces any older one.
func planLogin(v *store.View, op, id string, zones []string, login *api.RegistryLogin, value []byte) (change, error) {
	name := taskspec.LoginName(login.Registry)
	c := change{kind: api.Kind_KIND_SECRET, id: id, action: "store registry login", name: name}
	if v.ApplyVersion() < warden.ContainersVersion {
		return c, upgradeFirst(op, "older managers do not know logins")
	}
	for _, z := range zones {
		if v.Zone(z) == nil {
			return c, noZone(op, z)
		}
	}
	now := v.SecretByName(name)
	if now != nil && now.Login == nil {
		return c, warden.Hint(warden.Errorf(warden.CodeExists, op, "a secret of services has the name %s", name), "create that secret again under another name, and remove this one")
	}
	if err := v.CheckCase(api.Kind_KIND_SECRET, name); err != nil {
		return c, warden.Hint(warden.Wrap(op, err), "the login needs the name "+name+": create that secret again under another name, and remove the old one")
	}
	next := &api.Secret{Id: id, Name: name}
	if now != nil {
		next = api.Clone(now)
	}
	if next.Login = login; len(zones) > 0 {
		next.Zones = zones
	}
	// An unchanged password keeps its version. Otherwise the nodes that had it would be recorded as
	// not knowing it.
	if now != nil && holdsLogin(v, now, value) {
		c.id, c.ops = next.Id, []*api.Operation{store.Put(next, now.Meta.Version)}
		return c, nil
	}
	next.CurrentVersion++
	version, err := seal(v, next, next.CurrentVersion, value)
	if err != nil {
		return c, warden.Wrap(op, err)
	}
	c.id, c.ops = next.Id, []*api.Operation{store.Put(next, now.GetMeta().GetVersion()), store.Put(version, 0)}
	if now != nil {
		for _, old := range v.SecretVersions(now.Id) {
			c.ops = append(c.ops, store.Delete(old))
		}
	}
	return c, nil
}

// loginFor returns the login for a registry that nodes of the zone get; the zero value where there
// is none. The caller wipes it.
func loginFor(v *store.View, registry, zone string) (c sensitive.Login, err error) {
	s := v.Login(registry)
	if s == nil || !policy.SecretMayEnter(s.Zones, zone, func(zone string) bool { return v.Zone(zone) != nil }).Allow {
		return c, nil
	}
	value, err := openLogin(v, s)
	if err != nil {
		return c, err
	}
	defer value.Wipe()
	return sensitive.ParseLogin(value)
}

// openLogin returns the user and the password, with a colon between them. The caller wipes them.
func openLogin(v *store.View, s *api.Secret) (sensitive.Bytes, error) {
	ks, err := secrets.ParseKeyset(v.Cluster().Keyset)
	if err != nil {
		return sensitive.Bytes{}, err
	}
	sealed := v.SecretVersion(s.Id, s.CurrentVersion)
	return secrets.OpenVersion(ks, v.Cluster().Id, s.Id, s.CurrentVersion, sealed.GetCiphertext(), sealed.GetWrappedKey())
}

// holdsLogin reports whether the stored login equals value. It returns false if the login cannot be
// decrypted.
func holdsLogin(v *store.View, s *api.Secret, value []byte) (same bool) {
	now, err := openLogin(v, s)
	if err != nil {
		return false
	}
	defer now.Wipe()
	err = now.Use(func(b []byte) error { same = bytes.Equal(b, value); return nil })
	return same && err == nil
}

// noLogin returns an error if s is a registry login. It guards operations that are meant only for
// the secrets of services.
func noLogin(op string, s *api.Secret) error {
	if s.GetLogin() == nil {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "it is the login for registry %s", s.Login.Registry), "change it with `wardenctl registry login --username "+s.Login.User+" "+s.Login.Registry+"`. Nodes use it by themselves")
}
