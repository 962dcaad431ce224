package access

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/settings"
	"warden/cmd/wardenctl/internal/ui"
)

func OperatorCommand(c *cli.Run) *cobra.Command {
	return opt.Group("operator", "Manage the people and programs that use the cluster from their own machines",
		"  wardenctl operator invite alice --role deployer --zone prod\n  wardenctl operator ls",
		operatorInviteCommand(c), operatorCreateCommand(c), operatorListCommand(c), operatorInspectCommand(c), operatorUpdateCommand(c),
		operatorLogoutCommand(c), operatorRemoveCommand(c))
}

// trimmed returns the words without the spaces around them.
func trimmed(words []string) (out []string) {
	for _, w := range words {
		out = append(out, strings.TrimSpace(w))
	}
	return out
}

func operatorInviteCommand(c *cli.Run) *cobra.Command {
	var (
		role        roleFlags
		ttl, static time.Duration
		quiet       bool
	)
	var afterStatic int // the index of the argument that follows --static
	cmd := &cobra.Command{
		Use:   "invite [flags] NAME",
		Short: "Invite an operator, and print the command that logs the operator in",
		Long: `Invite an operator, and print the command that logs the operator in. Send the command to the operator over a private
channel: anyone who has it can log in once, until the invitation expires. To let an existing operator log in on another machine,
invite the same name again without --role.

` + rolesHelp + `

An operator's key renews itself. With --static, the key never changes, so "wardenctl context export" can hand it to a CI system.`,
		Example: `  wardenctl operator invite alice --role deployer --zone prod
  wardenctl operator invite alice
  wardenctl operator invite ci --role deployer --zone test,prod --static=30d`,
		ValidArgsFunction: c.FirstName(api.Kind_KIND_OPERATOR, opt.NoFiles),
		RunE: func(cmd *cobra.Command, args []string) error {
			// In "--static 30d", the lifetime arrives as an argument, because the flag needs no
			// value. A name such as "2y" is a duration too, so the argument after the flag wins.
			if len(args) == 2 && static != 0 {
				for _, i := range []int{min(afterStatic, 1), 0, 1} {
					if d, err := opt.ParseDuration(args[i]); err == nil {
						static, args = d, []string{args[1-i]}
						break
					}
				}
			}
			if err := opt.Takes(1, 1)(cmd, args); err != nil {
				return err
			}
			grants, err := role.grants(cmd)
			if err != nil {
				return err
			}
			return c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
				reply, err := d.Control.InviteOperator(ctx,
					&api.InviteOperatorRequest{Name: args[0], Grants: grants, TtlNs: int64(ttl), StaticNs: int64(static), ForNs: int64(role.period)})
				if err != nil {
					return err
				}
				c.WarnAll(reply.GetWarnings())
				line := reply.GetInvitation()
				if !quiet {
					fmt.Fprintf(c.Stderr, "Send this command to %s. It works once, until %s.\n", ui.Clean(args[0]),
						ui.Moment(reply.GetExpiresNs()))
					line = strings.Join(append([]string{"wardenctl login --invitation", line}, shellWords(reply.GetAddresses())...), " ")
				}
				return c.Println(ui.Clean(line))
			})(cmd, args)
		},
	}
	flags := cmd.Flags()
	role.add(flags, "role of a new operator")
	opt.Var(flags, &ttl, "ttl", "duration", "lifetime of the invitation (default "+warden.TokenTTLDefault.String()+")", opt.ParseDuration)
	opt.Var(flags, &static, "static", "duration", "make a key for CI that is never replaced and lives this long",
		func(text string) (time.Duration, error) {
			afterStatic = flags.NArg()
			return opt.ParseDuration(text)
		})
	flags.Lookup("static").NoOptDefVal = fmt.Sprintf("%dd", warden.StaticKeyDefault/(24*time.Hour))
	flags.BoolVarP(&quiet, "quiet", "q", false, "print only the invitation")
	return cmd
}

const subjectsHelp = `A client whose certificate has a bound subject acts as the operator, at managers that run with
--docker-listen and trust the certificate's CA with --tls-ca. Write the subject as 'CN=alice,O=Acme', or as OpenSSL prints it. A
subject has one operator.`

