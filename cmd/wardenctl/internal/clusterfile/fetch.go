package clusterfile

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/settings"
	"warden/internal/namelist"
	"warden/internal/state/quota"
	"warden/policy"
)

// Fetch returns the whole records of a cluster, with their versions. Errors: CodeDenied unless the
// caller is an auditor or an admin; CodeUnsupported if a record has a setting that this build does
// not know, because an export would lack the setting and an apply might reset it.
func Fetch(ctx context.Context, d *cli.Daemon) (*Setup, error) {
	// The cluster's record comes last, because reading it proves that the caller still sees all.
	zones, err := cli.Listed(ctx, d, api.Kind_KIND_ZONE, false, (*api.Object).GetZone)
	// The manager's hint offers a role that is not enough.
	if cli.Code(err) == warden.CodeDenied && d.Remote != nil {
		return nil, warden.Hint(d.Explain(ctx, err), "only an auditor or an admin can read the cluster's rules")
	}
	if err == nil {
		zones, err = wholeZones(ctx, d, zones)
	}
	if err != nil {
		return nil, err
	}
	operators, listErr := allOperators(ctx, d)
	cluster, err := d.Cluster(ctx)
	if err = cmp.Or(err, listErr); err != nil {
		return nil, err
	}
	s := &Setup{Cluster: cluster, Zones: byName(zones), Operators: byName(operators)}
	if newer := s.newer(); len(newer) > 0 {
		return nil, warden.Hint(warden.Errorf(warden.CodeUnsupported, "reading the cluster's rules",
			"this wardenctl does not know all settings of %s", namelist.Some(newer, 3)),
			"use the wardenctl of the managers' release; `wardenctl version` shows both")
	}
	cluster.CompanyCa = settings.CompanySettings(cluster.CompanyCa)
	return s, nil
}

// allOperators asks for the list in pieces, because it can be too large for one answer.
func allOperators(ctx context.Context, d *cli.Daemon) (operators []*api.Operator, err error) {
	lines, err := d.AllLines(ctx, &api.BrowseRequest{Kind: api.Kind_KIND_OPERATOR, Whole: true})
	for _, line := range lines {
		operators = append(operators, line.GetObject().GetOperator())
	}
	return operators, err
}

// wholeZones reads the zones again by ID, because a full list lacks the entries of egress lists. It
// halves a request whose answer is too large, or in which a zone was removed meanwhile.
func wholeZones(ctx context.Context, d *cli.Daemon, zones []*api.Zone) ([]*api.Zone, error) {
	var ids []string
	for _, z := range zones {
		ids = append(ids, z.Id)
	}
	whole, err := cli.Listed(ctx, d, api.Kind_KIND_ZONE, false, (*api.Object).GetZone, ids...)
	switch code := cli.Code(err); {
	case len(ids) == 1 && code == warden.CodeNotFound:
		return nil, nil
	case len(ids) <= 1 || code != warden.CodeTooLarge && code != warden.CodeNotFound:
		return whole, err
	}
	for half := range slices.Chunk(zones, (len(zones)+1)/2) {
		part, err := wholeZones(ctx, d, half)
		if err != nil {
			return nil, err
		}
		whole = append(whole, part...)
	}
	return whole, nil
}

// newer names the records that have something unknown. It skips the messages inside them that hold
// no settings, such as the CAs of the cluster and the keys of an operator.
func (s *Setup) newer() (names []string) {
	if len(s.Cluster.ProtoReflect().GetUnknown()) > 0 || slices.ContainsFunc(s.Cluster.OidcIssuers, hasUnknown) ||
		hasUnknown(&api.Cluster{PlacementStrategy: s.Cluster.PlacementStrategy}) || hasUnknownQuota(s.Cluster.DefaultQuotas) {
		names = append(names, "the cluster")
	}
	for _, z := range s.Zones {
		if hasUnknown(z) || hasUnknownQuota(z.Quotas) {
			names = append(names, "zone "+z.Name)
		}
	}
	for _, o := range s.Operators {
		if len(o.ProtoReflect().GetUnknown()) > 0 || slices.ContainsFunc(o.Grants, isUnknownGrant) {
			names = append(names, "operator "+o.Name)
		}
	}
	return names
}

// hasUnknown reports whether a message has an unknown field or value of an enum, at any depth.
func hasUnknown[M proto.Message](m M) bool {
	return protorange.Range(m.ProtoReflect(), func(path protopath.Values) error {
		last := path.Index(-1)
		number, isEnum := last.Value.Interface().(protoreflect.EnumNumber)
		field := last.Step.FieldDescriptor()
		if last.Step.Kind() == protopath.UnknownAccessStep || isEnum && field != nil && field.Enum().Values().ByNumber(number) == nil {
			return errors.ErrUnsupported
		}
		return nil
	}) != nil
}

func hasUnknownQuota(limits map[string]int64) bool {
	for name := range limits {
		if !slices.Contains(quota.Names, name) {
			return true
		}
	}
	return false
}

func isUnknownGrant(g *api.Grant) bool {
	_, known := policy.RoleNamed(g.Role)
	return !known || hasUnknown(g)
}
