package main

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/dockerview"
)

func configCommand(c *cli) *cobra.Command {
	return group("config", "Manage configs: files for tasks that are no secret", "  wardenctl config create nginx.conf ./nginx.conf\n  wardenctl config ls",
		creates(c, configFiles, &cobra.Command{
			Short: "Create a config from a file or standard input",
			Long: fmt.Sprintf(`Create a config from a file, or from standard input ("-"). It has up to %s KiB of text or other data, which tasks receive unchanged.

Every deployer in its zones can read a config. Put passwords and keys into secrets.

With --template-driver golang the config is a template. For each task, the node replaces the placeholders that "service create --help" lists, and also
{{env "NAME"}}, {{secret "TARGET"}} and {{config "TARGET"}}, which insert an environment variable, a secret or a config of the service. The node keeps the result like a secret.

With --zone only nodes in these zones can receive the config. Without it, nodes in any zone can.`, "1,000"),
			Example: `  wardenctl config create nginx.conf ./nginx.conf
  sed s/PORT/8080/ app.template | wardenctl config create --label team=web app.conf -
  echo 'password={{secret "db-password"}}' | wardenctl config create --template-driver golang db.conf -`,
		}),
		rotates(c, configFiles, &cobra.Command{
			Short: "Give a config new content",
			Long: fmt.Sprintf(`Give a config new content from a file, or from standard input ("-"). The content becomes a new version, which is the current one.

Services that follow the config replace their tasks, each by its own update settings; with on-change=signal:HUP or on-change=none in --config, running tasks get
the new value in place instead. Services that pin a version (--config NAME@3) keep
it. A config keeps %d versions; after that, each new version removes the oldest one that nothing uses. `+
				`"config rm NAME@3" removes a version sooner.`, warden.SecretVersionsMax),
			Example: "  wardenctl config rotate nginx.conf ./nginx.conf",
		}),
		lists(c, configFiles, "  wardenctl config ls\n  wardenctl config ls --filter label=team=web -q"),
		configInspectCommand(c),
		removes(c, configFiles, "  wardenctl config rm nginx.conf\n  wardenctl config rm nginx.conf@2"))
}

func configInspectCommand(c *cli) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:   "inspect CONFIG[@VERSION]...",
		Short: "Show configs and their content",
		Long: `Show one or more configs as JSON: the content of the current version, or of the one that you name, in base64; their versions; and the services and
the number of tasks that use each version. --pretty shows the content as text.`,
		Example: `  wardenctl config inspect --pretty nginx.conf
  wardenctl config inspect --format '{{.Spec.Data}}' nginx.conf@2 | base64 -d >nginx.conf`,
		Args:              takes(1, -1),
		ValidArgsFunction: names(c, api.Kind_KIND_CONFIG),
	}
	one := func(ctx context.Context, d *daemon, ref string) (*api.Secret, *api.SecretVersion, []*api.SecretUse, error) {
		if err := configFiles.known(ctx, d, "inspect"); err != nil {
			return nil, nil, nil, err
		}
		version, err := configVersion(c, ctx, d, ref, format)
		if err != nil {
			return nil, nil, nil, err
		}
		reply, err := d.list(ctx, api.Kind_KIND_CONFIG, false, version.GetSecretId())
		if err != nil {
			return nil, nil, nil, err
		}
		configs := pick(reply, (*api.Object).GetConfig)
		if len(configs) != 1 {
			return nil, nil, nil, noObject("config", ref)
		}
		return configs[0], version, reply.GetUses(), nil
	}
	asJSON := c.reading(inspecting(c, &format, func(ctx context.Context, d *daemon, ref string) (dockerview.Object, error) {
		config, version, uses, err := one(ctx, d, ref)
		if err != nil {
			return nil, err
		}
		return dockerview.Config(config, version, uses), nil
	}))
	asText := c.reading(func(ctx context.Context, d *daemon, args []string) error {
		return c.each(args, func(ref string) (string, error) {
			config, version, _, err := one(ctx, d, ref)
			if err != nil {
				return "", err
			}
			return strings.TrimSuffix(prettyConfig(config, version), "\n"), nil
		})
	})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if format == prettyFormat {
			return asText(cmd, args)
		}
		return asJSON(cmd, args)
	}
	formatFlag(cmd, &format)
	prettyFlag(cmd, &format, "show the content as text")
	return cmd
}

// prettyConfig formats a config, including its content if the content is text. Pure.
func prettyConfig(s *api.Secret, v *api.SecretVersion) string {
	var b strings.Builder
	line := func(key, value string) { fmt.Fprintf(&b, "%-12s %s\n", key+":", clean(value)) }
	line("ID", s.GetId())
	line("Name", s.GetName())
	line("Version", fmt.Sprint(v.GetVersion()))
	line("Labels", labelText(s.GetLabels()))
	line("Zones", strings.Join(s.GetZones(), ","))
	if driver := s.GetTemplateDriver(); driver != "" {
		line("Templating", driver)
	}
	line("Created at", dockerview.Stamp(s.GetMeta().GetCreatedNs()))
	line("Updated at", dockerview.Stamp(v.GetMeta().GetCreatedNs()))
	if len(v.GetData()) == 0 {
		line("Data", fmt.Sprintf("%d bytes that you may not read", v.GetSizeBytes()))
		return b.String()
	}
	if !utf8.Valid(v.GetData()) || bytes.ContainsRune(v.GetData(), 0) {
		line("Data", fmt.Sprintf("%d bytes that are not UTF-8 text; `wardenctl config inspect --format '{{.Spec.Data}}' %s@%d | base64 -d` writes them", len(v.GetData()), s.GetName(), v.GetVersion()))
		return b.String()
	}
	fmt.Fprintf(&b, "Data:\n%s", cleanLines(string(v.GetData())))
	return b.String()
}
