// Package volumes has the commands below "volume", and asks before a change loses a volume.
package volumes

import (
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
)

func Command(c *cli.Run) *cobra.Command {
	return opt.Group("volume", "Manage volumes, which keep the data of tasks on their nodes",
		"  wardenctl service create --name app --mount source=data,target=/data registry.example/app\n  wardenctl volume ls",
		createCommand(c), confirmCommand(c), listCommand(c), inspectCommand(c), removeCommand(c),
		backupCommand(c), restoreCommand(c), revertCommand(c), moveCommand(c))
}

func createCommand(c *cli.Run) *cobra.Command {
	request, labels := &api.CreateVolumeRequest{}, opt.Pairs{}
	cmd := &cobra.Command{
		Use:   "create [flags] [NAME]",
		Short: "Choose a node for a volume before a service needs it",
		Long: `Choose the node of a volume before a service needs it. The first task that mounts the volume then runs on that node.
Otherwise a volume is created wherever its first task runs. Without NAME, the volume gets a random name.`,
		Example: "  wardenctl volume create --node db1 data",
		Args:    opt.Takes(0, 1),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			if d.Remote != nil && request.Node == "" {
				return d.NoOwnNode()
			}
			request.Name, request.Labels = warden.NewID(), labels
			if len(args) > 0 {
				request.Name = args[0]
			}
			if err := c.Outcome(d.Control.CreateVolume(ctx, request)); err != nil {
				return err
			}
			c.Println(request.Name)
			return nil
		}),
	}
	flags := cmd.Flags()
	flags.VarP(labels, "label", "l", "set a label (repeatable)")
	flags.StringVar(&request.Node, "node", "", "`NODE` to create the volume on (default: this one)")
	return cmd
}

func listCommand(c *cli.Run) *cobra.Command {
	flags := cli.ListFlags{Kind: api.Kind_KIND_VOLUME, Keys: []string{"zone"}}
	var claims bool
	cmd := flags.Ls(&cobra.Command{
		Short:   "List volumes, and the services that use them",
		Example: "  wardenctl volume ls\n  wardenctl volume ls --filter dangling=true --format '{{.Node}}/{{.Name}}'",
		RunE: flags.Browsing(c, func(ctx context.Context, d *cli.Daemon, r *api.BrowseRequest, _ []string) error {
			// Scripts pass the names on to commands that know only recorded volumes.
			r.Claims = claims || !flags.Quiet && flags.Format == ""
			// Managers have no filter for the zone of a volume.
			own := opt.Filters{}
			if i := slices.IndexFunc(r.Filters, func(f *api.Filter) bool { return f.Key == "zone" }); i >= 0 {
				own["zone"] = r.Filters[i].Values
				r.Filters = slices.Delete(r.Filters, i, i+1)
			}
			found, err := d.Browse(ctx, r)
			if err != nil {
				return err
			}
			found = found.Only(func(l *api.Line) bool { return own.Fits("zone", opt.Among(l.GetObject().GetVolume().GetZone())) })
			return flags.Print(c, volumeListing(found, time.Now()))
		}),
	})
	cmd.Flags().Lookup("quiet").Usage = "print only names"
	cmd.Flags().BoolVar(&claims, "claims", false,
		"also list the volumes that nodes only claim to have (default unless --quiet or --format is given)")
	return cmd
}

func volumeListing(volumes *cli.Lines, now time.Time) ui.Listing {
	return ui.Listing{
		Fields: []string{"Driver", "Name", "Node", "Services", "Status", "Labels", "Scope", "CreatedAt", "LastBackup", "Zone"},
		Shown:  []string{"Driver", "Name", "Node", "Services", "Status", "LastBackup"},
		Key:    "Name",
		Rows: volumes.Rows(func(line *api.Line) ui.Row {
			v := line.GetObject().GetVolume()
			return ui.Row{
				"Driver": api.VolumeDriver, "Name": v.GetName(), "Node": line.GetHostname(), "Services": strings.Join(line.GetServices(), ","),
				"Status": dockerview.VolumeStatus(line), "LastBackup": ui.Ago(v.GetBackedUpNs(), now), "Zone": v.GetZone(),
				"Labels": ui.LabelText(v.GetLabels()), "Scope": api.VolumeDriver, "CreatedAt": ui.Ago(v.GetMeta().GetCreatedNs(), now),
			}
		}),
	}
}

