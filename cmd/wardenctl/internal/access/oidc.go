package access

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/settings"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/access/idtoken"
	"warden/internal/access/oidcrule"
)

const bindingsHelp = `A binding has the form ISSUER:CLAIM=VALUE[,CLAIM=VALUE...]. Whoever has an ID token of that issuer with all
these claims can log in as the operator. A claim that is a list, such as groups, must contain the value. There are no wildcards; for the
tags of a repository, bind ref_type=tag. Removing a binding ends its logins.`

func OIDCCommand(c *cli.Run) *cobra.Command {
	return opt.Group("oidc", "Manage the identity providers with which people and CI jobs log in",
		"  wardenctl oidc add corp --issuer https://id.example.org --client-id warden\n  wardenctl oidc ls",
		oidcAddCommand(c), oidcListCommand(c), oidcUpdateCommand(c), oidcRemoveCommand(c))
}

func oidcAddCommand(c *cli.Run) *cobra.Command {
	var (
		issuer  = &api.OIDCIssuer{}
		keyFile string
	)
	cmd := &cobra.Command{
		Use:   "add [flags] NAME",
		Short: "Add an OpenID Connect provider, and print the command that logs in with it",
		Long: `Add an OpenID Connect provider, and print the command that logs in with it. That command holds no secret. Nobody can log
in before an operator has a binding; see "wardenctl operator update --help".

People need --client-id: register Warden at the provider as a public (native) client with PKCE. An issuer without a client
serves CI jobs. To use one provider for both, add it under two names.

Managers fetch the provider's keys, through HTTPS_PROXY if the daemon has it. With --keys they contact nobody, and you repeat this
command when the keys change. Repeating it with the same name and URL replaces all other settings, and keeps the bindings and
--email-proof.

# Mail addresses
` + emailProofHelp,
		Example: `  wardenctl oidc add corp --issuer https://id.example.org --client-id warden
  wardenctl oidc add gitlab --issuer https://gitlab.example.org --keys jwks.json --ttl 1h`,
		Args:              opt.Takes(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
		PreRunE: func(cmd *cobra.Command, args []string) error {
			issuer.Name = plainName(args[0])
			if issuer.Url == "" {
				return opt.Usage(cmd, "give the provider's URL with --issuer")
			}
			if keyFile != "" {
				// The client parses the file, so that a private key given by mistake stays here.
				text, err := c.ReadText(cmd.Context(), "key set", keyFile, 16*oidcrule.KeysBytesMax)
				if err != nil {
					return err
				}
				if issuer.Keys, err = idtoken.CompactKeys(text); err != nil {
					return warden.Hint(warden.Wrap("reading "+keyFile, err), "save the page that jwks_uri names in the provider's configuration")
				}
			}
			return settings.Normalize(issuer)
		},
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			if err := c.Outcome(d.Control.AddIssuer(ctx, &api.AddIssuerRequest{Issuer: issuer})); err != nil {
				return err
			}
			cluster, login, err := issuers(ctx, d, false)
			if err != nil {
				return err
			}
			if issuer.ClientId != "" {
				fmt.Fprintf(c.Stderr, "The provider must allow the redirect %s.\n", redirectText(issuer))
			} else {
				fmt.Fprintf(c.Stderr, "A CI job's token needs the audience %s.\n", ui.Clean(idtoken.Audience(cluster.GetId())))
			}
			fmt.Fprintf(c.Stderr, "Bind claims with `wardenctl operator update NAME --oidc-add %s:CLAIM=VALUE`. Then this command logs in:\n", issuer.Name)
			return c.Println(ui.Clean(login(issuer.Name)))
		}),
	}
	flags := cmd.Flags()
	issuerFlags(cmd, settings.Issuer, issuer)
	// The table has only fingerprints of these two.
	flags.StringVar(&issuer.PublicSecret, "public-secret", "",
		"`TEXT` that some providers call the secret of a desktop client; anybody who reaches a manager can read it")
	flags.StringVar(&keyFile, "keys", "", "`FILE` with the provider's JSON Web Key Set, for managers that cannot reach it")
	return cmd
}

