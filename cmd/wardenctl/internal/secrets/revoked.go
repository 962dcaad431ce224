package secrets

import (
	"context"

	"github.com/spf13/cobra"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
)

func revokedCommand(c *cli.Run) *cobra.Command {
	var nodes, notConfidential bool
	cmd := &cobra.Command{
		Use:   "revoked NAME...",
		Short: "Confirm that a stolen value has stopped working",
		Long: `Confirm that the stolen values of a secret have stopped working. After "node rm --compromised", "status" lists what a
thief can still use. A rotation is not enough, because a database or another system may still accept the stolen value.

This command revokes nothing. First rotate or remove the secret, and revoke the stolen value at its issuer. The command then takes
the secret off the list, and the audit log records who has confirmed it.

A stolen value stays on the list while it is the current one, even if you store it again. If the value is not confidential, such
as a user's name, --not-confidential keeps the value and takes it off the list.

With --node, each NAME is a removed node. You confirm that you have replaced the other credentials on its host, such as passwords
in variables. Only an admin can do this, or confirm a secret that was removed.`,
		Example: "  wardenctl secret revoked api-key\n  wardenctl secret revoked --node worker-2",
		Args:    opt.Takes(1, -1), ValidArgsFunction: c.Names(api.Kind_KIND_SECRET),
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			if nodes && notConfidential {
				return opt.Usage(cmd, "--not-confidential is for secrets, so it does not go with --node")
			}
			return nil
		},
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			kind := api.Kind_KIND_SECRET
			if nodes {
				kind = api.Kind_KIND_TOMBSTONE
			}
			return c.Each(args, func(ref string) (string, error) {
				reply, err := d.Control.RotateSecret(ctx, &api.RotateSecretRequest{Reference: ref, Revoked: kind, NotConfidential: notConfidential})
				c.WarnAll(reply.GetWarnings())
				return ref, err
			})
		}),
	}
	cmd.Flags().BoolVar(&nodes, "node", false, "confirm the other credentials of removed nodes, instead of secrets")
	cmd.Flags().BoolVar(&notConfidential, "not-confidential", false, "keep the current value, because it is of no use to a thief")
	return cmd
}
