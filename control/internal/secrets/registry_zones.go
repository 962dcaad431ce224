package secrets

import (
	"cmp"
	"fmt"
	"slices"

	"warden"
	"warden/api"
	"warden/control/internal/core"
	"warden/control/internal/report"
	"warden/policy"
	"warden/store"
	"warden/taskspec"
)

// This file decides which zones get a new password for a registry, and what becomes of the
// registry's other logins. docs/run/images.md explains the rules to users.

// loginZones returns the zones that get the password, or none for the login without zones. It
// refuses a caller who may not store that login. The warning is set if the zones come from a login
// that somebody else may have stored.
func loginZones(s *core.Call, v *store.View, registry string, r *api.LogInRequest) (zones []string, warning string, err error) {
	logins := v.Logins(registry)
	switch zones = slices.Compact(slices.Sorted(slices.Values(r.Zones))); {
	case r.AllZones && len(zones) > 0:
		err = warden.Errorf(warden.CodeInvalid, "", "a login is either for all zones or for the zones that it names")
	case r.AllZones:
		err = s.Require(policy.Administer, "")
	case len(zones) == 0:
		zones, warning, err = earlierZones(s, v, logins, r.User)
	}
	if err = cmp.Or(err, s.RequireAll(policy.Deploy, zones...)); err != nil {
		return nil, "", err
	}
	for _, l := range replacedBy(logins, zones) {
		if err := s.Owns(v, l); err != nil {
			return nil, "", err
		}
	}
	return zones, warning, nil
}

// earlierZones returns the zones of a login whose request names none: those of the login that the
// caller renews, or else those of a new object. An admin never renews a deployer's login, because
// the admin's password would reach that deployer's nodes.
func earlierZones(s *core.Call, v *store.View, logins []*api.Secret, user string) (zones []string, warning string, err error) {
	own := slices.DeleteFunc(slices.Clone(logins), func(l *api.Secret) bool {
		if s.Limited() {
			return !slices.ContainsFunc(l.Zones, func(zone string) bool { return s.Holds(policy.Deploy, zone) })
		}
		author := v.Operator(l.Author)
		return author != nil && len(l.Zones) > 0 && !policy.Holds(author.Grants, policy.Administer, "")
	})
	const hint = "name the zones with --zone, or add --all-zones; `wardenctl registry ls` shows the logins"
	otherUser := func(l *api.Secret) bool { return l.Login.User != user }
	if same := slices.DeleteFunc(slices.Clone(own), otherUser); len(same) > 0 {
		own = same
	} else if theirs := slices.DeleteFunc(slices.Clone(logins), otherUser); len(theirs) > 0 && !s.Limited() {
		// The admin probably means to renew that login, and not to give its password to other
		// zones.
		err = warden.Errorf(warden.CodeWrongZone, "", "a deployer has stored the login of user %s for %s, and the request names no zone",
			user, zonesText(theirs[0].Zones))
		return nil, "", warden.Hint(err, hint)
	}
	switch {
	case len(own) == 0, len(own) > 1 && s.Limited():
		zones, err = s.ZonesFor(nil)
		return zones, "", err
	case api.LoginOfZone(own, "") != nil:
		return nil, "", nil
	case len(own) > 1:
		return nil, "", warden.Hint(warden.Errorf(warden.CodeInvalid, "", "the registry has several logins, and you have named no zone"), hint)
	}
	l := own[0]
	doubtful := l.Author != s.Actor.Author() && len(policy.ZonesWith(s.Grants, policy.Deploy)) > len(l.Zones)
	if !s.Limited() { // The login is older than the record of authors, or its author was removed.
		doubtful = l.Author != api.LocalAuthor && v.Operator(l.Author) == nil &&
			slices.ContainsFunc(v.Operators(), func(o *api.Operator) bool { return deploysInZones(o) && deploysIn(o, l.Zones) })
	}
	switch {
	case !doubtful:
		return l.Zones, "", nil
	case !s.Limited() && l.Login.User != user:
		return nil, "", warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "%s has a login of user %s, which a deployer may have stored",
			zonesText(l.Zones), l.Login.User), hint)
	}
	return l.Zones, "the password goes to " + zonesText(l.Zones) +
		", because it replaces a login that another operator may have stored: name the zones with --zone", nil
}

