package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/guard/signer"
	"warden/internal/clients/workerzones"
	"warden/internal/namelist"
	"warden/policy"
)

func joinTokenCommand(c *cli.Run) *cobra.Command {
	var (
		request api.CreateTokenRequest
		ttl     time.Duration
		quiet   bool
	)
	cmd := &cobra.Command{
		Use:   "join-token [flags] worker|manager",
		Short: "Create a join token",
		Long: fmt.Sprintf(`Create a join token and print the command that uses it. Each run creates a new token, which is shown only once.

Anyone who has the token can join a node with its role and zone, until the token expires (after %s by default, see --ttl), is used up (--uses)
or is revoked. --node-name and --cidr limit it to one host name and to one network.`, warden.TokenTTLDefault),
		Example: `  wardenctl swarm join-token worker
  wardenctl swarm join-token -q --ttl 10m --uses 1 --zone pci --cidr 192.0.2.0/24 worker
  wardenctl swarm join-token --rotate manager`,
		Args:      opt.Takes(1, 1),
		ValidArgs: []string{"worker", "manager"},
		RunE: func(cmd *cobra.Command, args []string) error {
			role, err := opt.ParseRole(args[0])
			if err != nil {
				return opt.Usage(cmd, "%w", err)
			}
			request.Role, request.TtlNs = role, int64(ttl)
			return c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
				// The managers would choose the same zone, but their reply does not name it.
				if request.Zone == "" && role == api.Role_ROLE_WORKER {
					if request.Zone, err = d.OwnZone(ctx, policy.Maintain); err != nil {
						return warden.Wrap("minting a token for a worker", err)
					}
				}
				folder, err := c.Guarded()
				if err != nil {
					return err
				}
				reply, err := d.Control.CreateToken(ctx, &request)
				if err != nil {
					return err
				}
				guardFlags := ""
				if !quiet {
					guardFlags = guardFlagsFor(ctx, d, folder, cmp.Or(request.Zone, warden.DefaultZone))
				}
				if folder != nil || guardFlags != "" {
					if err := checkPastable(reply); err != nil {
						return err
					}
				}
				if quiet {
					return c.Println(ui.Clean(reply.GetToken()))
				}
				if err := writeToken(c.Stdout, &request, reply, guardFlags, time.Now()); err != nil {
					return err
				}
				if role == api.Role_ROLE_WORKER {
					noteEmptyZone(ctx, c, d, cmp.Or(request.Zone, warden.DefaultZone))
				}
				return noteDataPath(ctx, c, d)
			})(cmd, args)
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&request.Rotate, "rotate", false, "first revoke all valid tokens for the role")
	flags.BoolVarP(&quiet, "quiet", "q", false, "print only the token")
	opt.Var(flags, &ttl, "ttl", "duration", "lifetime of the token (default "+warden.TokenTTLDefault.String()+")", opt.ParseDuration)
	flags.Uint64Var(&request.UsesMax, "uses", 0, "let `N` nodes join with the token (0: no limit)")
	flags.StringVar(&request.Zone, "zone", "",
		"`ZONE` of the nodes that join with it (default \""+warden.DefaultZone+"\", or a maintainer's only zone)")
	flags.StringVar(&request.Hostname, "node-name", "", "allow only a node with the host name `NAME`")
	flags.StringVar(&request.Cidr, "cidr", "", "allow only this `NETWORK`, such as 192.0.2.0/24")
	return cmd
}

