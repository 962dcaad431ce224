// Package cli is what every command runs on. A Run holds the global flags and the streams of one
// command line. A Daemon is its connection to a socket, an SSH host or the managers of a context.
//
// A command gets its Daemon from Run.With, Run.Reading or Run.Streaming. These apply --timeout,
// give each change a request ID, explain errors, and refuse any call that would show the managers
// a secret of a guarded zone. A Daemon also refuses a daemon from before the last release.
package cli

import (
	"io"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden"
	"warden/cmd/wardenctl/internal/ui"
	"warden/remote"
)

// Run is what the commands of one command line share: where they read and write, and how they
// reach the daemon.
type Run struct {
	ui.Console
	Unguarded bool // managers may know the secrets of this run: see keepSecrets
	Host      string
	Context   string
	Timeout   time.Duration
	RequestID string // of this run: see changeID
	NoHelp    error  // the error if --help was given for an unknown command
	Signing   Signing
	forHost   bool // the command is one of hostCommands, for which a login does not help
	// An exported context may come from a pipe, which can be read only once. SignerPaths and
	// Connect therefore share one client, which is kept in opened. If SignerPaths opens the client,
	// the field unused also holds it until Connect takes it.
	opened, unused *remote.Client
	warnedOfTarget bool // see warnOfEmptyTarget

	timeoutFlag *pflag.Flag
	// computeFailed is true if the last Compute failed or was interrupted. Compute changes nothing
	// in the cluster, so such an interrupt needs no warning about a half-done call.
	computeFailed bool
}

// New returns a run on these streams.
func New(stdin io.Reader, stdout, stderr io.Writer) *Run {
	return &Run{Console: ui.Console{Stdin: stdin, Stdout: &ui.CheckedWriter{W: stdout}, Stderr: stderr}}
}

// AddFlags declares the flags that every command has.
func (c *Run) AddFlags(root *cobra.Command) {
	flags := root.PersistentFlags()
	flags.StringVarP(&c.Host, "host", "H", "",
		"`ADDRESS` of the daemon's socket, unix:///path or ssh://[USER@]HOST[:PORT][/path] (default WARDEN_HOST or unix://"+
			warden.DefaultSocket+")")
	flags.StringVarP(&c.Context, "context", "c", "",
		"`NAME` of the context to use, or the path of an exported one (default WARDEN_CONTEXT or the current context)")
	flags.DurationVar(&c.Timeout, "timeout", time.Minute,
		"stop waiting after this time, 0 for never; events and logs --follow end only if it is given")
	c.timeoutFlag = flags.Lookup("timeout")
	flags.StringVar(&c.RequestID, "request-id", "",
		"repeat a command safely: with the same `ID`, a change is made only once (default: a random ID for each run)")
	flags.StringVar(&c.Signing.Dir, "guard-dir", "",
		"`FOLDER` with the charters of guarded zones (default WARDEN_GUARD_DIR or the context's setting)")
	flags.StringVar(&c.Signing.KeyPath, "sign-key", "",
		"`FILE` with the SSH key that signs for guarded zones (default WARDEN_SIGN_KEY, the context's setting, or ssh-agent)")
}
