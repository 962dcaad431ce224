// Command wardenctl is the operator's command line. It turns arguments into calls on the Unix
// socket of a Warden daemon, or on the managers of a context. It prints the replies as Docker-like
// tables, templates and JSON.
//
// The daemon decides about names, limits, permissions and placement. The checks here only make a
// mistyped command fail sooner. The only state of wardenctl is its contexts (package remote). It
// reads the variables WARDEN_HOST, WARDEN_CONTEXT and WARDEN_CONFIG, and those that --env names.
//
// wardenctl never takes a secret from an environment variable, and never echoes or prints one,
// except for a newly created join token, invitation or unlock key, and an exported context. It
// escapes control characters in text from nodes before the text reaches a table. Inspect shows only
// the fields that a view names. wardenctl trusts the daemon that it calls, and the files that it is
// told to read.
//
// Scripts rely on the commands, flags, output fields and exit codes, so these must keep working.
// They are modelled on the docker command line.
package main

import (
	"context"
	"errors"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/internal/manpage"
	"warden/remote"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// cli is what the commands of one run share: where they read and write, and how they reach the
// daemon.
type cli struct {
	console
	unguarded bool // managers may know the secrets of this run: see keepSecrets
	host      string
	context   string
	timeout   time.Duration
	requestID string // of this run: see changeID
	noHelp    error  // the error if --help was given for an unknown command
	signing   signing
	// An exported context may be a pipe, so signerPaths and connect share one reading of it. unused
	// is the same client until connect takes it.
	opened, unused *remote.Client
}

// run executes one command line and returns the exit code: 0 done, 1 failed, 2 usage, 3 refused.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	c := &cli{console: console{stdin: stdin, stdout: &checkedWriter{w: stdout}, stderr: stderr}}
	root := newRoot(c)
	root.SetArgs(contextBeforeStack(args))
	root.SetIn(stdin)
	root.SetOut(c.stdout)
	root.SetErr(stderr)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		err = c.noHelp
	}
	if err == nil && c.stdout.err != nil && !isClosedPipe(c.stdout.err) {
		err = warden.Errorf(warden.CodeInternal, "writing the output", "%w", c.stdout.err)
	}
	return report(stderr, cmd, err)
}

// newRoot returns the whole tree of commands.
func newRoot(c *cli) *cobra.Command {
	root := &cobra.Command{
		Use:   "wardenctl",
		Short: "Operate a Warden cluster",
		Long: `Operate a Warden cluster through the Unix socket of one of its daemons, or from your own machine after "wardenctl login".

Exit codes: 0 done, 1 failed, 2 usage, 3 refused.`,
		Example: `  wardenctl swarm init --autolock
  wardenctl swarm join-token worker
  wardenctl secret create db-password ./password.txt
  wardenctl service create --name db --secret db-password host redis-server
  wardenctl status`,
		SilenceUsage:               true,
		SilenceErrors:              true,
		SuggestionsMinimumDistance: 2,
	}
	asGroup(root)
	root.SetUsageTemplate(strings.ReplaceAll(root.UsageTemplate(), "{{if .Runnable}}", "{{if and .Runnable (not .HasAvailableSubCommands)}}"))
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		// If the command is unknown, report the command instead of its flag.
		if words := cmd.Flags().Args(); cmd.HasSubCommands() && len(words) > 0 {
			return cmd.Args(cmd, words)
		}
		if refused, ok := errors.AsType[refusal](err); ok {
			return refused.explain()
		}
		return usage(cmd, "%w", plainNumber(err))
	})
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		// --help for an unknown command is an error.
		if words := cmd.Flags().Args(); cmd.HasSubCommands() && len(words) > 0 {
			c.noHelp = cmd.Args(cmd, words)
			return
		}
		help(cmd, args)
	})
	root.PersistentFlags().StringVarP(&c.host, "host", "H", "", "`ADDRESS` of the daemon's socket, unix:///path or ssh://[USER@]HOST[:PORT][/path] (default WARDEN_HOST or unix://"+warden.DefaultSocket+")")
	root.PersistentFlags().StringVarP(&c.context, "context", "c", "", "`NAME` of the context to use, or the path of an exported one (default WARDEN_CONTEXT or the current context)")
	root.RegisterFlagCompletionFunc("context", contextNames(-1, remote.Default))
	root.PersistentFlags().DurationVar(&c.timeout, "timeout", time.Minute, "stop waiting after this time, 0 for never; events and logs --follow end only if it is given")
	root.PersistentFlags().StringVar(&c.requestID, "request-id", "", "repeat a command safely: with the same `ID`, a change is made only once (default: a random ID for each run)")
	c.signing.addFlags(root)
	root.AddCommand(swarmCommand(c), nodeCommand(c), serviceCommand(c), stackCommand(c), secretCommand(c), configCommand(c), volumeCommand(c), registryCommand(c), imageCommand(c), networkCommand(c), zoneCommand(c), taskCommand(c),
		loginCommand(c), whoamiCommand(c), contextCommand(c), dockerCommand(c), operatorCommand(c), auditCommand(c), backupCommand(c), identityCommand(c), eventsCommand(c), statusCommand(c), dashboardCommand(c), versionCommand(c), dialStdioCommand(c), manpage.Command("wardenctl", version))
	addDockerFlags(root)
	keepToHosts(c, root)
	completes(c, root)
	wrapLong(root)
	root.SetHelpCommand(helpCommand())
	root.InitDefaultCompletionCmd()
	if completion, _, err := root.Find([]string{"completion"}); err == nil {
		asGroup(completion)
		completion.Example = "  source <(wardenctl completion bash)"
	}
	return root
}