// writeToken prints a new token as Docker does, followed by its limits. guardFlags is empty unless
// the zone is guarded. `warden setup` parses this text, and that of noteDataPath.
func writeToken(w io.Writer, request *api.CreateTokenRequest, reply *api.CreateTokenReply, guardFlags string, now time.Time) error {
	role := request.GetRole().Word()
	if request.GetRotate() {
		fmt.Fprintf(w, "Successfully rotated %s join token: %s revoked.\n\n", role, namelist.Plural(int(reply.GetRevoked()), "token", "tokens"))
	}
	command := joinCommand(reply)
	if guardFlags != "" {
		command = strings.Replace(command, "--token", guardFlags+" --token", 1) +
			"\n\nThe zone is guarded. FILE is the zone's key file. Take the pin only from a signer, never from a manager."
	}
	fmt.Fprintf(w, "To add a %s to this swarm, run the following command:\n\n    %s\n\n", role, ui.CleanLines(command))
	limits := "The token " + ui.ShortID(reply.GetId())
	if ns := reply.GetExpiresNs(); ns != 0 {
		limits += fmt.Sprintf(" expires at %s (in %s)", ui.Moment(ns), ui.Span(max(0, time.Unix(0, ns).Sub(now).Round(time.Second))))
	} else {
		limits += " does not expire"
	}
	if n := request.GetUsesMax(); n > 0 {
		limits += ", admits " + namelist.Plural(int(n), "node", "nodes")
	}
	if request.GetZone() != "" {
		limits += ", zone " + request.GetZone()
	}
	if bound := boundTo(request.GetHostname(), request.GetCidr()); bound != "" {
		limits += ", only " + bound
	}
	_, err := fmt.Fprintln(w, ui.Clean(limits)+".")
	return ui.WriteFailed(err)
}

// noteEmptyZone prints a note if the token's zone has no nodes for tasks and the workers are in
// other zones. The usual cause is a forgotten --zone. The new worker would then get no task of
// those zones.
func noteEmptyZone(ctx context.Context, c *cli.Run, d *cli.Daemon, zone string) {
	nodes := d.EachLine(cli.Incidentally(ctx), &api.BrowseRequest{Kind: api.Kind_KIND_NODE, Local: true})
	if others := workerzones.Besides(zone, nodes); others != nil {
		c.Note("the token is for zone %s, which has no nodes for tasks; %s. To add a worker there, create a token with `--zone %s`",
			zone, others, others.Choice())
	}
}

// noteDataPath names the UDP ports that a new node must open, unless they are the default ones.
func noteDataPath(ctx context.Context, c *cli.Run, d *cli.Daemon) error {
	clusters, _ := cli.Listed(cli.Incidentally(ctx), d, api.Kind_KIND_CLUSTER, false, (*api.Object).GetCluster)
	for _, cluster := range clusters {
		if path := api.DataPathOf(cluster.GetDataPathPort()); path != warden.TunnelPort {
			return c.Printf("The nodes reach each other at the UDP ports %s.\n", path)
		}
	}
	return nil
}

// joinCommand returns the command that uses a new token. Pure.
func joinCommand(reply *api.CreateTokenReply) string {
	addresses := strings.Join(reply.GetAddresses(), " ")
	if addresses == "" {
		addresses = fmt.Sprintf("MANAGER:%d", warden.DefaultPort)
	}
	return fmt.Sprintf("wardenctl swarm join --token %s %s", reply.GetToken(), ui.Clean(addresses))
}

func boundTo(hostname, cidr string) string {
	return strings.Join(slices.DeleteFunc([]string{hostname, cidr}, func(s string) bool { return s == "" }), " ")
}

func tokenCommand(c *cli.Run) *cobra.Command {
	revoke := &cobra.Command{
		Use:     "revoke TOKEN...",
		Aliases: []string{"rm", "remove"},
		Short:   "Revoke join tokens",
		Long: `Revoke join tokens or unused invitations. TOKEN is an ID or the whole text. Nodes that have joined with a token stay in
the cluster; "wardenctl node rm" removes them. A login stays too; "wardenctl operator update --key-rm" removes it.`,
		Example:           "  wardenctl swarm token revoke 7kq0d2m4x1zz",
		Args:              opt.Takes(1, -1),
		ValidArgsFunction: c.Names(api.Kind_KIND_TOKEN),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			return c.Each(args, func(ref string) (string, error) {
				id, err := opt.TokenID(ref)
				if err != nil {
					return "", err
				}
				return id, c.Outcome(d.Control.RevokeToken(ctx, &api.ReferenceRequest{Reference: id}))
			})
		}),
	}
	return opt.Group("token", "Manage join tokens", "  wardenctl swarm token ls\n  wardenctl swarm token revoke 7kq0d2m4x1zz",
		tokenListCommand(c), revoke)
}

