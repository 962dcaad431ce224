package main

import (
	"errors"
	"path/filepath"

	"github.com/spf13/cobra"

	"warden/executor/docker"
	"warden/executor/process"
)

func stopTasksCommand() *cobra.Command {
	return onStateDir(&cobra.Command{
		Use:   "stop-tasks",
		Short: "Stop all tasks of this host before it shuts down",
		Long: `Send every task of this host its stop signal, and kill the tasks that outlast their grace period. The command returns when all have ended.
Their services replace them, whatever their exit code is. A running daemon starts new tasks, so stop it first.

With systemd, warden-tasks.service runs this command at each shutdown. With another init system, run it after the daemon has stopped, and before
the Docker Engine and the network stop.`,
		Example: "  warden stop-tasks",
	}, func(cmd *cobra.Command, dir string) error {
		if isRootless(dir) {
			return nil
		}
		containers := make(chan error)
		// ends with the containers
		go func() { containers <- docker.Interrupt(cmd.Context(), filepath.Join(dir, "tasks", dockerDir)) }()
		err := process.Interrupt(cmd.Context(), filepath.Join(dir, "tasks"))
		return errors.Join(err, <-containers)
	})
}
