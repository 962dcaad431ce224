package access

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden/api"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/namelist"
	"warden/policy"
)

func operatorListCommand(c *cli.Run) *cobra.Command {
	flags := cli.ListFlags{Keys: []string{"id", "name", "role", "zone"}}
	return flags.Ls(&cobra.Command{
		Short:   "List operators",
		Long:    "List operators. --zone shows everybody who can see the zone, including admins and auditors.",
		Example: "  wardenctl operator ls\n  wardenctl operator ls --zone prod",
		RunE: c.Reading(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			f, err := flags.Wanted(ctx, c, d)
			if err != nil {
				return err
			}
			operators, invited, err := operators(ctx, d, flags.Local)
			if err != nil {
				return err
			}
			return flags.Print(c, operatorListing(operators, invited, f, flags.ID, time.Now()))
		}),
	})
}

// operators returns the operators that the references name, or all. It also returns the invitations
// that can still be used, by the ID of their operator.
func operators(ctx context.Context, d *cli.Daemon, local bool, references ...string) ([]*api.Operator, map[string][]*api.Token, error) {
	operators, err := cli.Listed(ctx, d, api.Kind_KIND_OPERATOR, local, (*api.Object).GetOperator, references...)
	if err != nil {
		return nil, nil, err
	}
	tokens, err := cli.Listed(ctx, d, api.Kind_KIND_TOKEN, local, (*api.Object).GetToken)
	invited := map[string][]*api.Token{}
	for _, t := range tokens {
		if clusterhealth.TokenStatus(t, time.Now()) == clusterhealth.TokenValid {
			invited[t.GetOperatorId()] = append(invited[t.GetOperatorId()], t)
		}
	}
	return operators, invited, err
}

// operatorListing returns the table of operators, sorted by name. Pure.
func operatorListing(operators []*api.Operator, invited map[string][]*api.Token, f opt.Filters, id func(string) string,
	now time.Time) ui.Listing {
	var rows []ui.Row
	for _, o := range slices.SortedFunc(slices.Values(operators), func(a, b *api.Operator) int {
		return cmp.Compare(a.GetName(), b.GetName())
	}) {
		hasRole := func(role string) bool {
			return slices.ContainsFunc(o.GetGrants(), func(g *api.Grant) bool { return strings.EqualFold(g.GetRole(), role) })
		}
		sees := func(zone string) bool { return policy.Holds(o.GetGrants(), policy.View, zone) }
		if f.Fits("id", opt.Prefix(o.GetId())) && f.Fits("name", opt.Prefix(o.GetName())) && f.Fits("role", hasRole) && f.Fits("zone", sees) {
			rows = append(rows, ui.Row{
				"ID": id(o.GetId()), "Name": o.GetName(), "Grants": api.GrantsText(o.GetGrants()),
				"Keys": keysText(o, len(invited[o.GetId()]), now), "CreatedAt": ui.Ago(o.GetMeta().GetCreatedNs(), now),
			})
		}
	}
	return ui.Table(rows, "ID", "Name", "Grants", "Keys", "CreatedAt")
}

// keysText counts an operator's keys by their state, such as "1 renewing, 1 invited".
func keysText(o *api.Operator, invited int, now time.Time) string {
	counts := map[string]int{"invited": invited}
	for _, k := range o.GetKeys() {
		switch {
		case k.GetOidc() != nil:
			if k.GetExpiresNs() > now.UnixNano() {
				counts["oidc"]++
			}
		case k.GetExpiresNs() <= now.UnixNano():
			counts["expired"]++
		case k.GetParentId() != "":
			counts["exported"]++
		case k.GetStatic():
			counts["static"]++
		default:
			counts["renewing"]++
		}
	}
	var parts []string
	for _, state := range []string{"renewing", "static", "oidc", "exported", "expired", "invited"} {
		if counts[state] > 0 {
			parts = append(parts, namelist.Plural(counts[state], state, state))
		}
	}
	if n := len(o.GetSubjects()); n > 0 {
		parts = append(parts, namelist.Plural(n, "subject", "subjects"))
	}
	if n := len(o.GetOidcBindings()); n > 0 {
		parts = append(parts, namelist.Plural(n, "binding", "bindings"))
	}
	return cmp.Or(strings.Join(parts, ", "), "none")
}

func operatorInspectCommand(c *cli.Run) *cobra.Command {
	return c.Inspect(api.Kind_KIND_OPERATOR, &cobra.Command{
		Use:     "inspect OPERATOR...",
		Short:   "Show operators as JSON or text, with their keys and unused invitations",
		Example: "  wardenctl operator inspect --pretty alice",
	}, func(ctx context.Context, d *cli.Daemon, ref string) (dockerview.Object, error) {
		operators, invited, err := operators(ctx, d, false, ref)
		if err != nil {
			return nil, err
		}
		if len(operators) != 1 {
			return nil, cli.NoObject("operator", ref)
		}
		return dockerview.Operator(operators[0], invited[operators[0].GetId()]), nil
	})
}