func tokenListCommand(c *cli.Run) *cobra.Command {
	flags := cli.ListFlags{Keys: []string{"id", "role", "zone"}}
	return flags.Ls(&cobra.Command{
		Short:   "List join tokens, without their secrets",
		Example: "  wardenctl swarm token ls\n  wardenctl swarm token ls --filter role=manager -q",
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			f, err := flags.Wanted(ctx, c, d)
			if err == nil {
				err = f.OneOf("role", "manager", "worker")
			}
			if err != nil {
				return err
			}
			tokens, err := cli.Listed(ctx, d, api.Kind_KIND_TOKEN, flags.Local, (*api.Object).GetToken)
			if err != nil {
				return err
			}
			return flags.Print(c, TokenListing(tokens, f, time.Now()))
		}),
	})
}

// TokenListing returns the table of join tokens, sorted by expiry. It leaves out invitations. Pure.
func TokenListing(tokens []*api.Token, f opt.Filters, now time.Time) ui.Listing {
	tokens = slices.SortedFunc(slices.Values(tokens), func(a, b *api.Token) int {
		return cmp.Or(cmp.Compare(a.GetExpiresNs(), b.GetExpiresNs()), cmp.Compare(a.GetId(), b.GetId()))
	})
	var rows []ui.Row
	for _, t := range tokens {
		zone := cmp.Or(t.GetZone(), warden.DefaultZone)
		if t.GetOperatorId() != "" || !f.Fits("id", opt.Prefix(t.GetId())) || !f.Fits("role", opt.Word(t.GetRole().Word())) ||
			!f.Fits("zone", opt.Word(zone)) {
			continue
		}
		uses := fmt.Sprint(t.GetUses())
		if t.GetUsesMax() > 0 {
			uses += fmt.Sprintf("/%d", t.GetUsesMax())
		}
		rows = append(rows, ui.Row{
			"ID": t.GetId(), "Role": t.GetRole().Word(), "Zone": zone, "Uses": uses, "BoundTo": boundTo(t.GetHostname(), t.GetCidr()),
			"Status": clusterhealth.TokenStatus(t, now), "ExpiresAt": ui.Moment(t.GetExpiresNs()),
			"CreatedAt": ui.Ago(t.GetMeta().GetCreatedNs(), now),
		})
	}
	return ui.Table(rows, "ID", "Role", "Zone", "Uses", "BoundTo", "Status", "ExpiresAt", "CreatedAt")
}

// guardFlagsFor returns the flags that `swarm join` needs for a guarded zone, or "" for another
// zone. The pin is never a manager's, because a manager could name a chain of its own. folder may
// be nil.
func guardFlagsFor(ctx context.Context, d *cli.Daemon, folder *signer.Folder, zone string) string {
	if folder != nil && folder.Zone(zone) != nil {
		return "--guard " + folder.Zone(zone).Charter().Pin().String() + " --guard-key FILE"
	}
	// The token is shown only once, so it must be printed even if this call fails.
	if zones, _ := cli.Listed(cli.Incidentally(ctx), d, api.Kind_KIND_ZONE, false, (*api.Object).GetZone, zone); len(zones) > 0 &&
		zones[0].GetGuard() != nil {
		return "--guard PIN --guard-key FILE"
	}
	return ""
}

// checkPastable refuses a reply that would add a flag or a shell command to the line that an
// operator pastes on a guarded host. Pure.
func checkPastable(reply *api.CreateTokenReply) error {
	for _, word := range append([]string{reply.GetToken(), reply.GetId()}, reply.GetAddresses()...) {
		if !isPlainWord(word) {
			return warden.Hint(warden.Errorf(warden.CodeUnauthentic, "minting a token",
				"the manager has sent a token or an address with characters that a shell would act on"),
				"treat this manager as compromised, and run no command that it suggests")
		}
	}
	return nil
}

// isPlainWord reports whether a word from a manager can be neither a flag nor a shell command.
func isPlainWord(word string) bool {
	return regexp.MustCompile(`^[\w\[][\w.:%\]-]*$`).MatchString(word)
}
