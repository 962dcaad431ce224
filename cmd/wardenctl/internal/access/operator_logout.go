package access

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/namelist"
	"warden/policy"
)

func operatorLogoutCommand(c *cli.Run) *cobra.Command {
	return &cobra.Command{
		Use:   "logout PERSON...",
		Short: "End all keys of a person, at every operator",
		Long: `End all keys of a person, at every operator. PERSON is a mail address, a user name or ISSUER:SUBJECT, as "wardenctl audit ls"
shows them after a login with OIDC. A user name also ends the keys of the CI jobs that the user has started. The name of an operator
ends all keys and invitations of that operator.

The connections of the keys end, and the join tokens that were minted with them are revoked. Grants, bindings and subjects stay, so
first remove the person at the identity provider. If a PERSON has no key, the command ends the keys of the others, and then fails.`,
		Example:           "  wardenctl operator logout alice@example.org\n  wardenctl operator logout corp:00u1a2b3 alice",
		Args:              opt.Takes(1, -1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE:              c.With(func(ctx context.Context, d *cli.Daemon, args []string) error { return logOut(ctx, c, d, trimmed(args)) }),
	}
}

func logOut(ctx context.Context, c *cli.Run, d *cli.Daemon, people []string) error {
	all, invited, err := operators(ctx, d, false)
	if err != nil {
		return err
	}
	me, err := d.Control.WhoAmI(ctx, &api.WhoAmIRequest{})
	if err != nil {
		return err
	}
	if !policy.Holds(me.GetGrants(), policy.Administer, "") {
		// Such a caller may not see all keys. The manager refuses this call, and records that.
		_, err := d.Control.UpdateOperator(ctx, &api.UpdateOperatorRequest{Reference: people[0]})
		return cmp.Or(err, policy.Require(me.GetName(), me.GetGrants(), policy.Administer, ""))
	}
	ending, unknown := map[string][]string{}, []string(nil)
	for _, person := range people {
		found := keysOf(person, all, invited)
		if len(found) == 0 {
			unknown = append(unknown, warden.Clip(person))
		}
		for name, ids := range found {
			ending[name] = slices.Compact(slices.Sorted(slices.Values(append(ending[name], ids...))))
		}
	}
	// The caller's own key may be among the keys, so it must end last.
	names := slices.Sorted(maps.Keys(ending))
	if i := slices.Index(names, me.GetName()); i >= 0 {
		names = append(slices.Delete(names, i, i+1), me.GetName())
	}
	err = c.Each(names, func(name string) (string, error) {
		o, ids := all[slices.IndexFunc(all, func(o *api.Operator) bool { return o.GetName() == name })], ending[name]
		if err := c.Outcome(d.Control.UpdateOperator(ctx, &api.UpdateOperatorRequest{Reference: o.GetId(), RemoveKeys: ids})); err != nil {
			return "", err
		}
		c.WarnAll(waysBack(o, invited[o.GetId()], ids))
		return ui.Clean(name) + ": ended " + namelist.Plural(len(ids), "key", "keys"), nil
	})
	if err != nil || len(unknown) == 0 {
		return err
	}
	return warden.Hint(warden.Errorf(warden.CodeNotFound, "", "no key belongs to %s", strings.Join(unknown, " or ")),
		"the person may have logged in under another name: see `wardenctl audit ls --action 'log in' --since 12h` and `wardenctl operator ls`")
}

// keysOf returns the IDs of the person's keys and invitations, by the name of their operator. Pure.
func keysOf(person string, all []*api.Operator, invited map[string][]*api.Token) map[string][]string {
	account := func(l *api.OIDCLogin) string { return l.Issuer() + ":" + l.GetSubject() }
	named := func(l *api.OIDCLogin) bool {
		return l != nil && person != "" && (person == account(l) || person == l.Person() || strings.EqualFold(person, l.GetName()))
	}
	// A person's name can change between two logins, so keys also match by subject. That holds only
	// for logins with a browser, because a job's subject names no person.
	accounts := map[string]bool{}
	for _, o := range all {
		for _, k := range o.GetKeys() {
			if named(k.GetOidc()) && k.GetOidc().GetBrowser() {
				accounts[account(k.GetOidc())] = true
			}
		}
	}
	ids := map[string][]string{}
	for _, o := range all {
		name := o.GetName()
		for _, k := range o.GetKeys() {
			if name == person || named(k.GetOidc()) || accounts[account(k.GetOidc())] {
				ids[name] = append(ids[name], k.GetId())
			}
		}
		if name == person {
			for _, t := range invited[o.GetId()] {
				ids[name] = append(ids[name], t.GetId())
			}
		}
	}
	return ids
}

// waysBack says how the holder of the ended keys may still act as the operator. Pure.
func waysBack(o *api.Operator, invitations []*api.Token, ended []string) (warnings []string) {
	if len(o.GetOidcBindings()) > 0 {
		warnings = append(warnings, fmt.Sprintf("the person can log in as %s again while the provider's tokens match one of its bindings", o.GetName()))
	}
	keyStays := func(k *api.OperatorKey) bool { // An exported key ends with its parent.
		return k.GetOidc() == nil && k.GetParentId() == "" && !slices.Contains(ended, k.GetId())
	}
	invitationStays := func(t *api.Token) bool { return !slices.Contains(ended, t.GetId()) }
	if len(o.GetSubjects()) > 0 || slices.ContainsFunc(o.GetKeys(), keyStays) || slices.ContainsFunc(invitations, invitationStays) {
		warnings = append(warnings, fmt.Sprintf("operator %s also has keys, invitations or subjects whose holder is unknown. "+
			"They still work: see `wardenctl operator inspect %[1]s`", o.GetName()))
	}
	return warnings
}
