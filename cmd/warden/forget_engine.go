package main

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"warden"
	"warden/daemon"
	"warden/executor/docker"
)

func forgetEngineCommand() *cobra.Command {
	return onStateDir(&cobra.Command{
		Use:   "forget-engine",
		Short: "Tell this node that its Docker Engine is gone for good",
		Long: `A node remembers that it has a Docker Engine, and runs no image from a registry while the engine is down. Run this command after you have
removed the engine, with the daemon stopped. The node then pulls images and runs them without an engine. Volumes stay.

An image that was built on this host is gone with the engine. A service that names it gets the registry's image of the same name, if there is one.`,
		Example: "  systemctl stop warden\n  warden forget-engine\n  systemctl start warden",
	}, func(cmd *cobra.Command, dir string) error {
		if _, err := os.Stat(engineSocket()); err == nil {
			return warden.Hint(warden.Errorf(warden.CodeInUse, "forgetting the Docker Engine", "its socket %s still exists", engineSocket()),
				"remove the engine and its socket first. To keep the engine and run tasks without it, start the daemon with --executor process")
		}
		if err := checkOwner(dir); err != nil {
			return err
		}
		if err := daemon.WhileStopped(dir, func() error { return docker.Forget(filepath.Join(dir, "tasks", dockerDir)) }); err != nil {
			return err
		}
		fmt.Fprintln(cmd.OutOrStdout(), "This node has no Docker Engine. Start the daemon again.")
		return nil
	})
}
