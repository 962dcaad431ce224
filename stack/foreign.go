package stack

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"warden"
	"warden/api"
	"warden/dockerspec"
	"warden/policy"
)

// checkAuthors refuses to deploy over the services that another operator has created, unless the
// caller or the files name the zone of these services. Any deployer can create a stack of any name
// in their own zone, and would then get the variables and the secrets of this deploy.
func (p *planner) checkAuthors(ctx context.Context) error {
	var named []string
	labelled := map[string]bool{} // for each service of the files, whether it names a zone
	for _, v := range p.stack.Services {
		zone := v.Spec.Labels[dockerspec.ZoneLabel]
		if labelled[v.Spec.Name] = zone != ""; zone != "" {
			named = withZone(named, zone)
		}
	}
	var foreign, unknown []string // zones
	for _, name := range p.now.owned(p.stack.Name, api.Kind_KIND_SERVICE) {
		s := p.now.records[key{api.Kind_KIND_SERVICE, name}].object.GetService()
		zone := s.GetSpec().GetTask().GetZone()
		namesZone, inFiles := labelled[name]
		switch {
		case s.GetAuthor() == api.LocalAuthor, namesZone, slices.Contains(named, zone):
			continue
		case inFiles && p.opt.Zone != "": // See refuseOtherZone.
			continue
		case !inFiles && !p.opt.Prune && (p.opt.Zone != "" || len(named) > 0):
			// The service stays as it is.
			continue
		}
		isForeign := p.byAnother
		switch own, err := p.ownZone(); {
		case err != nil:
		case zone == own:
			continue
		case own == "" && zone == warden.DefaultZone:
			// A cluster that makes no use of zones has all its stacks here, and its admins share
			// them.
			if isForeign = p.byTeam; s.GetAuthor() == "" {
				continue
			}
		}
		switch other, err := isForeign(ctx, s.GetAuthor()); {
		case err != nil:
			return err
		case other:
			foreign = withZone(foreign, zone)
		case s.GetAuthor() == "":
			unknown = withZone(unknown, zone)
		}
	}
	for _, zone := range foreign {
		p.report(nil, "", warden.CodeWrongZone,
			fmt.Sprintf("another operator has created stack %s in zone %s, and this deploy does not name that zone", p.stack.Name, zone),
			fmt.Sprintf("choose another name for your stack. To give that stack your variables and secrets, "+
				"add --zone %s, or give its services `x-warden: {zone: %[1]s}`", zone))
	}
	if len(unknown) > 0 {
		p.report(nil, "", "", fmt.Sprintf("stack %s is in zone %s, which this deploy does not name, "+
			"and the cluster does not know who has created the stack", p.stack.Name, strings.Join(unknown, ", ")),
			"name the zone with --zone or in the file, so that no other team's stack can get your variables and secrets")
	}
	return nil
}

// byAnother reports whether the author of a record is an operator other than the caller.
func (p *planner) byAnother(ctx context.Context, author string) (bool, error) {
	if !api.OtherOperator(author, "") {
		return false, nil
	}
	if p.me == nil {
		me, err := p.client.WhoAmI(ctx, &api.WhoAmIRequest{})
		if err != nil {
			return false, err
		}
		p.me = me
	}
	return api.OtherOperator(author, p.me.GetOperatorId()), nil
}

// byTeam is like byAnother, but counts only an operator who still exists and is not an admin. Only
// admins and users at a socket can see such an operator.
func (p *planner) byTeam(ctx context.Context, author string) (bool, error) {
	if other, err := p.byAnother(ctx, author); !other {
		return false, err
	}
	if p.operators == nil {
		reply, err := p.client.List(ctx, &api.ListRequest{Kind: api.Kind_KIND_OPERATOR})
		if err != nil {
			return false, err
		}
		p.operators = reply
	}
	return slices.ContainsFunc(p.operators.GetObjects(), func(o *api.Object) bool {
		return o.GetOperator().GetId() == author && !policy.Holds(o.GetOperator().GetGrants(), policy.Administer, "")
	}), nil
}

// Zones returns the sorted zones of the services that the files name.
func (p *Plan) Zones() (zones []string) {
	for _, s := range p.services {
		zones = withZone(zones, s.spec.Task.Zone)
	}
	return zones
}