func inspectCommand(c *cli.Run) *cobra.Command {
	var format, node string
	cmd := &cobra.Command{
		Use:               "inspect [flags] VOLUME...",
		Short:             "Show volumes as JSON or text",
		Long:              "Show volumes as JSON or text. If several nodes have a volume with the same name, all are shown.",
		Example:           "  wardenctl volume inspect --pretty data\n  wardenctl volume inspect --node db1 --format '{{.Services}}' data",
		Args:              opt.Takes(1, -1),
		ValidArgsFunction: c.Names(api.Kind_KIND_VOLUME),
		RunE: c.Reading(c.InspectingAll(&format, func(ctx context.Context, d *cli.Daemon, ref string) (views []dockerview.Object, err error) {
			r := &api.BrowseRequest{Kind: api.Kind_KIND_VOLUME, Filters: []*api.Filter{{Key: "name", Values: []string{ref}}}}
			if node != "" {
				r.Filters = append(r.Filters, &api.Filter{Key: "node", Values: []string{node}})
			}
			for line, err := range d.EachLine(ctx, r) {
				if err != nil {
					return nil, err
				}
				if line.GetObject().GetVolume().GetName() == ref {
					views = append(views, dockerview.Volume(line))
				}
			}
			if len(views) == 0 {
				d.ReportMiss(ctx, api.Kind_KIND_VOLUME, path.Join(node, ref))
				return nil, cli.NoObject("volume", ref)
			}
			return views, nil
		})),
	}
	ui.FormatFlag(cmd, &format)
	ui.PrettyFlag(cmd, &format, "show what matters most as text")
	cmd.Flags().StringVar(&node, "node", "", "show only the volume of `NODE`")
	return cmd
}

func removeCommand(c *cli.Run) *cobra.Command {
	request := &api.RemoveVolumeRequest{}
	cmd := &cobra.Command{
		Use:     "rm [flags] VOLUME...",
		Aliases: []string{"remove"},
		Short:   "Delete volumes and their data",
		Long: `Delete volumes and their data, also the data that restores have replaced. A volume that a task uses cannot be removed.

--force removes a volume even if a task is waiting for it. That task then starts with an empty volume. If the volume's node does
not answer, --force makes the cluster forget the volume, and the data stays on that host.

A guarded node deletes no volume for a manager. Run this command at the node's own socket.`,
		Example:           "  wardenctl volume rm data\n  wardenctl volume rm --force --node db1 data",
		Args:              opt.Takes(1, -1),
		ValidArgsFunction: c.Names(api.Kind_KIND_VOLUME),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, args []string) error {
			if info, err := d.Info(ctx); err != nil {
				return err
			} else if info.GetGuard() != nil {
				return removeLocalVolumes(ctx, c, d, info, request.Node, args)
			}
			return c.Each(args, func(ref string) (string, error) {
				request.Reference = ref
				return ref, c.Outcome(d.Control.RemoveVolume(ctx, request))
			})
		}),
	}
	flags := cmd.Flags()
	flags.BoolVarP(&request.Force, "force", "f", false, "remove a volume even if a task waits for it, or its node does not answer")
	flags.StringVar(&request.Node, "node", "", "`NODE` whose volume to remove, if several nodes have a volume with that name")
	return cmd
}

// removeLocalVolumes deletes volumes of the guarded host that info describes. node is the value of
// --node.
func removeLocalVolumes(ctx context.Context, c *cli.Run, d *cli.Daemon, info *api.InfoReply, node string, volumes []string) error {
	if !slices.Contains([]string{"", "self", info.GetHostname(), info.GetNodeId(), ui.ShortID(info.GetNodeId())}, node) {
		return warden.Hint(warden.Errorf(warden.CodeUsage, "", "this socket belongs to the guarded host %s, which deletes only its own volumes",
			info.GetHostname()),
			"run the command on the host that has the volume")
	}
	return c.Each(volumes, func(name string) (string, error) {
		_, err := d.Local.RemoveLocalVolume(ctx, &api.RemoveLocalVolumeRequest{Name: name})
		return name, err
	})
}
