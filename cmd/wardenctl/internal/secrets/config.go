package secrets

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/clients/browse"
	"warden/internal/lazy"
)

func ConfigCommand(c *cli.Run) *cobra.Command {
	return opt.Group("config", "Manage configs: files for tasks that are no secret",
		"  wardenctl config create nginx.conf ./nginx.conf\n  wardenctl config ls",
		creates(c, Configs, &cobra.Command{
			Short: "Create a config from a file or standard input",
			Long: `Create a config from a file, or from standard input ("-"). It has up to 1,000 KiB of text or other data,
which tasks receive unchanged.

Every deployer in its zones can read a config. Put passwords and keys into secrets.

With --template-driver golang the config is a template. For each task, the node replaces the placeholders that "service create
--help" lists, and also {{env "NAME"}}, {{secret "TARGET"}} and {{config "TARGET"}}, which insert an environment variable, a secret
or a config of the service. The node keeps the result like a secret.

With --zone only nodes in these zones can receive the config. Without it, nodes in any zone can.`,
			Example: `  wardenctl config create nginx.conf ./nginx.conf
  sed s/PORT/8080/ app.template | wardenctl config create --label team=web app.conf -
  echo 'password={{secret "db-password"}}' | wardenctl config create --template-driver golang db.conf -`,
		}),
		rotates(c, Configs, &cobra.Command{
			Short: "Give a config new content",
			Long: fmt.Sprintf(`Give a config new content from a file, or from standard input ("-"). The content becomes a new version,
which is the current one.

Services that follow the config replace their tasks, each by its own update settings; with on-change=signal:HUP, command or none in
--config, running tasks get the new value in place instead. Services that pin a version (--config NAME@3) keep it. A config keeps %d
versions; after that, each new version removes the oldest one that nothing uses. `+
				`"config rm NAME@3" removes a version sooner.`, warden.SecretVersionsMax),
			Example: "  wardenctl config rotate nginx.conf ./nginx.conf",
		}),
		lists(c, Configs, "  wardenctl config ls\n  wardenctl config ls --filter label=team=web -q"),
		configInspectCommand(c),
		removes(c, Configs, "  wardenctl config rm nginx.conf\n  wardenctl config rm nginx.conf@2"))
}

func configInspectCommand(c *cli.Run) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "inspect CONFIG[@VERSION]...",
		Short: "Show configs and their content",
		Long: `Show one or more configs as JSON: the content of the current version, or of the one that you name, in base64; their
versions; and the services and the number of tasks that use each version. --pretty shows the content as text.`,
		Example: `  wardenctl config inspect --pretty nginx.conf
  wardenctl config inspect --format '{{.Spec.Data}}' nginx.conf@2 | base64 -d >nginx.conf`,
		Args:              opt.Takes(1, -1),
		ValidArgsFunction: c.Names(api.Kind_KIND_CONFIG),
	}
	one := func(ctx context.Context, d *cli.Daemon, ref string) (*api.Secret, *api.SecretVersion, []*api.SecretUse, error) {
		version, err := configVersion(c, ctx, d, ref, format)
		if err != nil {
			return nil, nil, nil, err
		}
		reply, err := d.List(ctx, api.Kind_KIND_CONFIG, false, version.GetSecretId())
		if err != nil {
			return nil, nil, nil, err
		}
		configs := browse.Pick(reply, (*api.Object).GetConfig)
		if len(configs) != 1 {
			return nil, nil, nil, cli.NoObject("config", ref)
		}
		return configs[0], version, reply.GetUses(), nil
	}
	asJSON := c.Reading(c.Inspecting(&format, func(ctx context.Context, d *cli.Daemon, ref string) (dockerview.Object, error) {
		config, version, uses, err := one(ctx, d, ref)
		if err != nil {
			return nil, err
		}
		return dockerview.Config(config, version, uses), nil
	}))
	asText := c.Reading(func(ctx context.Context, d *cli.Daemon, args []string) error {
		return c.Each(args, func(ref string) (string, error) {
			config, version, _, err := one(ctx, d, ref)
			if err != nil {
				return "", err
			}
			return strings.TrimSuffix(ui.PrettyConfig(config, version), "\n"), nil
		})
	})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if format == ui.PrettyFormat {
			return asText(cmd, args)
		}
		return asJSON(cmd, args)
	}
	ui.FormatFlag(cmd, &format)
	ui.PrettyFlag(cmd, &format, "show the content as text")
	return cmd
}

// configVersion looks up NAME[@VERSION]. It fetches the data only if the format shows the data,
// because the audit log records each read. An operator who may not read the data gets the rest with
// a warning, unless the format asks for the data.
func configVersion(c *cli.Run, ctx context.Context, d *cli.Daemon, ref, format string) (*api.SecretVersion, error) {
	whole := format == "" || format == ui.PrettyFormat
	r := &api.ListRequest{Kind: api.Kind_KIND_CONFIG_VERSION, References: []string{ref}, NoData: !whole && !showsData(format)}
	reply, err := d.Control.List(ctx, r)
	if refused := api.FromError(err); whole && warden.CodeOf(refused) == warden.CodeDenied {
		r.NoData = true
		if reply, err = d.Control.List(ctx, r); err == nil {
			c.Warn("the content is left out: %s", refused)
		}
	}
	if err != nil {
		return nil, err
	}
	versions := browse.Pick(reply, (*api.Object).GetConfigVersion)
	if len(versions) != 1 {
		return nil, cli.NoObject("config", ref)
	}
	return versions[0], nil
}

// otherField matches an action that prints one field of a config other than its data.
var otherField = lazy.Regexp(`\{\{ *(json +)?\.` +
	`(ID|Version|Versions|CreatedAt|UpdatedAt|CurrentVersion|DataVersion|Spec\.(Name|Labels|Zones|Templating))(\.\w+)* *\}\}`)

// showsData reports whether a --format can show a config's data. In doubt it says yes. Pure.
func showsData(format string) bool {
	return !otherField().MatchString(format) || strings.Contains(otherField().ReplaceAllString(format, ""), "{{")
}
