package secrets

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/signing"
	"warden/cmd/wardenctl/internal/ui"
)

// FileKind holds the differences between secrets and configs, which share their commands.
type FileKind struct {
	Kind   api.Kind
	Noun   string
	Get    func(*api.Object) *api.Secret
	read   func(c *cli.Run, ctx context.Context, what, path string) ([]byte, error) // reads a value
	create func(api.ControlClient, context.Context, *api.CreateSecretRequest, ...grpc.CallOption) (*api.ChangeReply, error)
	rotate func(api.ControlClient, context.Context, *api.RotateSecretRequest, ...grpc.CallOption) (*api.RotateSecretReply, error)
	remove cli.RemoveCall
}

var (
	Secrets = FileKind{api.Kind_KIND_SECRET, "secret", (*api.Object).GetSecret, (*cli.Run).ReadValue, api.ControlClient.CreateSecret,
		api.ControlClient.RotateSecret, api.ControlClient.RemoveSecret}
	Configs = FileKind{api.Kind_KIND_CONFIG, "config", (*api.Object).GetConfig, (*cli.Run).ReadConfig, api.ControlClient.CreateConfig,
		api.ControlClient.RotateConfig, api.ControlClient.RemoveConfig}
)

// creates adds the arguments, flags and action to a "create" command that already has its help
// text.
func creates(c *cli.Run, k FileKind, cmd *cobra.Command) *cobra.Command {
	request, labels := &api.CreateSecretRequest{}, opt.Pairs{}
	cmd.Use = "create [flags] NAME FILE|-"
	source := &valueSource{of: k}
	source.add(c, cmd)
	cmd.ValidArgsFunction = func(_ *cobra.Command, given []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		// NAME is new and has no completions. FILE completes to file names.
		return nil, map[bool]cobra.ShellCompDirective{true: opt.NoFiles, false: opt.Files}[len(given) == 0]
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		data, asked, err := source.read(c, cmd, "value of the "+k.Noun, args)
		if err != nil {
			return err
		}
		defer clear(data)
		request.Name, request.Data, request.Generate, request.Labels = args[0], data, asked, labels
		request.RotateEveryNs = int64(source.every)
		return c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			reply, err := k.createSigned(c, ctx, d, request)
			if reply == nil {
				return err
			}
			c.Changed(reply)
			c.Println(ui.Clean(reply.GetId()))
			return nil
		})(cmd, args)
	}
	cmd.Flags().VarP(labels, "label", "l", "set a label of the "+k.Noun+" (repeatable)")
	cmd.Flags().StringVar(&request.TemplateDriver, "template-driver", "",
		"with the `DRIVER` golang, nodes replace the placeholders in the "+k.Noun+" for each task")
	cmd.Flags().StringArrayVar(&request.Zones, "zone", nil, "`ZONE` whose nodes may receive the "+k.Noun+" (repeatable)")
	return cmd
}

// rotates adds the arguments and action to a "rotate" command that already has its help text.
func rotates(c *cli.Run, k FileKind, cmd *cobra.Command) *cobra.Command {
	cmd.Use, cmd.ValidArgsFunction = "rotate NAME FILE|-", c.FirstName(k.Kind, opt.Files)
	source := &valueSource{of: k}
	source.add(c, cmd)
	if k.Kind == api.Kind_KIND_SECRET {
		source.addJob(cmd)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if source.job {
			return c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
				round, err := RequestRound(ctx, d, args[0], &source.round)
				if err == nil {
					_, err = round.Await(ctx, c, cmd, d, &c.Console, "")
				}
				return err
			})(cmd, args)
		}
		data, asked, err := source.read(c, cmd, "new value of the "+k.Noun, args)
		if err != nil {
			return err
		}
		defer clear(data)
		return c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			request := &api.RotateSecretRequest{Reference: args[0], Data: data, Generate: asked, KnowsMakers: true}
			if cmd.Flags().Changed("rotate-every") {
				request.RotateEveryNs = new(int64(source.every))
			}
			reply, err := k.rotateSigned(c, ctx, d, request)
			if reply == nil {
				return err
			}
			c.WarnAll(reply.GetWarnings())
			WarnOfPins(&c.Console, reply)
			if reply.GetUnscheduled() {
				c.Warn("secret %s has a supplied value, so it does not rotate by itself any more", args[0])
			}
			if job := reply.GetJob(); job != "" && asked == nil {
				c.Warn("job %s replaces this value in its next round", job)
			}
			c.Printf("%s: %s\n", ui.Clean(args[0]), Rotated(reply))
			return nil
		})(cmd, args)
	}
	return cmd
}

// lists returns the command "ls".
func lists(c *cli.Run, k FileKind, example string) *cobra.Command {
	flags := cli.ListFlags{Kind: k.Kind}
	return flags.Ls(&cobra.Command{
		Short:   "List " + k.Noun + "s",
		Long:    "List " + k.Noun + "s. --zone leaves out those without zones, which are not limited to any zone.",
		Example: example,
		RunE: flags.Browsing(c, func(ctx context.Context, d *cli.Daemon, r *api.BrowseRequest, _ []string) error {
			found, err := d.Browse(ctx, r)
			if err != nil {
				return err
			}
			return flags.Print(c, SecretListing(k.Kind, found.Only(isNoLogin), time.Now()))
		}),
	})
}

// removes returns the command "rm".
func removes(c *cli.Run, k FileKind, example string) *cobra.Command {
	noun := k.Noun
	return signing.Removal(c, k.Kind, k.remove, &cobra.Command{
		Use:   "rm " + strings.ToUpper(noun) + "[@VERSION]...",
		Short: fmt.Sprintf("Remove unused %[1]ss, or unused versions of %[1]ss", noun),
		Long: fmt.Sprintf(`Remove %[1]ss with all their versions, or single versions. A version that is in use cannot be removed: the current
version, a version that a service pins, and a version that a task uses, until the task has ended. A whole %[1]s can
be removed while its last tasks are stopping.`, noun),
		Example: example,
	})
}
