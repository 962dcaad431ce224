package main

import (
	"log/slog"

	"github.com/spf13/cobra"

	"warden/network/plane"
)

func disconnectCommand() *cobra.Command {
	return onStateDir(&cobra.Command{
		Use:   "disconnect",
		Short: "Remove Warden's network from this host: devices, routes and firewall rules",
		Long: `Remove Warden's devices, routes and firewall rules from this host, and end the processes that manage them.

When the daemon stops, they stay, so that running tasks stay connected. Run this command after you have stopped the daemon for good. If the daemon
starts again, it restores them. A node that leaves its cluster removes them by itself.`,
		Example: "  systemctl stop warden\n  warden disconnect",
	}, func(cmd *cobra.Command, dir string) error {
		if isRootless(dir) {
			return nil
		}
		return plane.Disconnect(cmd.Context(), plane.Config{StateDir: dir, Version: version, Logger: slog.New(slog.DiscardHandler)})
	})
}
