package admission

import (
	"cmp"

	"warden"
	"warden/api"
	"warden/guard"
	"warden/store"
)

// checkGuard refuses a host whose pin does not fit the token's zone, before the token is used up.
// The host makes its own checks, and does not rely on this one. kept is the pin that the host has
// from before the join, or zero.
func checkGuard(v *store.View, t *api.Token, pin, kept guard.Hash) error {
	zone := cmp.Or(t.Zone, warden.DefaultZone)
	head := v.Zone(zone).GetGuard()
	switch {
	case head == nil && pin == guard.Hash{}:
		return nil
	case head == nil || t.Role != api.Role_ROLE_WORKER:
		return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "the token is for a %s in zone %s, and not for a worker in a guarded zone", t.Role.Word(), zone),
			"create a token with `wardenctl swarm join-token --zone ZONE worker`")
	case pin == guard.Hash{}:
		return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "zone %s is guarded", zone), "join with --guard PIN and --guard-key FILE, which you get from an owner of the zone")
	}
	has := func(pin guard.Hash) bool {
		for n := head.Length; n > 0; n-- {
			if guard.Sum(v.CharterEntry(zone, n).GetBody()) == pin {
				return true
			}
		}
		return false
	}
	switch {
	case !has(pin):
		return warden.Hint(warden.Errorf(warden.CodeWrongZone, "", "no entry that the managers have of zone %s has the pin %s", zone, pin.Short()),
			"check the pin with `wardenctl zone charter "+zone+"`; if the pin is right, run `wardenctl zone push "+zone+"`")
	case kept != guard.Hash{} && !has(kept):
		return warden.Hint(warden.Errorf(warden.CodeWrongZone, "",
			"the host has the pin %s of another chain of zone %s, and a join never moves a host to another chain", kept.Short(), zone),
			"ask the owners for the newest pin, run `wardenctl swarm guard PIN` on the host, and join with that pin")
	}
	return nil
}
