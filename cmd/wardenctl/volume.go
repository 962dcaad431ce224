package main

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/dockerview"
)

func volumeCommand(c *cli) *cobra.Command {
	return group("volume", "Manage volumes, which keep the data of tasks on their nodes", "  wardenctl service create --name db --mount source=data,target=/var/lib/postgresql/data postgres:17\n  wardenctl volume ls",
		volumeCreateCommand(c), volumeConfirmCommand(c), volumeListCommand(c), volumeInspectCommand(c), volumeRemoveCommand(c))
}

func volumeCreateCommand(c *cli) *cobra.Command {
	request, labels := &api.CreateVolumeRequest{}, pairs{}
	cmd := &cobra.Command{
		Use:   "create [flags] [NAME]",
		Short: "Choose a node for a volume before a service needs it",
		Long: `Choose the node of a volume before a service needs it: the first task that has a volume of this name goes there. Without this, the
volume is on the node of its first task. Without NAME, the volume gets a random one.`,
		Example: "  wardenctl volume create --node db1 data",
		Args:    takes(0, 1),
		RunE: c.with(func(ctx context.Context, d *daemon, args []string) error {
			if err := d.needs(ctx, warden.ContainersVersion, "volume create"); err != nil {
				return err
			}
			if d.remote != nil && request.Node == "" {
				return d.noOwnNode()
			}
			request.Name, request.Labels = warden.NewID(), labels
			if len(args) > 0 {
				request.Name = args[0]
			}
			reply, err := d.control.CreateVolume(ctx, request)
			if err != nil {
				return err
			}
			c.changed(reply)
			fmt.Fprintln(c.stdout, request.Name)
			return nil
		}),
	}
	flags := cmd.Flags()
	flags.Var(labels, "label", "set a label (repeatable)")
	flags.StringVar(&request.Node, "node", "", "`NODE` that is to have the volume (default: this one)")
	for _, f := range dockerVolumeFlags {
		flags.VarPF(f, f.name, f.short, "").Hidden = true
	}
	return cmd
}

var dockerVolumeFlags = []dockerFlag{
	{"driver", "d", []string{api.VolumeDriver}, "all volumes have the driver local", leaveOut},
	{"opt", "o", nil, "volumes have no options", "mount a file system on the node, and use it with `wardenctl service create --mount type=bind`"},
	{"scope", "", []string{"single"}, "each volume is of one node", leaveOut},
}

func volumeListCommand(c *cli) *cobra.Command {
	var flags listFlags
	var claims bool
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List volumes, and the services whose tasks have them",
		Example: "  wardenctl volume ls\n  wardenctl volume ls --filter dangling=true --format '{{.Node}}/{{.Name}}'",
		Args:    takes(0, 0),
		RunE: c.reading(func(ctx context.Context, d *daemon, _ []string) error {
			r, err := flags.request(api.Kind_KIND_VOLUME)
			if err != nil {
				return err
			}
			if err := d.needs(ctx, warden.ContainersVersion, "volume ls"); err != nil {
				return err
			}
			// Scripts pass the names on to commands that know only recorded volumes.
			r.Claims = claims || !flags.quiet && flags.format == ""
			found, err := d.browse(ctx, r)
			if err != nil {
				return err
			}
			return flags.print(c, volumeListing(found, time.Now()))
		}),
	}
	flags.add(cmd, api.FilterKeys(api.Kind_KIND_VOLUME)...)
	cmd.Flags().Lookup("quiet").Usage = "print only names"
	cmd.Flags().BoolVar(&claims, "claims", false, "also list the volumes that nodes only claim to have (default unless --quiet or --format is given)")
	return cmd
}

func volumeListing(volumes *lines, now time.Time) listing {
	return listing{
		fields: []string{"Driver", "Name", "Node", "Services", "Status", "Labels", "Scope", "CreatedAt"},
		shown:  []string{"Driver", "Name", "Node", "Services", "Status"},
		key:    "Name",
		rows: volumes.rows(func(line *api.Line) row {
			v := line.GetObject().GetVolume()
			return row{
				"Driver": api.VolumeDriver, "Name": v.GetName(), "Node": line.GetHostname(), "Services": strings.Join(line.GetServices(), ","), "Status": dockerview.VolumeStatus(line),
				"Labels": labelText(v.GetLabels()), "Scope": api.VolumeDriver, "CreatedAt": ago(v.GetMeta().GetCreatedNs(), now),
			}
		}),
	}
}

