package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"warden"
	"warden/api"
	"warden/dockerview"
)

func zoneCommand(c *cli) *cobra.Command {
	return group("zone", "Manage security zones", "  wardenctl zone create pci\n  wardenctl zone ls",
		zoneCreateCommand(c), zoneUpdateCommand(c), zoneListCommand(c), zoneInspectCommand(c), zoneRemoveCommand(c),
		zoneGuardCommand(c), zoneCharterCommand(c), zoneSignCommand(c), zonePushCommand(c), zonePullCommand(c), zoneTidyCommand(c), zoneVerifyCommand(c), zoneRotateKeyCommand(c))
}

func zoneCreateCommand(c *cli) *cobra.Command {
	var (
		forbid  bool
		ports   []*api.HostPort
		policy  api.TaskPolicy
		offline time.Duration
		noExec  *bool
		readAPI *bool
		wait    *bool
	)
	cmd := &cobra.Command{
		Use:   "create [flags] NAME",
		Short: "Create a zone",
		Long: `Create a zone. Nodes, services, secrets and join tokens can only use zones that exist, so a mistyped name is refused.

` + hostNetworkHelp + taskPolicyHelp + readAPIHelp + offlineHelp + lostVolumeHelp,
		Example: "  wardenctl zone create pci\n  wardenctl zone create --host-network forbid --host-port 53/udp pci\n  wardenctl zone create --confinement strict --image registry.example/pci/* pci\n  wardenctl zone create --offline-limit 12h shops",
		Args:    takes(1, 1),
		RunE: c.with(func(ctx context.Context, d *daemon, args []string) error {
			if forbid || len(ports) > 0 {
				if err := d.needs(ctx, warden.NetworksVersion, "--host-network or --host-port"); err != nil {
					return err
				}
			}
			if policy.ExecForbidden = noExec != nil && *noExec; policy.ExecForbidden {
				if err := d.needs(ctx, warden.ExecVersion, "--exec"); err != nil {
					return err
				}
			}
			if policy.ReadApi = readAPI != nil && *readAPI; policy.ReadApi {
				if err := d.needs(ctx, warden.ReadAPIVersion, "--docker-api"); err != nil {
					return err
				}
			}
			if len(policy.IdentityDns) > 0 {
				if err := d.needs(ctx, warden.IdentityVersion, "--identity-dns"); err != nil {
					return err
				}
			}
			request := &api.CreateZoneRequest{Name: args[0], HostNetworkForbidden: forbid, HostPorts: ports}
			if proto.Size(&policy) > 0 {
				if err := d.needs(ctx, warden.ContainersVersion, "a zone's choice of what may run there"); err != nil {
					return err
				}
				request.TaskPolicy = &policy
			}
			if policy.GetSetuidAllowed() {
				if err := d.needs(ctx, warden.PrivilegesVersion, "--setuid"); err != nil {
					return err
				}
			}
			if offline != 0 {
				if err := d.needs(ctx, warden.OfflineVersion, "--offline-limit"); err != nil {
					return err
				}
				request.OfflineLimitNs = int64(offline)
			}
			if request.WaitForLostVolumes = wait != nil && *wait; request.WaitForLostVolumes {
				if err := d.needs(ctx, warden.LostVolumesVersion, "--lost-volume"); err != nil {
					return err
				}
			}
			reply, err := d.control.CreateZone(ctx, request)
			if err != nil {
				return err
			}
			c.changed(reply)
			fmt.Fprintln(c.stdout, args[0])
			return nil
		}),
	}
	newZoneFlags(cmd.Flags(), &forbid, &ports, &policy)
	offlineFlag(cmd.Flags(), &offline)
	lostVolumeFlag(cmd.Flags(), &wait, " (default empty)")
	execFlag(cmd.Flags(), &noExec)
	readAPIFlag(cmd.Flags(), &readAPI)
	return cmd
}

// newZoneFlags are the flags that create and guard have in common.
func newZoneFlags(flags *pflag.FlagSet, forbid *bool, ports *[]*api.HostPort, policy *api.TaskPolicy) {
	flagOf(flags, forbid, "host-network", "allow|forbid", "whether tasks can use the host network (default allow)", parseHostNetwork)
	flags.Var((*hostPorts)(ports), "host-port", "let each task call this port of its own node, such as 53/udp (repeatable)")
	taskPolicyFlags(flags, &policy.Confinement, &policy.CapabilityAdd, &policy.CapabilityDrop)
	flagOf(flags, &policy.SetuidAllowed, "setuid", "allow|forbid", "whether set-uid programs such as sudo work (default forbid)", parseAllowed)
	flags.StringArrayVar(&policy.BindMounts, "bind-mount", nil, "allow tasks to mount `PATH` of their nodes, and all below it (repeatable; default none)")
	flags.StringArrayVar(&policy.Images, "image", nil, "allow only `IMAGE` and others that are named so: a repository, REGISTRY/FOLDER/*, a digest, or host (repeatable; default any)")
	flags.StringSliceVar(&policy.IdentityDns, "identity-dns", nil, "allow services to add the DNS name `NAME` to their certificates; '*.example.org' allows all names below example.org (repeatable; default none)")
}

