package secrets

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"time"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/control/internal/core"
	"warden/control/internal/lookup"
	"warden/control/internal/report"
	"warden/internal/sensitive"
	"warden/policy"
	"warden/secrets"
	"warden/store"
	"warden/taskspec"
)

// logInFor is how long a registry may take to judge a password.
const logInFor = 5 * time.Second

// LogIn stores the password for a registry, in place of the earlier one of its zones. The password
// is a secret that only nodes receive, and only while they pull an image from that registry. LogIn
// fails if the registry rejects the password. An unreachable registry is not an error, because the
// nodes may be able to reach it.
func LogIn(ctx context.Context, s *core.Call, r *api.LogInRequest) (*api.ChangeReply, error) {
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
	v, err := s.Fresh(ctx)
	if err == nil { // The manager contacts no registry for a caller who may not store the login.
		_, _, err = loginZones(s, v, registry, r)
	}
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	warning, err := tryLogin(ctx, s, registry, r)
	if err != nil {
		return nil, warden.Wrap(op, err)
	}
	value := sensitive.FormatLogin(r.User, r.Data)
	defer clear(value)
	id := s.Request.NewID(s.ClusterID, api.Kind_KIND_SECRET)
	var effects []string
	reply, err := s.Alter(ctx, func(v *store.View) (c core.Change, err error) {
		c, effects, err = planLogin(s, v, id, registry, r, value)
		return c, warden.Wrap(op, err)
	})
	if err != nil {
		return nil, err
	}
	if warning != "" {
		reply.Warnings = append(reply.Warnings, warning)
	}
	reply.Warnings = append(reply.Warnings, effects...)
	stolen := stolenValueWarnings(s.Seen(), reply.Id)
	if stolen == nil {
		stolen = report.Line("a password for this registry was on nodes that were removed as compromised (",
			knewLogin(s.Seen(), registry), "): if it was this one, change it at the registry")
	}
	reply.Warnings = append(reply.Warnings, stolen...)
	if v := s.Seen(); len(v.Secret(reply.Id).GetZones()) == 0 && slices.ContainsFunc(v.Operators(), deploysInZones) {
		reply.Warnings = append(reply.Warnings, "the login names no zone, so in zones without a login of their own, "+
			"only admins can deploy images of this registry: "+
			"repeat the command with --zone for each zone that may use the login")
	}
	return reply, nil
}

// knewLogin returns the host names of the compromised nodes that had a password for the registry.
// A new login may repeat such a password unrecognised, because the stolen one may lack a
// fingerprint, or belong to another user or other zones.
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
func tryLogin(ctx context.Context, s *core.Call, registry string, r *api.LogInRequest) (warning string, err error) {
	if s.LogIn == nil {
		return "", nil
	}
	c := sensitive.Login{User: r.User, Password: sensitive.New(bytes.Clone(r.Data))}
	defer c.Password.Wipe()
	ctx, cancel := context.WithTimeout(ctx, logInFor)
	defer cancel()
	done, err := s.MayAsk(ctx)
	if err != nil {
		return "", err
	}
	defer done()
	err = s.LogIn(ctx, registry, c)
	switch {
	case err == nil:
		return "", nil
	case ctx.Err() != nil:
		return clusterhealth.AboutUnchecked + "the registry did not answer within " + logInFor.String(), nil
	case warden.CodeOf(err) == warden.CodeDenied:
		return "", err
	}
	return clusterhealth.AboutUnchecked + report.WithHint(err), nil
}

// planLogin returns the change that stores the login, and warnings about its zones. id is for a new
// record.
func planLogin(s *core.Call, v *store.View, id, registry string,
	r *api.LogInRequest, value []byte) (c core.Change, warnings []string, err error) {
	c = core.Change{Kind: api.Kind_KIND_SECRET, ID: id, Action: s.Rule.Action, Name: taskspec.LoginName(registry)}
	zones, warning, err := loginZones(s, v, registry, r)
	if err != nil {
		return c, nil, err
	}
	for _, z := range zones {
		if v.Zone(z) == nil {
			return c, nil, lookup.NoZone("", z)
		}
	}
	now, replaced := loginRecord(s, v, registry, zones, value)
	if warnings = loginEffects(v, registry, zones, now, replaced); warning != "" {
		warnings = append(warnings, warning)
	}
	next := &api.Secret{Id: id}
	if now != nil {
		next = api.Clone(now)
	} else {
		next.Name = newLoginName(v, registry, id)
	}
	next.Login, next.Zones = &api.RegistryLogin{Registry: registry, User: r.User}, zones
	c.ID, c.Name = next.Id, next.Name
	// An unchanged password keeps its version. Otherwise the nodes that had it would be recorded as
	// not knowing it.
	if now != nil && holdsLogin(v, now, value) {
		c.Ops = []*api.Operation{store.Put(next, now.Meta.Version)}
	} else {
		next.CurrentVersion++
		version, err := seal(v, next, next.CurrentVersion, value)
		if err != nil {
			return c, nil, err
		}
		c.Ops = []*api.Operation{store.Put(next, now.GetMeta().GetVersion()), store.Put(version, 0)}
		for _, old := range v.SecretVersions(next.Id) {
			c.Ops = append(c.Ops, store.Delete(old))
		}
		if err := checkReturn(s, &c, v, next, value); err != nil {
			return c, nil, err
		}
	}
	for _, l := range replaced {
		rest := api.Clone(l)
		switch rest.Zones = zonesOutside(l.Zones, zones); {
		case l.Id == next.Id:
		case len(rest.Zones) == 0:
			c.Ops = append(c.Ops, store.Delete(l))
		default:
			c.Ops = append(c.Ops, store.Put(rest, l.Meta.Version))
		}
	}
	return c, warnings, nil
}

// LoginFor returns the login that the zone's nodes get for a registry, or the zero value if there
// is none. The caller wipes the login.
func LoginFor(v *store.View, registry, zone string) (c sensitive.Login, err error) {
	s := api.LoginOfZone(v.Logins(registry), zone)
	if s == nil || !policy.SecretMayEnter(s.Zones, zone, func(zone string) bool { return v.Zone(zone) != nil }).Allow {
		return c, nil
	}
	ks, err := secrets.ParseKeyset(v.Cluster().Keyset)
	if err != nil {
		return c, err
	}
	sealed := v.SecretVersion(s.Id, s.CurrentVersion)
	value, err := secrets.OpenVersion(ks, v.Cluster().Id, s.Id, s.CurrentVersion, sealed.GetCiphertext(), sealed.GetWrappedKey())
	if err != nil {
		return c, err
	}
	defer value.Wipe()
	return sensitive.ParseLogin(value)
}

// holdsLogin reports whether the stored login equals value. It returns false if the login cannot be
// decrypted.
func holdsLogin(v *store.View, s *api.Secret, value []byte) bool {
	differs, err := valueDiffers(v, s, value)
	return err == nil && !differs
}

// NoLogin returns an error if s is a registry login. It guards operations that are meant only for
// the secrets of services.
func NoLogin(op string, s *api.Secret) error {
	if s.GetLogin() == nil {
		return nil
	}
	return warden.Hint(warden.Errorf(warden.CodeInvalid, op, "it is the login for registry %s", s.Login.Registry),
		"change it with `"+s.RenewCommand()+"`. Nodes use it by themselves")
}
