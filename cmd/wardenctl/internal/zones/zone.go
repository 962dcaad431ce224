// Package zones has the commands below "zone". It leaves signing and the care of charters to
// package signing.
package zones

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/settings"
	"warden/cmd/wardenctl/internal/signing"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/clients/browse"
)

func Command(c *cli.Run) *cobra.Command {
	return opt.Group("zone", "Manage security zones", "  wardenctl zone create pci\n  wardenctl zone ls",
		createCommand(c), updateCommand(c), listCommand(c), inspectCommand(c), removeCommand(c),
		guardCommand(c), signing.CharterCommand(c), signing.SignCommand(c), signing.PushCommand(c), signing.PullCommand(c),
		signing.TidyCommand(c), signing.VerifyCommand(c), signing.RotateKeyCommand(c))
}

func createCommand(c *cli.Run) *cobra.Command {
	var (
		request = &api.CreateZoneRequest{}
		harden  bool
	)
	cmd := &cobra.Command{
		Use:   "create [flags] NAME",
		Short: "Create a zone",
		Long: `Create a zone. Nodes, services, secrets and join tokens can only use zones that exist, so a mistyped name is refused.` +
			hardenedHelp + "\n\n" + hostNetworkHelp + egressHelp + taskPolicyHelp + ownedHelp +
			logsHelp + readAPIHelp + offlineHelp + lostVolumeHelp + managersHelp + quotaHelp,
		Example: `  wardenctl zone create pci
  wardenctl zone create --hardened prod
  wardenctl zone create --host-network forbid --host-port 53/udp pci
  wardenctl zone create --confinement strict --image 'registry.example/pci/*' pci
  wardenctl zone create --offline-limit 12h shops`,
		Args: opt.Takes(1, 1),
	}
	cmd.RunE = c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
		request.Name = args[0]
		policy := request.TaskPolicy
		if proto.Size(policy) == 0 {
			request.TaskPolicy = nil
		}
		if err := c.Outcome(d.Control.CreateZone(ctx, request)); err != nil {
			return err
		}
		warnOfEgress(c, args[0], nil, policy, &api.UpdateZoneRequest{EgressAdd: policy.GetEgressAllowed()})
		warnOfFraming(c, cmd.Flags())
		c.Println(args[0])
		return nil
	})
	settings.Zone.Flags(cmd.Flags(), request)
	hardenedFlag(cmd, &harden)
	return cmd
}

func updateCommand(c *cli.Run) *cobra.Command {
	var (
		request api.UpdateZoneRequest
		rules   rulesChange
		harden  bool
	)
	cmd := &cobra.Command{
		Use:   "update [flags] ZONE",
		Short: "Change what may run in a zone, what tasks can reach on their nodes, and how long they run without a manager",
		Long: `Change what may run in a zone, what its tasks can reach on their nodes, and how long they run without a manager.` +
			`

Running tasks continue when the zone forbids what they have, but their services cannot start new ones. Only a task with
a share that the egress list forbids is stopped.` +
			hardenedHelp + "\n\n" + hostNetworkHelp + egressHelp + taskPolicyHelp + protectHelp + ownedHelp +
			logsHelp + readAPIHelp + offlineHelp + lostVolumeHelp + managersHelp + quotaHelp + rulesHelp,
		Example: `  wardenctl zone update --host-network forbid pci
  wardenctl zone update --host-port-add 53/udp --host-port-rm 8125/udp pci
  wardenctl zone update --egress listed --egress-add 10.1.2.3:5432 --egress-add 192.0.2.0/24:443 pci
  wardenctl zone update --cap-add NET_ADMIN default
  wardenctl zone update --protect shop-logs --bind-mount-add /var/log shop
  wardenctl zone update --name-prefix-add shop --port-range-add 8000-8099 shop
  wardenctl zone update --offline-limit 12h shops
  wardenctl zone update --quota tasks=200,cpus=32,memory=64g shops
  wardenctl zone update --owner-add bob.pub --owner-rm spare.pub --owner-threshold 2 --deployer-add bob.pub --deployer-threshold 2 pci`,
		Args: opt.Takes(1, 1), ValidArgsFunction: c.FirstName(api.Kind_KIND_ZONE, opt.NoFiles),
	}
	cmd.RunE = c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
		if err := confine(&request); err != nil {
			return err
		}
		if proto.Size(&request) == 0 && rules.given() == "" {
			return warden.Hint(warden.Errorf(warden.CodeUsage, "", "nothing to change"), "`wardenctl zone update --help` lists the flags")
		}
		warnOfFraming(c, cmd.Flags())
		if done, err := rules.update(ctx, c, d, args[0], &request); done || err != nil {
			return err
		}
		request.Reference = args[0]
		if err := c.Outcome(d.Control.UpdateZone(ctx, &request)); err != nil {
			return err
		}
		c.Println(args[0])
		// Many hints name this command, and the cluster does not know whether a file describes it.
		if ui.TerminalOf(c.Stdout.W) != nil {
			c.Note("if you keep a cluster file, make this change there too, or the next `wardenctl swarm apply` undoes it")
		}
		return nil
	})
	settings.Zone.UpdateFlags(cmd.Flags(), &request)
	hardenedFlag(cmd, &harden)
	protectFlags(cmd, &request)
	rules.addFlags(cmd)
	c.SignFlags(cmd)
	return cmd
}

