package ca

import (
	"context"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/internal/durable"
	"warden/internal/keys/jwtsvid"
)

func identityPublishCommand(c *cli.Run) *cobra.Command {
	return &cobra.Command{
		Use:   "publish FOLDER",
		Short: "Write the files with which a cloud or Vault verifies the tokens of tasks",
		Long: `Write the OIDC discovery document to FOLDER/` + jwtsvid.DiscoveryPath + `, and the public keys to FOLDER/` + jwtsvid.KeySetPath + `. Serve
the folder at the issuer's URL, which the command prints and "wardenctl swarm update --identity-issuer" sets. The files hold no secret,
but whoever can change them can pose as any task.

The keys change with each rotation of the workload CA, so run the command several times a day, and after each removal of a compromised
node. A task with --identity always has the present files in ` + warden.IdentityDir + `, and can serve them instead.`,
		Example: "  wardenctl identity publish /var/www/id.example.org",
		Args:    opt.Takes(1, 1),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			st, err := identityStatus(ctx, d)
			if err != nil {
				return err
			}
			if err := publish(args[0], st); err != nil {
				return err
			}
			c.Println(st.GetIssuer())
			return nil
		}),
	}
}

// publish replaces the two documents in dir, each with one rename.
func publish(dir string, st *api.IdentityStatusReply) error {
	const op = "publishing the keys for tokens"
	if len(st.GetCa().TokenKeys()) == 0 {
		return warden.Hint(warden.Errorf(warden.CodeNotFound, op, "the cluster has no such key yet"),
			"the leader creates one just after an admin has run `wardenctl zone update --audience-add AUDIENCE ZONE`, "+
				"which lets every service of the zone get such tokens")
	}
	keySet, err := jwtsvid.KeySet(st.GetCa().TokenKeys())
	if err != nil {
		return warden.Recode(warden.CodeCorrupt, op, err)
	}
	discovery := filepath.Join(dir, filepath.FromSlash(jwtsvid.DiscoveryPath))
	if err := os.MkdirAll(filepath.Dir(discovery), 0o755); err != nil {
		return durable.InputError(op, err)
	}
	if err := durable.WriteFile(filepath.Join(dir, jwtsvid.KeySetPath), keySet, 0o644); err != nil {
		return warden.Wrap(op, err)
	}
	return warden.Wrap(op, durable.WriteFile(discovery, jwtsvid.Discovery(st.GetIssuer()), 0o644))
}
