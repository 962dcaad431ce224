package main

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
	"warden/stack"
)

func stackCommand(c *cli) *cobra.Command {
	return group("stack", "Deploy and remove the services of a stack file", "  wardenctl stack deploy -c stack.yml shop\n  wardenctl stack services shop",
		stackDeployCommand(c), stackListCommand(c), stackServicesCommand(c), stackTasksCommand(c), stackRemoveCommand(c), stackConfigCommand(c))
}

func stackListCommand(c *cli) *cobra.Command {
	var flags listFlags
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List stacks",
		Example: "  wardenctl stack ls\n  wardenctl stack ls --format '{{.Name}}: {{.Services}}'",
		Args:    takes(0, 0),
		RunE: c.with(func(ctx context.Context, d *daemon, _ []string) error {
			stacks, err := stack.List(ctx, d.control, flags.local)
			if err != nil {
				return err
			}
			var rows []row
			for _, s := range stacks {
				rows = append(rows, row{"Name": s.Name, "Services": fmt.Sprint(s.Services), "Zones": strings.Join(s.Zones, ",")})
			}
			fields := []string{"Name", "Services", "Zones"}
			return flags.print(c, listing{fields: fields, shown: fields, key: "Name", rows: rowsOf(rows)})
		}),
	}
	flags.add(cmd)
	cmd.Flags().Lookup("quiet").Usage = "print only names"
	cmd.Flags().Lookup("no-trunc").Hidden = true
	return cmd
}

func stackServicesCommand(c *cli) *cobra.Command {
	var flags listFlags
	cmd := &cobra.Command{
		Use:               "services STACK",
		Short:             "List the services of a stack",
		Example:           "  wardenctl stack services shop\n  wardenctl stack services --filter mode=global --format '{{.Name}} {{.Replicas}}' shop",
		Args:              takesStacks(1),
		ValidArgsFunction: stackNames(c, 1),
		RunE: c.reading(func(ctx context.Context, d *daemon, args []string) error {
			r, err := flags.request(api.Kind_KIND_SERVICE)
			if err != nil {
				return err
			}
			services, err := d.stackLines(ctx, api.Kind_KIND_SERVICE, args[0], flags.local)
			if err != nil {
				return err
			}
			if len(services) == 0 { // As in Docker, this is no error.
				c.warn("stack %s has no services: see `wardenctl stack ls`", args[0])
				return nil
			}
			r.Filters = append(r.Filters, stack.Filter(args[0]))
			found, err := d.browse(ctx, r)
			if err != nil {
				return err
			}
			return flags.print(c, serviceListing(found, &flags, time.Now()))
		}),
	}
	flags.add(cmd, api.FilterKeys(api.Kind_KIND_SERVICE)...)
	return cmd
}

func stackTasksCommand(c *cli) *cobra.Command {
	var flags listFlags
	cmd := &cobra.Command{
		Use:               "ps STACK",
		Short:             "List the tasks of a stack",
		Example:           "  wardenctl stack ps shop\n  wardenctl stack ps --filter desired-state=running --format '{{.Name}} {{.Node}} {{.Error}}' shop",
		Args:              takesStacks(1),
		ValidArgsFunction: stackNames(c, 1),
		RunE: c.reading(func(ctx context.Context, d *daemon, args []string) error {
			r, err := flags.request(api.Kind_KIND_TASK)
			if err != nil {
				return err
			}
			found, err := d.stackLines(ctx, api.Kind_KIND_SERVICE, args[0], flags.local)
			// The tasks of a removed stack may still be stopping.
			if err == nil && len(found) == 0 {
				found, err = d.stackLines(ctx, api.Kind_KIND_TASK, args[0], flags.local)
			}
			if err != nil {
				return err
			}
			if len(found) == 0 {
				return noObject("stack", args[0])
			}
			for _, line := range found {
				sayPaused(c, line.GetObject().GetService())
			}
			r.Services = serviceIDs(found)
			return printTasks(c, ctx, d, &flags, r)
		}),
	}
	flags.addForTasks(cmd)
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
func (d *daemon) stackLines(ctx context.Context, kind api.Kind, name string, local bool) ([]*api.Line, error) {
	return d.allLines(ctx, &api.BrowseRequest{Kind: kind, Local: local, Filters: []*api.Filter{stack.Filter(name)}})
}

// takesStacks is like takes for at least one name of a stack. An empty name usually comes from a
// shell variable that is not set.
func takesStacks(most int) cobra.PositionalArgs {
	return cobra.MatchAll(takes(1, most), func(cmd *cobra.Command, args []string) error {
		if slices.ContainsFunc(args, func(name string) bool { return strings.TrimSpace(name) == "" }) {
			return warden.Hint(warden.Errorf(warden.CodeUsage, "", "the name of the stack is empty"), "see `wardenctl stack ls`")
		}
		return nil
	})
}

// stackNames completes up to most names of stacks, or any number if most is negative.
func stackNames(c *cli, most int) cobra.CompletionFunc {
	return func(cmd *cobra.Command, given []string, begun string) (words []cobra.Completion, _ cobra.ShellCompDirective) {
		if len(given) == most {
			return nil, noFiles
		}
		d, err := c.connect()
		if err != nil {
			return nil, noFiles
		}
		defer d.close()
		ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
		defer cancel()
		stacks, _ := stack.List(ctx, d.control, true)
		for _, s := range stacks {
			if plainWord.MatchString(s.Name) && strings.HasPrefix(s.Name, begun) && !slices.Contains(given, s.Name) {
				words = append(words, s.Name)
			}
		}
		return words, noFiles
	}
}
