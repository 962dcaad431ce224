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
//
// This package holds only the tree of commands. Below internal, each noun has a package with its
// commands. The nouns share the core packages opt, ui and cli, and the packages await and signing.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"warden"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/stacks"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/helptext"
	"warden/internal/manpage"
	"warden/internal/releases"
	"warden/internal/typedflag"
)

func main() {
	postponeCollection()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}

// postponeCollection moves the first garbage collection from a heap of 4 MiB to one of 16 MiB. Most
// commands would otherwise collect just before they exit. Later collections come as usual.
func postponeCollection() {
	if os.Getenv("GOGC") == "" {
		usual := debug.SetGCPercent(400)
		runtime.AddCleanup(new(*byte), func(percent int) { debug.SetGCPercent(percent) }, usual)
	}
}

// run executes one command line and returns the exit code: 0 done, 1 failed, 2 usage, 3 refused.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	c := cli.New(stdin, stdout, stderr)
	root := newRoot(c, args...)
	// Only a shell needs the completions. Registering them is slow, and makes cobra keep the tree
	// in a global map, which would grow with each command in the test build.
	if slices.Contains(args, cobra.ShellCompRequestCmd) || slices.Contains(args, cobra.ShellCompNoDescRequestCmd) {
		cli.CompleteFlags(c, root)
	}
	args = stacks.ContextBeforeStack(args)
	root.SetArgs(args)
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error { return c.CheckEmpty(cmd, args) }
	root.SetIn(stdin)
	root.SetOut(c.Stdout)
	root.SetErr(stderr)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		err = c.NoHelp
	}
	if err == nil && c.Stdout.Err != nil && !ui.IsClosedPipe(c.Stdout.Err) {
		err = warden.Errorf(warden.CodeInternal, "writing the output", "%w", c.Stdout.Err)
	}
	return ui.Report(stderr, cmd, err)
}

// newRoot returns the part of the tree of commands that args need, or the whole tree without args.
func newRoot(c *cli.Run, args ...string) *cobra.Command {
	root := &cobra.Command{
		Use:   "wardenctl",
		Short: "Operate a Warden cluster",
		Long: `Operate a Warden cluster. By default, commands go to this host's daemon. After "wardenctl login",
they also work from your own machine.

Exit codes: 0 done, 1 failed, 2 usage, 3 refused.`,
		Example: `  wardenctl swarm init --autolock
  wardenctl swarm join-token worker
  wardenctl secret create db-password ./password.txt
  wardenctl service create --name app --secret db-password registry.example/app
  wardenctl status`,
		Version:                    version + " release " + releases.Number,
		SilenceUsage:               true,
		SilenceErrors:              true,
		SuggestionsMinimumDistance: 2,
	}
	opt.AsGroup(root)
	root.SetVersionTemplate("{{.Name}} {{.Version}}\n")
	root.SetFlagErrorFunc(opt.FlagError)
	c.AddFlags(root)
	addNouns(root, c, args)
	root.AddCommand(manpage.Command("wardenctl", version))
	addDockerFlags(root)
	c.KeepToHosts(root)
	helptext.Install(root, groupsOfHelp, c.Stdout.W)
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		// --help for an unknown command is an error.
		if words := cmd.Flags().Args(); cmd.HasSubCommands() && len(words) > 0 {
			c.NoHelp = cmd.Args(cmd, words)
			return
		}
		help(cmd, args)
	})
	root.InitDefaultCompletionCmd()
	if completion, _, err := root.Find([]string{"completion"}); err == nil {
		opt.AsGroup(completion)
		completion.Example = "  source <(wardenctl completion bash)"
	}
	typedflag.Adopt(root, func(text string) { c.Warn("%s", text) })
	return root
}
