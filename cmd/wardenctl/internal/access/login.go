// Package access has the commands "login", "whoami", "context", "operator" and "oidc". It leaves
// the files of contexts to package remote.
package access

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/remote"
	"warden/tokens"
)

func LoginCommand(c *cli.Run) *cobra.Command {
	var invitation, fromFile, name string
	var oidc oidcFlags
	cmd := &cobra.Command{
		Use:   "login (--invitation INVITATION | --invitation-file FILE | --oidc ISSUER --root-hash HASH) ADDR...",
		Short: "Log in to a cluster with an invitation or an identity provider",
		Long: `Log in to a cluster with an invitation. An admin gets the whole command from "wardenctl operator invite". ADDR is an
address at which this machine reaches a manager; it may be that of a load balancer. The context remembers a URL, and asks there when
no known manager answers.

The command makes a key, which never leaves this machine, and stores it in a context. That context becomes the current one, so later
commands go to this cluster. If the login fails, repeat it.

Other users of this host can read command lines. --invitation-file reads the invitation from a file instead, or from standard input
if FILE is "-". A terminal does not echo the invitation.

With --oidc, an identity provider vouches for you instead. For a registry of images, use "wardenctl registry login".

# OIDC
` + oidcLoginHelp + `



` + cli.AddressForms,
		Example: `  wardenctl login --invitation WDNINV-1-... 192.0.2.1:2377
  wardenctl login --name prod --invitation-file - m1.example m2.example < invitation
  wardenctl login --oidc corp --root-hash 5f1c... m1.example
  wardenctl login --oidc corp`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("oidc") {
				return oidc.login(c, cmd, name, args)
			}
			if !cmd.Flags().Changed("invitation") && fromFile == "" {
				return noInvitation()
			}
			if fromFile == "" {
				invitation, args = mendInvitation(invitation, args)
			}
			if err := opt.Takes(1, remote.AddressesMax)(cmd, args); err != nil {
				return err
			}
			ctx := cmd.Context()
			if fromFile != "" {
				// The limit leaves room for line breaks.
				text, err := c.ReadText(ctx, "invitation", fromFile, 2*warden.TokenTextMax)
				if err != nil {
					return err
				}
				invitation = string(text)
			}
			token, err := tokens.ParseInvitation(string(ui.PlainText([]byte(invitation))))
			if err != nil {
				return err
			}
			if c.Timeout > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, c.Timeout)
				defer cancel()
			}
			folder := remote.UserFolder()
			name, err := folder.Login(ctx, name, token, args)
			if err != nil {
				return err
			}
			stored, err := folder.Read(name)
			if err != nil {
				return err
			}
			c.Printf("Logged in to cluster %s as %s.\nCurrent context is now %q.\n", ui.Clean(stored.ClusterID),
				ui.Clean(stored.Operator), name)
			if stored.Static {
				c.Printf("The key is static, and expires at %s. `wardenctl context export %s` writes it to a file for CI.\n",
					ui.Moment(stored.Expires.UnixNano()), name)
			}
			warnOfOverride(c, name)
			return nil
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&invitation, "invitation", "", "the `INVITATION` (visible to other users of this host: see --invitation-file)")
	flags.StringVar(&fromFile, "invitation-file", "", "`FILE` with the invitation, \"-\" for the terminal or standard input")
	flags.StringVar(&name, "name", "", "`NAME` of the new context (default: the operator's name)")
	cmd.MarkFlagsMutuallyExclusive("invitation", "invitation-file")
	oidc.add(cmd)
	// These flags of `docker login` lead to the hint about registries.
	flags.StringP("username", "u", "", "")
	flags.StringP("password", "p", "", "")
	flags.Bool("password-stdin", false, "")
	for _, hidden := range []string{"username", "password", "password-stdin"} {
		flags.Lookup(hidden).Hidden = true
		cmd.MarkFlagsMutuallyExclusive(hidden, "invitation", "invitation-file")
	}
	return cmd
}

