package signing

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/guard"
	"warden/policy"
)

// A complete entry stays in the guard folder, and blocks all later entries until managers take it.
// This file refuses such an entry before its last signature.

// checkPushable refuses the charter that an entry leads to, if managers would not take that charter
// from this user. Only an admin changes the policy in the managers' record of a zone. checkPushable
// compares the charter with that record, so an owner can still sign the reverse of an entry that
// managers refuse.
func checkPushable(ctx context.Context, d *cli.Daemon, r *guard.Review) error {
	rules, name := r.After.Rules(), r.After.Zone()
	if protected, _ := r.Before.Concerns(r.Entry); protected {
		if err := NeedsAdmin(ctx, d, "change a protected service of zone "+name+", or what it uses",
			"let an owner with that role give the last signature, with --propose FILE and `wardenctl zone sign FILE`"); err != nil {
			return err
		}
	}
	if err := CheckHostPortCount(rules); err != nil {
		return err
	}
	zone, err := ZoneNamed(ctx, d, name)
	if err != nil || zone == nil || hasPolicy(zone, rules) {
		return err
	}
	return NeedsAdmin(ctx, d, "change the policy of zone "+name,
		"ask for that role, or let an owner who has it give the last signature, with --propose FILE and `wardenctl zone sign FILE`. "+
			"If an earlier entry in your folder changes the policy, "+unpushedHint(name))
}

// unpushedHint names the two ways out for an entry whose push needs the role admin.
func unpushedHint(zone string) string {
	return "let an admin run `wardenctl zone push " + zone + "` with your guard folder, or sign the reverse change with `wardenctl zone update`"
}

// CheckHostPortCount applies a limit of the managers that the rules of a chain lack. Pure.
func CheckHostPortCount(rules *api.CharterRules) error {
	if n := len(rules.HostPorts); n > warden.HostPortsMax {
		return warden.Errorf(warden.CodeTooLarge, "", "the zone would have %d host ports; the limit is %d", n, warden.HostPortsMax)
	}
	return nil
}

// hasPolicy reports whether the managers' record of a zone has the policy of the rules. Pure.
func hasPolicy(zone *api.Zone, rules *api.CharterRules) bool {
	ports := api.ChangeHostPorts(nil, nil, rules.HostPorts)
	return proto.Equal(
		&api.Zone{TaskPolicy: zone.TaskPolicy, HostNetworkForbidden: zone.HostNetworkForbidden, HostPorts: zone.HostPorts},
		&api.Zone{TaskPolicy: rules.TaskPolicy, HostNetworkForbidden: rules.HostNetworkForbidden, HostPorts: ports})
}

// NeedsAdmin returns CodeDenied unless the managers say that the user has the role admin.
func NeedsAdmin(ctx context.Context, d *cli.Daemon, action, hint string) error {
	me, err := d.Control.WhoAmI(ctx, &api.WhoAmIRequest{})
	if err != nil || policy.Holds(me.GetGrants(), policy.Administer, "") {
		return err
	}
	return warden.Hint(warden.Errorf(warden.CodeDenied, "", "nothing is signed, because you need the role admin to %s", action), hint)
}

// ZoneNamed returns the zone with exactly this name, or nil if the user sees none.
func ZoneNamed(ctx context.Context, d *cli.Daemon, name string) (*api.Zone, error) {
	zones, err := cli.Listed(ctx, d, api.Kind_KIND_ZONE, false, (*api.Object).GetZone)
	if i := slices.IndexFunc(zones, func(z *api.Zone) bool { return z.GetName() == name }); i >= 0 {
		// The list of all zones lacks the entries of egress lists.
		return cli.One(ctx, d, api.Kind_KIND_ZONE, false, (*api.Object).GetZone, zones[i].Id)
	}
	return nil, err
}
