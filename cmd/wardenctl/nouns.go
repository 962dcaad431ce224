package main

import (
	"strings"

	"github.com/spf13/cobra"

	"warden/cmd/wardenctl/internal/access"
	"warden/cmd/wardenctl/internal/audit"
	"warden/cmd/wardenctl/internal/backup"
	"warden/cmd/wardenctl/internal/ca"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/cluster"
	"warden/cmd/wardenctl/internal/docker"
	"warden/cmd/wardenctl/internal/networks"
	"warden/cmd/wardenctl/internal/nodes"
	"warden/cmd/wardenctl/internal/secrets"
	"warden/cmd/wardenctl/internal/services"
	"warden/cmd/wardenctl/internal/stacks"
	"warden/cmd/wardenctl/internal/tasks"
	"warden/cmd/wardenctl/internal/volumes"
	"warden/cmd/wardenctl/internal/zones"
)

// nouns builds the top-level commands by name. None of them may need another part of the tree,
// because a command line gets only the one that it names.
var nouns = map[string]func(*cli.Run) *cobra.Command{
	"audit":      audit.Command,
	"backup":     backup.Command,
	"config":     secrets.ConfigCommand,
	"context":    access.ContextCommand,
	"dashboard":  docker.DashboardCommand,
	"dial-stdio": cli.DialStdioCommand,
	"docker":     func(c *cli.Run) *cobra.Command { return docker.Command(c, version) },
	"events":     cluster.EventsCommand,
	"identity":   ca.IdentityCommand,
	"image":      services.ImageCommand,
	"login":      access.LoginCommand,
	"network":    networks.Command,
	"node":       nodes.Command,
	"oidc":       access.OIDCCommand,
	"operator":   access.OperatorCommand,
	"registry":   secrets.RegistryCommand,
	"seal":       cluster.SealCommand,
	"secret":     secrets.Command,
	"service":    services.Command,
	"stack":      stacks.Command,
	"status":     cluster.StatusCommand,
	"swarm":      cluster.Command,
	"task":       tasks.Command,
	"version":    versionCommand,
	"volume":     volumes.Command,
	"whoami":     access.WhoamiCommand,
	"zone":       zones.Command,
}

// addNouns adds the noun that args name, or all nouns if they name none. Building all of them
// takes longer than most calls to a daemon.
func addNouns(root *cobra.Command, c *cli.Run, args []string) {
	if build := nouns[firstWord(args)]; build != nil {
		root.AddCommand(build(c))
		return
	}
	for _, build := range nouns {
		root.AddCommand(build(c))
	}
}

// firstWord returns the first argument after the global flags, which all take a value. Pure.
func firstWord(args []string) string {
	for i := 0; i < len(args) && args[i] != "--"; i++ {
		switch word := args[i]; {
		case !strings.HasPrefix(word, "-"):
			return word
		case !strings.Contains(word, "=") && (len(word) == 2 || strings.HasPrefix(word, "--")):
			i++
		}
	}
	return ""
}
