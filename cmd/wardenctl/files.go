package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
)

// fileKind holds the differences between secrets and configs, which share their commands.
type fileKind struct {
	kind   api.Kind
	noun   string
	get    func(*api.Object) *api.Secret
	read   func(c *cli, ctx context.Context, what, path string) ([]byte, error) // reads a value
	create func(api.ControlClient, context.Context, *api.CreateSecretRequest, ...grpc.CallOption) (*api.ChangeReply, error)
	rotate func(api.ControlClient, context.Context, *api.RotateSecretRequest, ...grpc.CallOption) (*api.RotateSecretReply, error)
	remove removeCall
}

var (
	secretFiles = fileKind{api.Kind_KIND_SECRET, "secret", (*api.Object).GetSecret, (*cli).readValue, api.ControlClient.CreateSecret, api.ControlClient.RotateSecret, api.ControlClient.RemoveSecret}
	configFiles = fileKind{api.Kind_KIND_CONFIG, "config", (*api.Object).GetConfig, (*cli).readConfig, api.ControlClient.CreateConfig, api.ControlClient.RotateConfig, api.ControlClient.RemoveConfig}
)

// known refuses a config command if the managers do not support configs.
func (k fileKind) known(ctx context.Context, d *daemon, command string) error {
	if k.kind != api.Kind_KIND_CONFIG {
		return nil
	}
	return d.needs(ctx, warden.ContainersVersion, "config "+command)
}

// creates adds the arguments, flags and action to a "create" command that already has its help
// text.
func creates(c *cli, k fileKind, cmd *cobra.Command) *cobra.Command {
	request, labels := &api.CreateSecretRequest{}, pairs{}
	cmd.Use = "create [flags] NAME FILE|-"
	source := &valueSource{of: k}
	source.add(c, cmd)
	cmd.ValidArgsFunction = func(_ *cobra.Command, given []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		// NAME is new and has no completions. FILE completes to file names.
		return nil, map[bool]cobra.ShellCompDirective{true: noFiles, false: files}[len(given) == 0]
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		data, asked, err := source.read(c, cmd, "value of the "+k.noun, args)
		if err != nil {
			return err
		}
		defer clear(data)
		request.Name, request.Data, request.Generate, request.Labels = args[0], data, asked, labels
		return c.with(func(ctx context.Context, d *daemon, _ []string) error {
			if err := source.known(ctx, d, "create"); err != nil {
				return err
			}
			if request.TemplateDriver != "" {
				if err := d.needs(ctx, warden.ProgramsVersion, "--template-driver"); err != nil {
					return err
				}
			}
			reply, err := k.createSigned(c, ctx, d, request)
			if reply == nil {
				return err
			}
			c.changed(reply)
			fmt.Fprintln(c.stdout, clean(reply.GetId()))
			return nil
		})(cmd, args)
	}
	cmd.Flags().VarP(labels, "label", "l", "set a label of the "+k.noun+" (repeatable)")
	cmd.Flags().StringVar(&request.TemplateDriver, "template-driver", "", "with the `DRIVER` golang, nodes replace the placeholders in the "+k.noun+" for each task")
	cmd.Flags().StringArrayVar(&request.Zones, "zone", nil, "`ZONE` whose nodes may receive the "+k.noun+" (repeatable)")
	return cmd
}

// rotates adds the arguments and action to a "rotate" command that already has its help text.
func rotates(c *cli, k fileKind, cmd *cobra.Command) *cobra.Command {
	cmd.Use, cmd.ValidArgsFunction = "rotate NAME FILE|-", name(c, k.kind, files)
	source := &valueSource{of: k}
	source.add(c, cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		data, asked, err := source.read(c, cmd, "new value of the "+k.noun, args)
		if err != nil {
			return err
		}
		defer clear(data)
		return c.with(func(ctx context.Context, d *daemon, _ []string) error {
			if err := source.known(ctx, d, "rotate"); err != nil {
				return err
			}
			reply, err := k.rotateSigned(c, ctx, d, &api.RotateSecretRequest{Reference: args[0], Data: data, Generate: asked})
			if reply == nil {
				return err
			}
			fmt.Fprintf(c.stdout, "%s: %s\n", clean(args[0]), rotated(reply))
			return nil
		})(cmd, args)
	}
	return cmd
}

// lists returns the command "ls".
func lists(c *cli, k fileKind, example string) *cobra.Command {
	var flags listFlags
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List " + k.noun + "s",
		Example: example,
		Args:    takes(0, 0),
		RunE: c.reading(func(ctx context.Context, d *daemon, _ []string) error {
			r, err := flags.request(k.kind)
			if err != nil {
				return err
			}
			if err := k.known(ctx, d, "ls"); err != nil {
				return err
			}
			found, err := d.browse(ctx, r)
			if err != nil {
				return err
			}
			return flags.print(c, secretListing(k.kind, found.only(isNoLogin), time.Now()))
		}),
	}
	flags.add(cmd, api.FilterKeys(k.kind)...)
	return cmd
}

// removes returns the command "rm".
func removes(c *cli, k fileKind, example string) *cobra.Command {
	noun := k.noun
	return signedRemoval(c, k.kind, k.remove, &cobra.Command{
		Use:     "rm " + strings.ToUpper(noun) + "[@VERSION]...",
		Aliases: []string{"remove"},
		Short:   fmt.Sprintf("Remove unused %[1]ss, or unused versions of %[1]ss", noun),
		Long: fmt.Sprintf(`Remove %[1]ss with all their versions, or single versions. A version that is in use cannot be removed: the current
version, a version that a service pins, and a version that a task uses, until the task has ended. A whole %[1]s can
be removed while its last tasks are stopping.`, noun),
		Example:           example,
		Args:              takes(1, -1),
		ValidArgsFunction: names(c, k.kind),
	})
}
