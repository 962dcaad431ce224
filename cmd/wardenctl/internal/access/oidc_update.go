package access

import (
	"context"

	"github.com/spf13/cobra"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/settings"
	"warden/internal/access/oidcrule"
)

const emailProofHelp = `Bind a person by sub or oid if you can. A mail address that the provider calls unverified matches no binding.
If the ID token does not say whether the address is verified, --email-proof decides:

  required  the provider's userinfo must call the address verified
  userinfo  the provider's userinfo must have the address; the default for a new issuer that has userinfo
  optional  the address also matches without an answer from userinfo`

// issuerFlags declares the flags of the rows, which include --email-proof.
func issuerFlags(cmd *cobra.Command, rows settings.Table, issuer *api.OIDCIssuer) {
	rows.Flags(cmd.Flags(), issuer)
	cmd.RegisterFlagCompletionFunc("email-proof",
		cobra.FixedCompletions([]string{"required", "userinfo", "optional"}, cobra.ShellCompDirectiveNoFileComp))
}

func oidcUpdateCommand(c *cli.Run) *cobra.Command {
	given := &api.OIDCIssuer{}
	cmd := &cobra.Command{
		Use:               "update [flags] NAME",
		Short:             "Change the proof that an identity provider must give for mail addresses",
		Long:              "Change the proof that an identity provider must give for mail addresses. Its other settings stay.\n\n" + emailProofHelp,
		Example:           "  wardenctl oidc update corp --email-proof required",
		Args:              opt.Takes(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			if given.EmailProof == 0 {
				return opt.Usage(cmd, "nothing to change: give --email-proof")
			}
			return nil
		},
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			cluster, _, err := issuers(ctx, d, false)
			if err != nil {
				return err
			}
			issuer := cluster.OIDCIssuer(plainName(args[0]))
			if issuer == nil {
				return oidcrule.NoIssuer(args[0])
			}
			issuer.EmailProof = given.EmailProof
			if err := c.Outcome(d.Control.AddIssuer(ctx, &api.AddIssuerRequest{Issuer: issuer})); err != nil {
				return err
			}
			return c.Println(issuer.Name)
		}),
	}
	issuerFlags(cmd, settings.Table{settings.Issuer.Row("email-proof")}, given)
	return cmd
}
