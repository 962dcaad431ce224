package main

import (
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"warden"
)

// stateDirFlag adds the daemon's flag --state-dir, with its variable WARDEN_STATE_DIR, to another
// command. The function read returns the directory as an absolute path.
func stateDirFlag(cmd *cobra.Command, usage string) (read func() (string, error)) {
	var dir string
	cmd.Flags().StringVar(&dir, "state-dir", warden.DefaultStateDir, usage)
	return func() (string, error) {
		if v, ok := os.LookupEnv("WARDEN_STATE_DIR"); ok && !cmd.Flags().Changed("state-dir") {
			dir = v
		}
		abs, err := filepath.Abs(dir)
		return abs, warden.Recode(warden.CodeUsage, "reading --state-dir", err)
	}
}

// onStateDir completes a command that has no arguments and works on this node's state directory.
func onStateDir(cmd *cobra.Command, run func(cmd *cobra.Command, dir string) error) *cobra.Command {
	stateDir := stateDirFlag(cmd, "directory for the keys and the state of this node")
	cmd.Args = cobra.NoArgs
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		dir, err := stateDir()
		if err != nil {
			return err
		}
		return run(cmd, dir)
	}
	return cmd
}