func redirectText(i *api.OIDCIssuer) string {
	return cmp.Or(i.GetRedirectUrl(), oidcrule.DefaultRedirect+", with any port.\n"+
		"For Okta and Entra, add --redirect "+idtoken.FixedRedirect+" to this command, and register that URL instead")
}

// issuers returns the cluster's record, and a function that gives the login command for an issuer.
func issuers(ctx context.Context, d *cli.Daemon, local bool) (*api.Cluster, func(name string) string, error) {
	found, err := cli.Listed(ctx, d, api.Kind_KIND_CLUSTER, local, (*api.Object).GetCluster)
	if err != nil {
		return nil, nil, err
	}
	// An operator who is limited to zones gets a short record.
	if len(found) == 0 || found[0].GetIssuingGeneration() == 0 {
		return nil, nil, warden.Errorf(warden.CodeDenied, "reading the OIDC issuers", "only auditors and admins may see them")
	}
	me, err := d.Control.WhoAmI(ctx, &api.WhoAmIRequest{})
	var addresses []string
	for _, m := range me.GetManagers().GetManagers() {
		addresses = append(addresses, m.GetAddress())
	}
	return found[0], func(name string) string {
		return fmt.Sprintf("wardenctl login --oidc %s --root-hash %x %s", name, sha256.Sum256(found[0].GetRootCert()),
			strings.Join(shellWords(addresses), " "))
	}, err
}

func oidcListCommand(c *cli.Run) *cobra.Command {
	flags := cli.ListFlags{Keys: []string{"name"}}
	return flags.Ls(&cobra.Command{
		Short:   "List the identity providers",
		Example: "  wardenctl oidc ls\n  wardenctl oidc ls --format '{{.Login}}'",
		RunE: c.Reading(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			f, err := flags.Wanted(ctx, c, d)
			if err != nil {
				return err
			}
			cluster, login, err := issuers(ctx, d, flags.Local)
			if err != nil {
				return err
			}
			var rows []ui.Row
			for _, i := range cluster.GetOidcIssuers() {
				if !f.Fits("name", opt.Prefix(i.GetName())) {
					continue
				}
				row := ui.Row{"Name": i.GetName(), "URL": i.GetUrl(), "Client": i.GetClientId(), "Keys": "fetched",
					"Audience": idtoken.Audience(cluster.GetId()), "Login": login(i.GetName()), "Scopes": strings.Join(i.GetScopes(), ","),
					"Redirect": "", "JobTTL": oidcrule.KeyTTL(i, false).String(), "PersonTTL": "", "EmailProof": oidcrule.EmailProofWord(i)}
				if len(i.GetKeys()) > 0 {
					row["Keys"] = "given"
				}
				if i.GetClientId() != "" {
					row["Redirect"], row["PersonTTL"] = cmp.Or(i.GetRedirectUrl(), oidcrule.DefaultRedirect), oidcrule.KeyTTL(i, true).String()
					row["Audience"], row["JobTTL"] = "", ""
				}
				rows = append(rows, row)
			}
			return flags.Print(c, ui.Listing{Key: "Name", Rows: ui.RowsOf(rows), Shown: []string{"Name", "URL", "Client", "Keys", "Audience"},
				Fields: []string{"Name", "URL", "Client", "Keys", "Audience", "Login", "Scopes", "Redirect", "JobTTL", "PersonTTL", "EmailProof"}})
		}),
	})
}

func oidcRemoveCommand(c *cli.Run) *cobra.Command {
	remove := c.Removal(api.ControlClient.RemoveIssuer)
	return &cobra.Command{
		Use:               "rm NAME...",
		Aliases:           []string{"remove"},
		Short:             "Remove identity providers, with their bindings and logins",
		Long:              "Remove identity providers, with their bindings and logins. The connections of these logins end on all managers.",
		Example:           "  wardenctl oidc rm corp",
		Args:              opt.Takes(1, -1),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE:              c.With(remove),
	}
}
