package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/policy"
)

func joinTokenCommand(c *cli) *cobra.Command {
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
		Args:      takes(1, 1),
		ValidArgs: []string{"worker", "manager"},
		RunE: func(cmd *cobra.Command, args []string) error {
			role, err := parseRole(args[0])
			if err != nil {
				return usage(cmd, "%w", err)
			}
			request.Role, request.TtlNs = role, int64(ttl)
			return c.with(func(ctx context.Context, d *daemon, _ []string) error {
				// The managers would choose the same zone, but their reply does not name it.
				if request.Zone == "" && role == api.Role_ROLE_WORKER {
					if request.Zone, err = d.ownZone(ctx, policy.Maintain); err != nil {
						return warden.Wrap("minting a token for a worker", err)
					}
				}
				folder, err := c.guarded()
				if err != nil {
					return err
				}
				reply, err := d.control.CreateToken(ctx, &request)
				if err != nil {
					return err
				}
				guardFlags := ""
				if !quiet {
					guardFlags = d.guardFlagsFor(ctx, folder, cmp.Or(request.Zone, warden.DefaultZone))
				}
				if folder != nil || guardFlags != "" {
					if err := checkPastable(reply); err != nil {
						return err
					}
				}
				if quiet {
					_, err := fmt.Fprintln(c.stdout, clean(reply.GetToken()))
					return writeFailed(err)
				}
				return writeToken(c.stdout, &request, reply, guardFlags, time.Now())
			})(cmd, args)
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&request.Rotate, "rotate", false, "first revoke all valid tokens for the role")
	flags.BoolVarP(&quiet, "quiet", "q", false, "print only the token")
	flagOf(flags, &ttl, "ttl", "duration", "lifetime of the token (default "+warden.TokenTTLDefault.String()+")", parseDuration)
	flags.Uint64Var(&request.UsesMax, "uses", 0, "let `N` nodes join with the token (0: no limit)")
	flags.StringVar(&request.Zone, "zone", "", "`ZONE` of the nodes that join with it (default \""+warden.DefaultZone+"\", or a maintainer's only zone)")
	flags.StringVar(&request.Hostname, "node-name", "", "allow only a node with the host name `NAME`")
	flags.StringVar(&request.Cidr, "cidr", "", "allow only this `NETWORK`, such as 192.0.2.0/24")
	return cmd
}

// writeToken prints a new token as Docker does, followed by its limits. guardFlags is empty unless
// the zone is guarded.
func writeToken(w io.Writer, request *api.CreateTokenRequest, reply *api.CreateTokenReply, guardFlags string, now time.Time) error {
	role := request.GetRole().Word()
	if request.GetRotate() {
		fmt.Fprintf(w, "Successfully rotated %s join token: %s revoked.\n\n", role, plural(int(reply.GetRevoked()), "token", "tokens"))
	}
	command := joinCommand(reply)
	if guardFlags != "" {
		command = strings.Replace(command, "--token", guardFlags+" --token", 1) +
			"\n\nThe zone is guarded. FILE is the zone's key file. Take the pin only from a signer, never from a manager."
	}
	fmt.Fprintf(w, "To add a %s to this swarm, run the following command:\n\n    %s\n\n", role, cleanLines(command))
	limits := "The token " + shortID(reply.GetId())
	if ns := reply.GetExpiresNs(); ns != 0 {
		limits += fmt.Sprintf(" expires at %s (in %s)", moment(ns), span(max(0, time.Unix(0, ns).Sub(now).Round(time.Second))))
	} else {
		limits += " does not expire"
	}
	if n := request.GetUsesMax(); n > 0 {
		limits += ", admits " + plural(int(n), "node", "nodes")
	}
	if request.GetZone() != "" {
		limits += ", zone " + request.GetZone()
	}
	if bound := boundTo(request.GetHostname(), request.GetCidr()); bound != "" {
		limits += ", only " + bound
	}
	_, err := fmt.Fprintln(w, clean(limits)+".")
	return writeFailed(err)
}

