// Package stacks has the commands below "stack". It leaves reading and planning to package stack.
package stacks

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/services"
	"warden/cmd/wardenctl/internal/tasks"
	"warden/cmd/wardenctl/internal/ui"
	"warden/stack"
)

func Command(c *cli.Run) *cobra.Command {
	return opt.Group("stack", "Deploy and remove the services of a stack file",
		"  wardenctl stack deploy -c stack.yml shop\n  wardenctl stack services shop",
		deployCommand(c), stackListCommand(c), servicesCommand(c), tasksCommand(c), logsCommand(c), rollbackCommand(c), removeCommand(c),
		stackConfigCommand(c))
}

func stackListCommand(c *cli.Run) *cobra.Command {
	flags := cli.ListFlags{Keys: []string{"name", "zone"}}
	cmd := flags.Ls(&cobra.Command{
		Short:   "List stacks",
		Example: "  wardenctl stack ls\n  wardenctl stack ls --format '{{.Name}}: {{.Services}}'",
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			f, err := flags.Wanted(ctx, c, d)
			if err != nil {
				return err
			}
			stacks, err := stack.List(ctx, d.Control, flags.Local)
			if err != nil {
				return err
			}
			var rows []ui.Row
			for _, s := range stacks {
				if !f.Fits("name", opt.Prefix(s.Name)) || !f.Fits("zone", opt.Among(s.Zones...)) {
					continue
				}
				rows = append(rows, ui.Row{"Name": s.Name, "Services": fmt.Sprint(s.Services), "Zones": strings.Join(s.Zones, ",")})
			}
			fields := []string{"Name", "Services", "Zones"}
			return flags.Print(c, ui.Listing{Fields: fields, Shown: fields, Key: "Name", Rows: ui.RowsOf(rows)})
		}),
	})
	cmd.Flags().Lookup("quiet").Usage = "print only names"
	cmd.Flags().Lookup("no-trunc").Hidden = true
	return cmd
}

func servicesCommand(c *cli.Run) *cobra.Command {
	flags := cli.ListFlags{Kind: api.Kind_KIND_SERVICE}
	cmd := &cobra.Command{
		Use:   "services STACK",
		Short: "List the services of a stack",
		Example: `  wardenctl stack services shop
  wardenctl stack services --filter mode=global --format '{{.Name}} {{.Replicas}}' shop`,
		Args:              takesStacks(1),
		ValidArgsFunction: stackNames(c, 1),
		RunE: flags.Browsing(c, func(ctx context.Context, d *cli.Daemon, r *api.BrowseRequest, args []string) error {
			members, err := stackLines(ctx, d, api.Kind_KIND_SERVICE, args[0], flags.Local)
			if err != nil {
				return err
			}
			if len(members) == 0 { // As in Docker, this is no error.
				c.Warn("stack %s has no services: see `wardenctl stack ls`", args[0])
				return nil
			}
			r.Filters = append(r.Filters, stack.Filter(args[0]))
			found, err := d.Browse(ctx, r)
			if err != nil {
				return err
			}
			return flags.Print(c, services.ServiceListing(found, &flags, time.Now()))
		}),
	}
	flags.Add(cmd)
	return cmd
}

func tasksCommand(c *cli.Run) *cobra.Command {
	flags := cli.ListFlags{Kind: api.Kind_KIND_TASK}
	cmd := &cobra.Command{
		Use:   "ps STACK",
		Short: "List the tasks of a stack",
		Example: `  wardenctl stack ps shop
  wardenctl stack ps --filter desired-state=running --format '{{.Name}} {{.Node}} {{.Error}}' shop`,
		Args:              takesStacks(1),
		ValidArgsFunction: stackNames(c, 1),
		RunE: flags.Browsing(c, func(ctx context.Context, d *cli.Daemon, r *api.BrowseRequest, args []string) error {
			found, err := stackLines(ctx, d, api.Kind_KIND_SERVICE, args[0], flags.Local)
			// The tasks of a removed stack may still be stopping.
			if err == nil && len(found) == 0 {
				found, err = stackLines(ctx, d, api.Kind_KIND_TASK, args[0], flags.Local)
			}
			if err != nil {
				return err
			}
			if len(found) == 0 {
				return cli.NoObject("stack", args[0])
			}
			for _, line := range found {
				services.SayPaused(ctx, c, d, line.GetObject().GetService())
			}
			r.Services = serviceIDs(found)
			return tasks.Print(ctx, c, d, &flags, r)
		}),
	}
	flags.Add(cmd)
	return cmd
}

// serviceIDs returns the IDs of the listed services, or of the services of the listed tasks.
func serviceIDs(all []*api.Line) (ids []string) {
	for _, line := range all {
		ids = append(ids, cmp.Or(line.GetObject().GetService().GetId(), line.GetObject().GetTask().GetServiceId()))
	}
	return slices.Compact(ids)
}

// stackLines returns the services or the tasks that have the label of a stack.
func stackLines(ctx context.Context, d *cli.Daemon, kind api.Kind, name string, local bool) ([]*api.Line, error) {
	return d.AllLines(ctx, &api.BrowseRequest{Kind: kind, Local: local, Filters: []*api.Filter{stack.Filter(name)}})
}

// takesStacks returns a check that a command has between one and most stack names, as opt.Takes
// does. The check also refuses an empty name, which usually comes from an unset shell variable.
func takesStacks(most int) cobra.PositionalArgs {
	return cobra.MatchAll(opt.Takes(1, most), func(cmd *cobra.Command, args []string) error {
		if slices.ContainsFunc(args, func(name string) bool { return strings.TrimSpace(name) == "" }) {
			return warden.Hint(warden.Errorf(warden.CodeUsage, "", "the name of the stack is empty"), "see `wardenctl stack ls`")
		}
		return nil
	})
}

// stackNames completes up to most names of stacks, or any number if most is negative.
func stackNames(c *cli.Run, most int) cobra.CompletionFunc {
	return func(cmd *cobra.Command, given []string, begun string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if most >= 0 && len(given) >= most {
			return nil, opt.NoFiles
		}
		return c.Completing(func(ctx context.Context, d *cli.Daemon, _ string) (words []string) {
			stacks, _ := stack.List(ctx, d.Control, true)
			for _, s := range stacks {
				if opt.PlainWord().MatchString(s.Name) {
					words = append(words, s.Name)
				}
			}
			return words
		})(cmd, given, begun)
	}
}
