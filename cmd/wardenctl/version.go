package main

import (
	"cmp"
	"context"
	"runtime"

	"github.com/spf13/cobra"

	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/dockerview"
	"warden/internal/releases"
)

// version is set by the linker: -X main.version=1.2.3.
var version = "dev"

func versionCommand(c *cli.Run) *cobra.Command {
	var format string
	cmd := &cobra.Command{
		Use:     "version",
		Short:   "Show the versions of wardenctl and of the daemon",
		Example: "  wardenctl version\n  wardenctl version --format '{{.Server.Version}}'",
		Args:    opt.Takes(0, 0),
		RunE: c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
			client := dockerview.Object{{"Version", version}, {"GoVersion", runtime.Version()}, {"Os", runtime.GOOS},
				{"Arch", runtime.GOARCH}, {"Release", releases.Number}}
			var server dockerview.Object
			d.AnyRelease = true
			info, err := d.Info(ctx)
			d.AnyRelease = false // The renewal of a context's key may follow.
			if err == nil {
				server = dockerview.Object{{"Version", info.GetVersion()}, {"Executor", info.GetExecutor()},
					{"Release", releases.Of(info.GetApplyVersion())}}
			}
			if format != "" {
				return cmp.Or(ui.WriteObjects(c.Stdout, []dockerview.Object{{{"Client", client}, {"Server", server}}}, format), err)
			}
			c.Printf("Client:\n Version:    %s\n Go version: %s\n OS/Arch:    %s/%s\n Release:    %s\n",
				version, runtime.Version(), runtime.GOOS, runtime.GOARCH, releases.Number)
			if err == nil {
				c.Printf("\nServer:\n Version:    %s\n Executor:   %s\n Release:    %s\n",
					ui.Clean(info.GetVersion()), ui.Clean(info.GetExecutor()), releases.Of(info.GetApplyVersion()))
			}
			return err
		}),
	}
	ui.FormatFlag(cmd, &format)
	return cmd
}
