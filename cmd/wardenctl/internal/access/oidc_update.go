package access

import (
	"context"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/access/oidcrule"
)

const emailProofHelp = `Bind a person by sub or oid if you can. A mail address that the provider calls unverified matches no binding.
If the ID token does not say whether the address is verified, --email-proof decides:

  required  the provider's userinfo must call the address verified
  userinfo  the provider's userinfo must have the address; the default for a new issuer that has userinfo
  optional  the address also matches without an answer from userinfo`

func addEmailProof(cmd *cobra.Command, proof *api.EmailProof) {
	opt.Var(cmd.Flags(), proof, "email-proof", "string", "proof that a bound mail address needs: required, userinfo or optional",
		func(word string) (api.EmailProof, error) {
			if n := api.EmailProof_value["EMAIL_PROOF_"+strings.ToUpper(strings.TrimSpace(word))]; n != 0 {
				return api.EmailProof(n), nil
			}
			return 0, errors.New("want required, userinfo or optional")
		})
	cmd.RegisterFlagCompletionFunc("email-proof",
		cobra.FixedCompletions([]string{"required", "userinfo", "optional"}, cobra.ShellCompDirectiveNoFileComp))
}

func oidcUpdateCommand(c *cli.Run) *cobra.Command {
	var proof api.EmailProof
	cmd := &cobra.Command{
		Use:               "update [flags] NAME",
		Short:             "Change the proof that an identity provider must give for mail addresses",
		Long:              "Change the proof that an identity provider must give for mail addresses. Its other settings stay.\n\n" + emailProofHelp,
		Example:           "  wardenctl oidc update corp --email-proof required",
		Args:              opt.Takes(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			if proof == 0 {
				return opt.Usage(cmd, "nothing to change: give --email-proof")
			}
			return nil
		},
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			if err := d.Needs(ctx, warden.MailProofVersion, "--email-proof"); err != nil {
				return err
			}
			cluster, _, err := issuers(ctx, d, false)
			if err != nil {
				return err
			}
			issuer := cluster.OIDCIssuer(plainName(args[0]))
			if issuer == nil {
				return oidcrule.NoIssuer(args[0])
			}
			issuer.EmailProof = proof
			if err := c.Outcome(d.Control.AddIssuer(ctx, &api.AddIssuerRequest{Issuer: issuer})); err != nil {
				return err
			}
			return c.Println(issuer.Name)
		}),
	}
	addEmailProof(cmd, &proof)
	return cmd
}