// taskPolicyFlags are the flags that create and update have in common.
func taskPolicyFlags(flags *pflag.FlagSet, confinement *api.Confinement, add, drop *[]string) {
	flagOf(flags, confinement, "confinement", "ordinary|strict", "the least confinement of tasks (default ordinary)", parseConfinement)
	flags.StringArrayVar(add, "cap-add", nil, "allow tasks to have `CAPABILITY`, such as NET_ADMIN, or ALL (repeatable)")
	flags.StringArrayVar(drop, "cap-drop", nil, "forbid tasks to have `CAPABILITY`, or ALL (repeatable)")
}

func offlineFlag(flags *pflag.FlagSet, limit *time.Duration) {
	flagOf(flags, limit, "offline-limit", "duration", "stop the tasks of a node that has heard no manager for this long, such as 12h; 0 for no limit", zeroOr(parseDuration))
}

const offlineHelp = `

--offline-limit is for hosts that may be stolen, or taken off the network by an intruder. A node of the zone that has heard no manager for this long
stops its tasks and wipes their secrets. It takes tasks again when it is back.
If all managers are down or locked for longer than this, the tasks of the zone stop on all its nodes. Choose a longer time than you may need to notice
this and to restore and unlock the managers. By default, there is no limit.`

const taskPolicyHelp = `

--confinement, --cap-add, --cap-drop and the flags for images say what may run in the zone. By default, it allows ordinary confinement with its
standard capabilities, and any image. With --confinement strict, tasks have only the capabilities that --cap-add allows.
An image is allowed by its repository (nginx is docker.io/library/nginx), by all repositories below a folder (registry.example/shop/*) or by its digest
(sha256:…). The word host allows programs of the nodes. A tag allows nothing, because it can be moved to another image.

--setuid allow lets set-uid programs such as sudo gain their privileges inside tasks with ordinary confinement. It never applies to strict tasks or
to programs of the nodes. A change applies to tasks that start afterwards.

Tasks can mount paths of their nodes only if the zone allows them. Links on a node never lead a task out of these paths. What would give a task the
rights of its node, Warden's own state folder and socket and the Docker Engine's socket, is not a part of other paths: it must be allowed by itself.`

const hostNetworkHelp = `--host-network forbid keeps tasks off the host network, which is the network of their node. All other tasks cannot connect to programs on the nodes,
except at the host ports that the zone opens. A task reaches such a port only on its own node, and does so even if all its networks are internal.
"wardenctl service create --host NAME:host-gateway" gives tasks a name for their node.`