// joinCommand returns the command that uses a new token. Pure.
func joinCommand(reply *api.CreateTokenReply) string {
	addresses := strings.Join(reply.GetAddresses(), " ")
	if addresses == "" {
		addresses = fmt.Sprintf("MANAGER:%d", warden.DefaultPort)
	}
	return fmt.Sprintf("wardenctl swarm join --token %s %s", reply.GetToken(), clean(addresses))
}

func boundTo(hostname, cidr string) string {
	return strings.Join(slices.DeleteFunc([]string{hostname, cidr}, func(s string) bool { return s == "" }), " ")
}

func tokenCommand(c *cli) *cobra.Command {
	revoke := &cobra.Command{
		Use:               "revoke TOKEN-ID...",
		Short:             "Revoke join tokens",
		Long:              "Revoke join tokens by their IDs. Nodes that have joined with them stay in the cluster; \"wardenctl node rm\" removes them.",
		Example:           "  wardenctl swarm token revoke 7kq0d2m4x1zz",
		Args:              takes(1, -1),
		ValidArgsFunction: names(c, api.Kind_KIND_TOKEN),
		RunE: c.with(removal(c, func(d *daemon) func(context.Context, *api.ReferenceRequest, ...grpc.CallOption) (*api.ChangeReply, error) {
			return d.control.RevokeToken
		})),
	}
	return group("token", "Manage join tokens", "  wardenctl swarm token ls\n  wardenctl swarm token revoke 7kq0d2m4x1zz", tokenListCommand(c), revoke)
}

func tokenListCommand(c *cli) *cobra.Command {
	var flags listFlags
	keys := []string{"id", "role", "zone"}
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List join tokens, without their secrets",
		Example: "  wardenctl swarm token ls\n  wardenctl swarm token ls --filter role=manager -q",
		Args:    takes(0, 0),
		RunE: c.with(func(ctx context.Context, d *daemon, _ []string) error {
			f, err := parseFilters(flags.filters, keys...)
			if err == nil {
				err = f.oneOf("role", "manager", "worker")
			}
			if err != nil {
				return err
			}
			tokens, err := listed(ctx, d, api.Kind_KIND_TOKEN, flags.local, (*api.Object).GetToken)
			if err != nil {
				return err
			}
			return flags.print(c, tokenListing(tokens, f, time.Now()))
		}),
	}
	flags.add(cmd, keys...)
	return cmd
}

// tokenListing returns the table of join tokens, sorted by expiry. It leaves out invitations. Pure.
func tokenListing(tokens []*api.Token, f filters, now time.Time) listing {
	l := listing{
		fields: []string{"ID", "Role", "Zone", "Uses", "BoundTo", "Status", "ExpiresAt", "CreatedAt"},
		shown:  []string{"ID", "Role", "Zone", "Uses", "BoundTo", "Status", "ExpiresAt", "CreatedAt"},
	}
	tokens = slices.SortedFunc(slices.Values(tokens), func(a, b *api.Token) int {
		return cmp.Or(cmp.Compare(a.GetExpiresNs(), b.GetExpiresNs()), cmp.Compare(a.GetId(), b.GetId()))
	})
	var rows []row
	for _, t := range tokens {
		zone := cmp.Or(t.GetZone(), warden.DefaultZone)
		if t.GetOperatorId() != "" || !f.fits("id", prefix(t.GetId())) || !f.fits("role", word(t.GetRole().Word())) || !f.fits("zone", word(zone)) {
			continue
		}
		uses := fmt.Sprint(t.GetUses())
		if t.GetUsesMax() > 0 {
			uses += fmt.Sprintf("/%d", t.GetUsesMax())
		}
		rows = append(rows, row{
			"ID": t.GetId(), "Role": t.GetRole().Word(), "Zone": zone, "Uses": uses, "BoundTo": boundTo(t.GetHostname(), t.GetCidr()),
			"Status": clusterhealth.TokenStatus(t, now), "ExpiresAt": moment(t.GetExpiresNs()), "CreatedAt": ago(t.GetMeta().GetCreatedNs(), now),
		})
	}
	l.rows = rowsOf(rows)
	return l
}