func listCommand(c *cli.Run) *cobra.Command {
	flags := cli.ListFlags{Keys: []string{"id", "name"}}
	return flags.Ls(&cobra.Command{
		Short:   "List zones",
		Example: "  wardenctl zone ls\n  wardenctl zone ls --format '{{.Name}}'",
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			f, err := flags.Wanted(ctx, c, d)
			if err != nil {
				return err
			}
			reply, err := d.List(ctx, api.Kind_KIND_ZONE, flags.Local)
			if err != nil {
				return err
			}
			zones := browse.Pick(reply, (*api.Object).GetZone)
			c.CompareGuarded(zones)
			return flags.Print(c, ZoneListing(zones, f, time.Now(), reply.GetQuotas()...))
		}),
	})
}

// ZoneListing returns the table of zones, sorted by name. Pure.
func ZoneListing(zones []*api.Zone, f opt.Filters, now time.Time, quotas ...*api.QuotaUse) ui.Listing {
	l := ui.Listing{
		Fields: []string{"ID", "Name", "HostNetwork", "HostPorts", "Confinement", "Capabilities", "Images", "BindMounts",
			"OfflineLimit", "CreatedAt", "Exec", "Setuid", "DockerAPI", "IdentityDNS", "Guarded", "LostVolume", "SecretEnv", "Quotas", "IPv6"},
		Shown: []string{"ID", "Name", "Confinement", "CreatedAt", "Exec", "DockerAPI", "Guarded", "Quotas"},
	}
	zones = slices.SortedFunc(slices.Values(zones), func(a, b *api.Zone) int { return cmp.Compare(a.GetName(), b.GetName()) })
	var rows []ui.Row
	for _, z := range zones {
		if f.Fits("id", opt.Prefix(z.GetId())) && f.Fits("name", opt.Prefix(z.GetName())) {
			var ports []string
			for _, p := range z.GetHostPorts() {
				ports = append(ports, p.Text())
			}
			policy := z.GetTaskPolicy().Values()
			rows = append(rows, ui.Row{"ID": z.GetId(), "Name": z.GetName(), "HostNetwork": dockerview.HostNetwork(z),
				"SecretEnv": dockerview.SecretEnv(z), "Quotas": quotaColumn(z.GetName(), quotas), "IPv6": dockerview.IPv6(z),
				"HostPorts": strings.Join(ports, ","), "Exec": dockerview.Exec(z), "Setuid": dockerview.Setuid(z),
				"DockerAPI": dockerview.DockerAPI(z), "IdentityDNS": strings.Join(policy.IdentityDNS, ","),
				"Confinement": policy.Confinement(), "Capabilities": strings.Join(policy.Capabilities(), ","),
				"Images": strings.Join(policy.AllowedImages(), ","), "BindMounts": strings.Join(policy.BindMounts, ","),
				"OfflineLimit": dockerview.OfflineLimit(z), "CreatedAt": ui.Ago(z.GetMeta().GetCreatedNs(), now),
				"Guarded": map[bool]string{true: "yes", false: "no"}[z.GetGuard() != nil], "LostVolume": dockerview.LostVolume(z)})
		}
	}
	l.Rows = ui.RowsOf(rows)
	return l
}

func inspectCommand(c *cli.Run) *cobra.Command {
	return c.Inspect(api.Kind_KIND_ZONE, &cobra.Command{
		Use:     "inspect ZONE...",
		Short:   "Show zones as JSON or text",
		Example: "  wardenctl zone inspect --pretty pci",
	}, func(ctx context.Context, d *cli.Daemon, ref string) (dockerview.Object, error) {
		reply, err := d.List(ctx, api.Kind_KIND_ZONE, false, ref)
		if err != nil {
			return nil, err
		}
		zones := browse.Pick(reply, (*api.Object).GetZone)
		if len(zones) != 1 {
			return nil, cli.NoObject("zone", ref)
		}
		return append(dockerview.Zone(zones[0]), dockerview.Quotas(reply.GetQuotas())...), nil
	})
}

func removeCommand(c *cli.Run) *cobra.Command {
	return &cobra.Command{
		Use:               "rm ZONE...",
		Aliases:           []string{"remove"},
		Short:             "Remove unused zones",
		Example:           "  wardenctl zone rm pci",
		Args:              opt.Takes(1, -1),
		ValidArgsFunction: c.Names(api.Kind_KIND_ZONE),
		RunE:              c.With(c.Removal(api.ControlClient.RemoveZone)),
	}
}