func noInvitation() error {
	return warden.Hint(warden.Errorf(warden.CodeUsage, "", "logging in to a cluster needs --invitation, --invitation-file or --oidc"),
		"an admin gets the whole command from `wardenctl operator invite`; for a registry of images, use `wardenctl registry login`")
}

// mendInvitation joins an invitation that a mail program has broken into several words. It returns
// the invitation and the remaining words, or its input if no joining gives an invitation. Pure.
func mendInvitation(start string, words []string) (invitation string, rest []string) {
	for n := range min(len(words), remote.AddressesMax) + 1 {
		whole := start + strings.Join(words[:n], "")
		if _, err := tokens.ParseInvitation(whole); err == nil {
			return whole, words[n:]
		}
	}
	return start, words
}

// warnOfOverride warns if a variable keeps commands from using the context that has become current.
func warnOfOverride(c *cli.Run, name string) {
	if variable := os.Getenv("WARDEN_CONTEXT"); os.Getenv("WARDEN_HOST") != "" && name != remote.Default {
		c.Warn("WARDEN_HOST overrides the current context; unset it, or use --context %s", name)
	} else if variable != "" && variable != name {
		c.Warn("WARDEN_CONTEXT overrides the current context; unset it, or use --context %s", name)
	}
}

func WhoamiCommand(c *cli.Run) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:     "whoami",
		Short:   "Show who you are to the cluster, and what you may do",
		Example: "  wardenctl whoami\n  wardenctl whoami --format '{{.Name}}: {{.Grants}}'",
		Args:    opt.Takes(0, 0),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			me, err := d.Control.WhoAmI(ctx, &api.WhoAmIRequest{})
			if err != nil {
				return err
			}
			key, used := me.GetKey(), cmp.Or(d.Context, remote.Default)
			if format != "" {
				return ui.WriteObjects(c.Stdout, []dockerview.Object{{
					{"Kind", me.GetKind()}, {"Name", me.GetName()}, {"ID", me.GetOperatorId()}, {"Grants", api.GrantsText(me.GetGrants())},
					{"Context", used}, {"ClusterID", me.GetClusterId()}, {"Manager", me.GetHostname()}, {"ManagerID", me.GetNodeId()},
					{"Address", me.GetAddress()},
					{"KeyID", key.GetId()}, {"KeyStatic", key.GetStatic()}, {"KeyIssuedAt", dockerview.Stamp(key.GetIssuedNs())},
					{"KeyExpiresAt", dockerview.Stamp(key.GetExpiresNs())}, {"Person", key.GetOidc().Person()},
				}}, format)
			}
			tw := tabwriter.NewWriter(c.Stdout, 0, 1, 2, ' ', 0)
			line := func(name, text string) { fmt.Fprintf(tw, "%s:\t%s\n", name, ui.Clean(text)) }
			if key == nil {
				line("User", me.GetKind()+" "+me.GetName()+" at the daemon's socket")
			} else {
				line("Operator", me.GetName())
			}
			if key.GetOidc() != nil {
				line("Person", key.Oidc.Person())
			}
			line("Grants", api.GrantsText(me.GetGrants()))
			line("Context", used)
			line("Cluster", me.GetClusterId())
			line("Manager", me.GetHostname()+" ("+ui.ShortID(me.GetNodeId())+")")
			if key != nil {
				line("Your address", me.GetAddress())
				line("Key", key.GetId()+", "+keyKind(key.GetStatic(), key.GetOidc().Issuer())+", expires at "+ui.Moment(key.GetExpiresNs()))
			}
			return ui.WriteFailed(tw.Flush())
		}),
	}
	ui.FormatFlag(cmd, &format)
	return cmd
}

func keyKind(static bool, issuer string) string {
	if issuer != "" {
		return "oidc"
	} else if static {
		return "static"
	}
	return "renewing"
}