// deploysIn reports whether the operator may deploy in one of the zones.
func deploysIn(o *api.Operator, zones []string) bool {
	return slices.ContainsFunc(zones, func(zone string) bool { return policy.Holds(o.Grants, policy.Deploy, zone) })
}

// deploysInZones reports whether the operator may deploy, but not in all zones.
func deploysInZones(o *api.Operator) bool {
	return len(policy.ZonesWith(o.Grants, policy.Deploy)) > 0 && !policy.Holds(o.Grants, policy.Deploy, "")
}

// replacedBy returns the logins that name one of the zones. If zones is empty, it returns the login
// without zones.
func replacedBy(logins []*api.Secret, zones []string) []*api.Secret {
	return slices.DeleteFunc(slices.Clone(logins), func(l *api.Secret) bool {
		return len(l.Zones)+len(zones) > 0 && len(zonesOutside(l.Zones, zones)) == len(l.Zones)
	})
}

// zonesOutside returns the zones that are not among others.
func zonesOutside(zones, others []string) []string {
	return slices.DeleteFunc(slices.Clone(zones), func(zone string) bool { return slices.Contains(others, zone) })
}

func zonesText(zones []string) string {
	if len(zones) == 1 {
		return "zone " + zones[0]
	}
	return "the zones " + report.Some(zones)
}

// loginRecord returns the stored login that gets the zones and the value, or nil if a new record is
// needed. The other logins in replaced lose these zones.
func loginRecord(s *core.Call, v *store.View, registry string, zones []string, value []byte) (record *api.Secret, replaced []*api.Secret) {
	logins := v.Logins(registry)
	replaced = replacedBy(logins, zones)
	candidates := replaced
	if len(replaced) == 0 && !s.Limited() {
		candidates = replacedBy(logins, nil)
	}
	// A caller who repeats their own login with other zones changes the zones of that login.
	for _, l := range candidates {
		if !api.OtherOperator(l.Author, s.Actor.Id) && holdsLogin(v, l, value) {
			return l, replaced
		}
	}
	for _, l := range replaced {
		if len(zonesOutside(l.Zones, zones)) == 0 {
			return l, replaced
		}
	}
	return nil, replaced
}

// newLoginName returns the name of a new login. The first login for a registry has the registry's
// name.
func newLoginName(v *store.View, registry, id string) string {
	name := taskspec.LoginName(registry)
	if v.Whole().SecretByName(name) != nil || v.CheckCase(api.Kind_KIND_SECRET, name) != nil {
		return taskspec.FurtherLoginName(registry, id)
	}
	return name
}

// loginEffects returns a warning for each effect of a login on the zones that the request has not
// named. record and replaced are the results of loginRecord.
func loginEffects(v *store.View, registry string, zones []string, record *api.Secret, replaced []*api.Secret) (warnings []string) {
	if lost := zonesOutside(record.GetZones(), zones); len(lost) > 0 {
		warnings = append(warnings, "the login is taken away from "+zonesText(lost))
	} else if record != nil && len(record.Zones) == 0 && len(zones) > 0 {
		warnings = append(warnings, "the login was for all zones, and is limited to "+zonesText(zones))
	}
	for _, l := range v.Logins(registry) {
		switch kept := zonesOutside(l.Zones, zones); {
		case l.Id == record.GetId():
		case len(l.Zones) == 0:
			warnings = append(warnings,
				fmt.Sprintf("the other zones keep the login of user %s; `wardenctl registry logout --all-zones %s` removes it",
					l.Login.User, registry))
		case len(kept) > 0 && (len(zones) == 0 || slices.Contains(replaced, l)):
			warnings = append(warnings, fmt.Sprintf("the login of user %s stays in %s; `wardenctl registry logout --zone ZONE %s` removes it",
				l.Login.User, zonesText(kept), registry))
		}
	}
	return warnings
}
