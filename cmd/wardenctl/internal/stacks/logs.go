package stacks

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/tasks"
	"warden/internal/shellword"
)

func logsCommand(c *cli.Run) *cobra.Command {
	cmd := tasks.LogsOf(c, chosenServices)
	cmd.Use, cmd.Short = "logs STACK [SERVICE...]", "Show the logs of a stack's services"
	cmd.Long = `Show the logs of all services of a stack, in order of time. To see only some services, name them as the stack file does.

The flags work as in "service logs". With --follow the command prints the lines of new tasks too, but not those of a service
that a later deploy adds.`
	cmd.Example = "  wardenctl stack logs --tail 20 shop\n  wardenctl stack logs -f --since 10m shop web worker"
	cmd.Args = cobra.MatchAll(opt.Takes(1, -1), func(cmd *cobra.Command, args []string) error { return takesStacks(1)(cmd, args[:1]) })
	cmd.ValidArgsFunction = stackNames(c, 1)
	return cmd
}

// chosenServices returns the IDs of the services that the arguments of "stack logs" name.
func chosenServices(ctx context.Context, d *cli.Daemon, args []string) ([]string, error) {
	name, wanted := args[0], args[1:]
	members, err := stackLines(ctx, d, api.Kind_KIND_SERVICE, name, false)
	if err != nil {
		return nil, err
	}
	byName := map[string]string{}
	for _, line := range members {
		s := line.GetObject().GetService()
		byName[s.GetSpec().GetName()] = s.GetId()
	}
	var ids, missing []string
	for _, service := range wanted {
		if id := cmp.Or(byName[name+"_"+service], byName[service]); id != "" {
			ids = append(ids, id)
			continue
		}
		missing = append(missing, service)
		d.ReportMiss(ctx, api.Kind_KIND_SERVICE, service)
		d.ReportMiss(ctx, api.Kind_KIND_SERVICE, name+"_"+service)
	}
	switch {
	case len(members) == 0:
		return nil, cli.NoObject("stack", name)
	case len(missing) > 0:
		return nil, warden.Hint(warden.Errorf(warden.CodeNotFound, "reading logs",
			"stack %s has no service %q", name, warden.Clip(missing[0])),
			"see `wardenctl stack services "+shellword.Quote(name)+"`")
	case len(wanted) == 0:
		return serviceIDs(members), nil
	}
	return ids, nil
}