func operatorCreateCommand(c *cli.Run) *cobra.Command {
	var (
		role    roleFlags
		request = &api.CreateOperatorRequest{}
	)
	cmd := &cobra.Command{
		Use:   "create [flags] NAME",
		Short: "Create an operator without an invitation, for OIDC or a certificate of your own CA",
		Long:  "Create an operator without an invitation. " + subjectsHelp + "\n\n" + bindingsHelp + "\n\n" + rolesHelp,
		Example: "  wardenctl operator create jenkins --role deployer --zone test --subject 'CN=jenkins,O=Acme'\n" +
			"  wardenctl operator create shop --role deployer --zone shop --oidc corp:groups=shop",
		Args:              opt.Takes(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			grants, err := role.grants(cmd)
			if err != nil {
				return err
			}
			return c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
				request.Name, request.Grants, request.ForNs = args[0], grants, int64(role.period)
				if err := c.Outcome(d.Control.CreateOperator(ctx, request)); err != nil {
					return err
				}
				return c.Println(args[0])
			})(cmd, args)
		},
	}
	role.add(cmd.Flags(), "role of the operator")
	settings.Operator.Flags(cmd.Flags(), request)
	return cmd
}

// shellWords returns the addresses as words for a command that is pasted into a shell. An IPv6
// address is quoted, because a shell takes its brackets for a pattern. An address with any other
// special character is left out, because managers choose their own addresses.
func shellWords(addresses []string) (words []string) {
	for _, a := range addresses {
		switch {
		case !opt.PlainWord().MatchString(strings.NewReplacer("[", "0", "]", "0", ":", "0").Replace(a)):
		case strings.ContainsAny(a, "[]"):
			words = append(words, `"`+a+`"`)
		default:
			words = append(words, a)
		}
	}
	return words
}

func operatorUpdateCommand(c *cli.Run) *cobra.Command {
	var (
		role    roleFlags
		request = &api.UpdateOperatorRequest{}
	)
	cmd := &cobra.Command{
		Use:   "update [flags] OPERATOR",
		Short: "Change the grants, subjects or bindings of an operator, or remove a key",
		Long: `Change the grants, subjects or bindings of an operator, or remove a key. A grant is a role with its zones, and is written as
ROLE or ROLE:ZONE[,ZONE...]. A change of the grants ends the operator's open connections on all managers. Removing a key ends the
connections that use the key.

` + rolesHelp + "\n\n" + bindingsHelp + "\n\n# Ways to log in\n" + subjectsHelp,
		Example: `  wardenctl operator update alice --role viewer --zone prod
  wardenctl operator update alice --grant-add deployer:test --grant-rm auditor
  wardenctl operator update alice --grant-add maintainer:prod --for 4h
  wardenctl operator update alice --key-rm 7kq0d2m4x1zz
  wardenctl operator update ci --oidc-add github:repository_id=42,ref=refs/heads/main
  wardenctl operator update alice --subject-add 'CN=alice,O=Acme'`,
		Args:              opt.Takes(1, 1),
		ValidArgsFunction: c.FirstName(api.Kind_KIND_OPERATOR, opt.NoFiles),
		RunE: func(cmd *cobra.Command, args []string) error {
			grants, err := role.grants(cmd)
			if err != nil {
				return err
			}
			for i, ref := range request.RemoveKeys {
				if request.RemoveKeys[i], err = opt.TokenID(ref); err != nil {
					return err
				}
			}
			if role.period != 0 && len(request.Add) == 0 {
				return opt.Usage(cmd, "--for needs --grant-add, which keeps the other grants")
			}
			if request.Grants = grants; proto.Size(request) == 0 {
				return opt.Usage(cmd, "nothing to change: give --role, --grant-add, --grant-rm, --key-rm, --oidc-add, --oidc-rm, --subject-add or --subject-rm")
			}
			return c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
				request.Reference, request.ForNs = args[0], int64(role.period)
				reply, err := d.Control.UpdateOperator(ctx, request)
				if err != nil {
					return err
				}
				c.Changed(reply)
				return c.Println(args[0])
			})(cmd, args)
		},
	}
	flags := cmd.Flags()
	role.add(flags, "replace all grants with this role")
	settings.Operator.UpdateFlags(flags, request)
	flags.StringArrayVar(&request.RemoveKeys, "key-rm", nil, "remove the key or the invitation with this `ID`; a whole invitation works too (repeatable)")
	return cmd
}

func operatorRemoveCommand(c *cli.Run) *cobra.Command {
	remove := c.Removal(api.ControlClient.RemoveOperator)
	return &cobra.Command{
		Use:     "rm OPERATOR...",
		Aliases: []string{"remove"},
		Short:   "Remove operators, with their keys and invitations",
		Long: `Remove operators, with their keys and invitations. Their open connections end on all managers before the command returns.
The objects that they created stay. The command names the services that an operator created or last changed, because these keep
running and keep getting secrets. "wardenctl audit ls --operator NAME" shows all that an operator did.`,
		Example:           "  wardenctl operator rm alice",
		Args:              opt.Takes(1, -1),
		ValidArgsFunction: c.Names(api.Kind_KIND_OPERATOR),
		RunE:              c.With(remove),
	}
}
