package dockerapi

import (
	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/policy"
)

// options returns what dockerspec needs to parse a spec of this request. The zone is the one in the
// header, or else the only zone in which the caller may deploy, or else empty.
func (r *request) options() (dockerspec.Options, error) {
	opt := dockerspec.Options{Zone: r.zone()}
	if opt.Zone != "" {
		if err := warden.CheckName("zone", opt.Zone); err != nil {
			return opt, warden.Wrap("reading the header "+zoneHeader, err)
		}
	}
	if opt.Zone != "" || r.Local != nil {
		return opt, nil
	}
	who, err := r.Control.WhoAmI(r.ctx, &api.WhoAmIRequest{})
	if err != nil {
		return opt, api.FromError(err)
	}
	// Several zones are no error yet, because a label may still choose among them.
	opt.Zone, _ = policy.OwnZone(who.Grants, policy.Deploy)
	return opt, nil
}