func volumeInspectCommand(c *cli) *cobra.Command {
	var format, node string
	cmd := &cobra.Command{
		Use:               "inspect [flags] VOLUME...",
		Short:             "Show volumes as JSON",
		Long:              "Show volumes as JSON: all that nodes have of each name.",
		Example:           "  wardenctl volume inspect data\n  wardenctl volume inspect --node db1 --format '{{.Services}}' data",
		Args:              takes(1, -1),
		ValidArgsFunction: names(c, api.Kind_KIND_VOLUME),
		RunE: c.reading(inspectingAll(c, &format, func(ctx context.Context, d *daemon, ref string) (views []dockerview.Object, err error) {
			r := &api.BrowseRequest{Kind: api.Kind_KIND_VOLUME, Filters: []*api.Filter{{Key: "name", Values: []string{ref}}}}
			if node != "" {
				r.Filters = append(r.Filters, &api.Filter{Key: "node", Values: []string{node}})
			}
			if err := d.needs(ctx, warden.ContainersVersion, "volume inspect"); err != nil {
				return nil, err
			}
			found, err := d.browse(ctx, r)
			if err != nil {
				return nil, err
			}
			for line, err := range found.each() {
				if err != nil {
					return nil, err
				}
				if line.GetObject().GetVolume().GetName() == ref {
					views = append(views, dockerview.Volume(line))
				}
			}
			if len(views) == 0 {
				d.reportMiss(ctx, api.Kind_KIND_VOLUME, path.Join(node, ref))
				return nil, warden.Hint(noObject("volume", ref), "see `wardenctl volume ls`")
			}
			return views, nil
		})),
	}
	formatFlag(cmd, &format)
	cmd.Flags().StringVar(&node, "node", "", "show only the volume of `NODE`")
	return cmd
}

func volumeRemoveCommand(c *cli) *cobra.Command {
	request := &api.RemoveVolumeRequest{}
	cmd := &cobra.Command{
		Use:     "rm [flags] VOLUME...",
		Aliases: []string{"remove"},
		Short:   "Delete volumes and their data",
		Long: `Delete volumes and their data. A volume that a task has cannot be removed.

With --force, a volume also goes if a task waits to come back to it: the task then begins with an empty one. If the node of the volume does not
answer, --force makes the cluster forget the volume; the data stays on that host.

A guarded node deletes no volume for a manager. Run this command at the node's own socket.`,
		Example:           "  wardenctl volume rm data\n  wardenctl volume rm --force --node db1 data",
		Args:              takes(1, -1),
		ValidArgsFunction: names(c, api.Kind_KIND_VOLUME),
		RunE: c.with(func(ctx context.Context, d *daemon, args []string) error {
			if info, err := d.local.Info(ctx, &api.InfoRequest{}); err != nil {
				return err
			} else if info.GetGuard() != nil {
				return c.removeLocalVolumes(ctx, d, info, request.Node, args)
			}
			if err := d.needs(ctx, warden.ContainersVersion, "volume rm"); err != nil {
				return err
			}
			return c.each(args, func(ref string) (string, error) {
				request.Reference = ref
				reply, err := d.control.RemoveVolume(ctx, request)
				if err != nil {
					return "", err
				}
				c.changed(reply)
				return ref, nil
			})
		}),
	}
	flags := cmd.Flags()
	flags.BoolVarP(&request.Force, "force", "f", false, "remove a volume also if a task waits for it, or its node does not answer")
	flags.StringVar(&request.Node, "node", "", "`NODE` whose volume to remove, if several have one of the name")
	return cmd
}

// removeLocalVolumes deletes volumes of the guarded host that info describes. node is the value of
// --node.
func (c *cli) removeLocalVolumes(ctx context.Context, d *daemon, info *api.InfoReply, node string, volumes []string) error {
	if !slices.Contains([]string{"", "self", info.GetHostname(), info.GetNodeId(), shortID(info.GetNodeId())}, node) {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "this socket belongs to the guarded host %s, which deletes only its own volumes", info.GetHostname()),
			"run the command on the host that has the volume")
	}
	return c.each(volumes, func(name string) (string, error) {
		_, err := d.local.RemoveLocalVolume(ctx, &api.RemoveLocalVolumeRequest{Name: name})
		return name, err
	})
}
