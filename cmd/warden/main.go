// Command warden is the daemon of a node. `wardenctl swarm init` or `wardenctl swarm join` makes it
// a manager, a worker or both.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"warden"
	"warden/executor/docker"
	"warden/executor/process"
	"warden/identity/workloadapi"
	"warden/image"
	"warden/internal/helptext"
	"warden/internal/invisible"
	"warden/internal/manpage"
	"warden/internal/releases"
	"warden/internal/typedflag"
	"warden/network/plane"
	"warden/readapi"
)

// version is set by the build.
var version = "dev"

// nameFlags lists the flags that take a name, a word or an address, and never a path or other data.
var nameFlags = []string{"advertise", "advertise-addr", "crl", "docker-listen", "executor", "generic-resource", "hostname", "listen",
	"log-format", "log-level", "metrics", "registry-mirror"}

func main() {
	if process.Main(os.Args) || image.Main(os.Args) || docker.Main(os.Args) || plane.Main(os.Args) ||
		workloadapi.Main(os.Args) || readapi.Main(os.Args) {
		return
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// run is the whole program. It returns the exit code: 0 for success, 1 for a failure, 2 for wrong
// usage, and 3 for a refusal.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	// Keep secrets in memory from leaking: print no traceback on a crash, write no core dump, and
	// let no debugger attach.
	debug.SetTraceback("none")
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0)
	_ = unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{Cur: 0, Max: 0})
	root := newRoot(args, stdout, stderr)
	err := root.ExecuteContext(ctx)
	if err == nil {
		return 0
	}
	if code, ok := errors.AsType[exitCode](err); ok {
		return int(code)
	}
	code := warden.CodeOf(err)
	if code == warden.CodeInternal && (strings.HasPrefix(err.Error(), "unknown command") || strings.Contains(err.Error(), "arg(s)")) {
		code = warden.CodeUsage
	}
	fmt.Fprintf(stderr, "warden: error: %s [%s]\n", invisible.Explain(err.Error()), code)
	if h := warden.HintOf(err); h != "" {
		fmt.Fprintf(stderr, "warden: hint: %s\n", h)
	}
	switch {
	case code == warden.CodeUsage:
		return 2
	case code.Refusal():
		return 3
	}
	return 1
}

// newRoot returns the tree of commands, ready to run args.
func newRoot(args []string, stdout, stderr io.Writer) *cobra.Command {
	root := &cobra.Command{
		Use:           "warden",
		Short:         "Security-first PKI and secrets orchestrator: the daemon",
		Example:       "  warden setup --first manager\n  warden run\n  warden dev --managers 3 --workers 2",
		Version:       version + " release " + releases.Number,
		SilenceUsage:  true,
		SilenceErrors: true,
		Args:          cobra.NoArgs,
		RunE:          func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	root.SetVersionTemplate("{{.Name}} {{.Version}}\n")
	root.SetOut(stdout)
	root.SetErr(stderr)
	root.SetArgs(args)
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error {
		return warden.Recode(warden.CodeUsage, "", typedflag.Plain(err))
	})
	root.PersistentPreRun = func(cmd *cobra.Command, _ []string) { warnOfEmpty(cmd, args) }
	root.AddCommand(runCommand(), devCommand(), devChildCommand(), backupCommand(), recoverCommand(), restoreCommand(), disconnectCommand(),
		setupCommand(), convertCommand(), stopTasksCommand(), forgetEngineCommand(), releasePortCommand(), tpmKeyCommand(),
		manpage.Command("warden", version), &cobra.Command{
			Use: "version", Short: "Print the version", Example: "  warden version", Args: cobra.NoArgs,
			Run: func(cmd *cobra.Command, _ []string) {
				fmt.Fprintln(cmd.OutOrStdout(), root.Name(), root.Version)
			},
		})
	typedflag.Adopt(root, func(text string) { fmt.Fprintf(stderr, "warden: warning: %s\n", text) }, nameFlags...)
	helptext.Install(root, groupsOfHelp, stdout)
	root.InitDefaultCompletionCmd()
	if completion, _, err := root.Find([]string{"completion"}); err == nil {
		completion.Example = "  source <(warden completion bash)"
	}
	return root
}
