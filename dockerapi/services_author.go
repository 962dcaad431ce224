package dockerapi

import (
	"cmp"

	"warden"
	"warden/api"
	"warden/dockerspec"
)

// checkAuthor refuses a spec that names no zone if another operator has created the service, in a
// zone that a new service would not get. `docker stack deploy` would otherwise hand its variables
// to whoever has taken the stack's name. The call only warns if the service's author is unknown.
func (r *request) checkAuthor(current *api.Service, posted *wireSpec) (warnings []string, err error) {
	name, zone := current.GetSpec().GetName(), current.GetSpec().GetTask().GetZone()
	// A spec that was read has the label, unless its zone is the default or the caller's own.
	if r.zone() != "" || posted.Labels[dockerspec.ZoneLabel] != "" || zone == warden.DefaultZone || current.GetAuthor() == api.LocalAuthor {
		return nil, nil
	}
	opt, err := r.options()
	if err != nil || zone == cmp.Or(opt.Zone, warden.DefaultZone) {
		return nil, err
	}
	advice := "set the label " + dockerspec.ZoneLabel + "=" + zone + ", or the header " + zoneHeader
	if current.GetAuthor() == "" {
		return []string{"service " + name + " is in zone " + zone + ", which the request does not name, " +
			"and the cluster does not know who has created the service: " + advice}, nil
	}
	me, err := r.Control.WhoAmI(r.ctx, &api.WhoAmIRequest{})
	if err != nil || !api.OtherOperator(current.GetAuthor(), me.GetOperatorId()) {
		return nil, err
	}
	err = warden.Errorf(warden.CodeWrongZone, "updating service "+name,
		"another operator has created it in zone %s, and the request does not name that zone", zone)
	return nil, warden.Hint(err, "to update that service, "+advice+"; otherwise choose another name")
}