func zoneUpdateCommand(c *cli) *cobra.Command {
	var (
		forbid  bool
		setuid  bool
		offline time.Duration
		request api.UpdateZoneRequest
		rules   rulesChange
	)
	cmd := &cobra.Command{
		Use:   "update [flags] ZONE",
		Short: "Change what may run in a zone, what tasks can reach on their nodes, and how long they run without a manager",
		Long: `Change what may run in a zone, what its tasks can reach on their nodes, and how long they run without a manager.

` + hostNetworkHelp + taskPolicyHelp + `

Running tasks continue when the zone forbids what they have, but their services cannot start new ones.` +
			readAPIHelp + offlineHelp + lostVolumeHelp + rulesHelp,
		Example: `  wardenctl zone update --host-network forbid pci
  wardenctl zone update --host-port-add 53/udp --host-port-rm 8125/udp pci
  wardenctl zone update --cap-add NET_ADMIN default
  wardenctl zone update --offline-limit 12h shops
  wardenctl zone update --owner-add bob.pub --owner-rm spare.pub --owner-threshold 2 --deployer-add bob.pub --deployer-threshold 2 pci`,
		Args: takes(1, 1), ValidArgsFunction: name(c, api.Kind_KIND_ZONE, noFiles),
	}
	cmd.RunE = c.with(func(ctx context.Context, d *daemon, args []string) error {
		if cmd.Flags().Changed("host-network") {
			request.HostNetworkForbidden = &forbid
		}
		if cmd.Flags().Changed("offline-limit") {
			request.OfflineLimitNs = new(int64(offline))
		}
		if cmd.Flags().Changed("setuid") {
			request.SetuidAllowed = &setuid
			if err := d.needs(ctx, warden.PrivilegesVersion, "--setuid"); err != nil {
				return err
			}
		}
		if proto.Size(&request) == 0 && rules.given() == "" {
			return warden.Hint(warden.Errorf(warden.CodeUsage, "", "nothing to change"), "`wardenctl zone update --help` lists the flags")
		}
		if done, err := rules.update(ctx, c, d, args[0], &request); done || err != nil {
			return err
		}
		if request.GetConfinement() != 0 || len(request.GetCapabilityAdd())+len(request.GetCapabilityDrop())+len(request.GetImagesAdd())+len(request.GetImagesRemove())+len(request.GetBindMountsAdd())+len(request.GetBindMountsRemove()) > 0 {
			if err := d.needs(ctx, warden.ContainersVersion, "a zone's choice of what may run there"); err != nil {
				return err
			}
		}
		if request.OfflineLimitNs != nil {
			if err := d.needs(ctx, warden.OfflineVersion, "--offline-limit"); err != nil {
				return err
			}
		}
		if request.WaitForLostVolumes != nil {
			if err := d.needs(ctx, warden.LostVolumesVersion, "--lost-volume"); err != nil {
				return err
			}
		}
		if request.ExecForbidden != nil {
			if err := d.needs(ctx, warden.ExecVersion, "--exec"); err != nil {
				return err
			}
		}
		if request.ReadApi != nil {
			if err := d.needs(ctx, warden.ReadAPIVersion, "--docker-api"); err != nil {
				return err
			}
		}
		if len(request.IdentityDnsAdd)+len(request.IdentityDnsRemove) > 0 {
			if err := d.needs(ctx, warden.IdentityVersion, "--identity-dns-add or --identity-dns-rm"); err != nil {
				return err
			}
		}
		if err := d.needs(ctx, warden.NetworksVersion, "zone update"); err != nil {
			return err
		}
		request.Reference = args[0]
		reply, err := d.control.UpdateZone(ctx, &request)
		if err != nil {
			return err
		}
		c.changed(reply)
		fmt.Fprintln(c.stdout, args[0])
		return nil
	})
	flagOf(cmd.Flags(), &forbid, "host-network", "allow|forbid", "whether tasks can use the host network", parseHostNetwork)
	cmd.Flags().Var((*hostPorts)(&request.HostPortsAdd), "host-port-add", "let each task call this port of its own node, such as 53/udp (repeatable)")
	cmd.Flags().Var((*hostPorts)(&request.HostPortsRemove), "host-port-rm", "close this port of their own nodes to tasks (repeatable)")
	taskPolicyFlags(cmd.Flags(), &request.Confinement, &request.CapabilityAdd, &request.CapabilityDrop)
	flagOf(cmd.Flags(), &setuid, "setuid", "allow|forbid", "whether set-uid programs such as sudo work in new tasks", parseAllowed)
	cmd.Flags().StringArrayVar(&request.BindMountsAdd, "bind-mount-add", nil, "allow tasks to mount `PATH` of their nodes, and all below it (repeatable)")
	cmd.Flags().StringArrayVar(&request.BindMountsRemove, "bind-mount-rm", nil, "remove `PATH` from those that tasks may mount (repeatable)")
	cmd.Flags().StringArrayVar(&request.ImagesAdd, "image-add", nil, "allow `IMAGE` and others that are named so; '*' allows any (repeatable)")
	cmd.Flags().StringArrayVar(&request.ImagesRemove, "image-rm", nil, "remove `IMAGE` from the images that the zone allows (repeatable)")
	rules.addFlags(cmd)
	c.signFlags(cmd)
	offlineFlag(cmd.Flags(), &offline)
	lostVolumeFlag(cmd.Flags(), &request.WaitForLostVolumes, "")
	execFlag(cmd.Flags(), &request.ExecForbidden)
	readAPIFlag(cmd.Flags(), &request.ReadApi)
	cmd.Flags().StringSliceVar(&request.IdentityDnsAdd, "identity-dns-add", nil, "allow services to add the DNS name `NAME` to their certificates; '*.example.org' allows all names below example.org (repeatable)")
	cmd.Flags().StringSliceVar(&request.IdentityDnsRemove, "identity-dns-rm", nil, "remove `NAME` from the DNS names that the zone allows (repeatable)")
	return cmd
}

func parseHostNetwork(s string) (forbidden bool, err error) {
	if s != "allow" && s != "forbid" {
		return false, errors.New("want allow or forbid")
	}
	return s == "forbid", nil
}

func parseAllowed(s string) (allowed bool, err error) {
	forbidden, err := parseHostNetwork(s)
	return err == nil && !forbidden, err
}

// hostPorts is a repeatable flag PORT[/PROTOCOL].
type hostPorts []*api.HostPort

// String returns nothing: the flag has no default.
func (*hostPorts) String() string { return "" }

// Type returns the word for the help.
func (*hostPorts) Type() string { return "port" }

// Set adds one port.
func (p *hostPorts) Set(text string) error {
	port, err := parseHostPort(text)
	if err == nil {
		*p = append(*p, port)
	}
	return err
}

func zoneListCommand(c *cli) *cobra.Command {
	var flags listFlags
	keys := []string{"id", "name"}
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List zones",
		Example: "  wardenctl zone ls\n  wardenctl zone ls --format '{{.Name}}'",
		Args:    takes(0, 0),
		RunE: c.with(func(ctx context.Context, d *daemon, _ []string) error {
			f, err := parseFilters(flags.filters, keys...)
			if err != nil {
				return err
			}
			zones, err := listed(ctx, d, api.Kind_KIND_ZONE, flags.local, (*api.Object).GetZone)
			if err != nil {
				return err
			}
			c.compareGuarded(zones)
			return flags.print(c, zoneListing(zones, f, time.Now()))
		}),
	}
	flags.add(cmd, keys...)
	return cmd
}

// zoneListing returns the table of zones, sorted by name. Pure.
func zoneListing(zones []*api.Zone, f filters, now time.Time) listing {
	l := listing{
		fields: []string{"ID", "Name", "HostNetwork", "HostPorts", "Confinement", "Capabilities", "Images", "BindMounts",
			"OfflineLimit", "CreatedAt", "Exec", "Setuid", "DockerAPI", "IdentityDNS", "Guarded", "LostVolume"},
		shown: []string{"ID", "Name", "Confinement", "CreatedAt", "Exec", "DockerAPI", "Guarded"},
	}
	zones = slices.SortedFunc(slices.Values(zones), func(a, b *api.Zone) int { return cmp.Compare(a.GetName(), b.GetName()) })
	var rows []row
	for _, z := range zones {
		if f.fits("id", prefix(z.GetId())) && f.fits("name", prefix(z.GetName())) {
			var ports []string
			for _, p := range z.GetHostPorts() {
				ports = append(ports, p.Text())
			}
			policy := z.GetTaskPolicy().Values()
			rows = append(rows, row{"ID": z.GetId(), "Name": z.GetName(), "HostNetwork": dockerview.HostNetwork(z), "HostPorts": strings.Join(ports, ","), "Exec": dockerview.Exec(z), "Setuid": dockerview.Setuid(z), "DockerAPI": dockerview.DockerAPI(z), "IdentityDNS": strings.Join(policy.IdentityDNS, ","),
				"Confinement": policy.Confinement(), "Capabilities": strings.Join(policy.Capabilities(), ","), "Images": strings.Join(policy.AllowedImages(), ","), "BindMounts": strings.Join(policy.BindMounts, ","), "OfflineLimit": dockerview.OfflineLimit(z), "CreatedAt": ago(z.GetMeta().GetCreatedNs(), now),
				"Guarded": map[bool]string{true: "yes", false: "no"}[z.GetGuard() != nil], "LostVolume": dockerview.LostVolume(z)})
		}
	}
	l.rows = rowsOf(rows)
	return l
}

func zoneInspectCommand(c *cli) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:               "inspect ZONE...",
		Short:             "Show zones as JSON",
		Example:           "  wardenctl zone inspect pci",
		Args:              takes(1, -1),
		ValidArgsFunction: names(c, api.Kind_KIND_ZONE),
		RunE: c.reading(inspecting(c, &format, func(ctx context.Context, d *daemon, ref string) (dockerview.Object, error) {
			zones, err := listed(ctx, d, api.Kind_KIND_ZONE, false, (*api.Object).GetZone, ref)
			if err != nil {
				return nil, err
			}
			if len(zones) != 1 {
				return nil, noObject("zone", ref)
			}
			return dockerview.Zone(zones[0]), nil
		})),
	}
	formatFlag(cmd, &format)
	return cmd
}

func zoneRemoveCommand(c *cli) *cobra.Command {
	return &cobra.Command{
		Use:               "rm ZONE...",
		Aliases:           []string{"remove"},
		Short:             "Remove unused zones",
		Example:           "  wardenctl zone rm pci",
		Args:              takes(1, -1),
		ValidArgsFunction: names(c, api.Kind_KIND_ZONE),
		RunE: c.with(removal(c, func(d *daemon) func(context.Context, *api.ReferenceRequest, ...grpc.CallOption) (*api.ChangeReply, error) {
			return d.control.RemoveZone
		})),
	}
}
