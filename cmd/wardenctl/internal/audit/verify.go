package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"

	"github.com/spf13/cobra"

	"warden"
	"warden/audit"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
)

func verifyCommand(c *cli.Run) *cobra.Command {
	var keys []string
	var accept, strict bool
	cmd := &cobra.Command{
		Use:   "verify [FILE --key KEY]",
		Short: "Verify the audit log on all managers, or an exported file",
		Long: `Without FILE, verify the cluster's log. The command computes the tree from the records, has every manager check its
own copy, and compares the trees. It keeps the newest checkpoint on this machine, and the next run demands that the log still
begins with those records. --timeout bounds each wait for the manager, not the whole verification.

With FILE, verify the output of "wardenctl audit export". This needs no daemon. "-" is standard input.

The exit code is 0 only if everything was verified. Without FILE, the command warns if managers may have pruned records earlier
than the retention allows. With FILE, the command does not check for early pruning, but warns if the file ends with a key that was
replaced. With --strict, the command fails instead of warning.`,
		Example: `  wardenctl audit verify
  wardenctl audit verify audit.jsonl --key audit.key
  zcat audit.jsonl.gz | wardenctl audit verify - --key audit.key`,
		Args: opt.Takes(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) == 0 && len(keys) > 0:
				return opt.Usage(cmd, "--key needs a FILE to verify, or - for standard input")
			case len(args) == 0:
				return c.Reading(func(ctx context.Context, d *cli.Daemon, _ []string) error {
					return verifyCluster(ctx, c, d, accept, strict)
				})(cmd, args)
			case accept:
				return opt.Usage(cmd, "--accept applies to the cluster's log, not to a FILE")
			case len(keys) == 0:
				return warden.Hint(warden.Errorf(warden.CodeUsage, "", "verifying a file needs --key"),
					"get the key from the cluster with `wardenctl audit key`. The key inside the file proves nothing, "+
						"because a forger would put their own there")
			}
			trusted, err := readAuditKeys(keys)
			if err != nil {
				return err
			}
			return verifyExport(cmd.Context(), c, args[0], trusted, strict)
		},
	}
	cmd.Flags().StringArrayVar(&keys, "key", nil, "trust this `KEY`, or the keys in this file (repeatable, oldest first)")
	cmd.Flags().BoolVar(&accept, "accept", false, "keep the new checkpoint although the log does not extend the one that was kept")
	cmd.Flags().BoolVar(&strict, "strict", false, "fail on any warning, such as that of records that were pruned too early")
	return cmd
}

// doubt prints a warning about a log that has verified. With strict, it returns an error instead.
func doubt(c *cli.Run, strict bool, why, advice string) error {
	if strict {
		return warden.Hint(warden.Errorf(warden.CodeCorrupt, "verifying the audit log with --strict", "%s", why), advice)
	}
	c.Warn("%s. %s", why, ui.Title(advice))
	return nil
}

// exportHints says what to do about a fault of an export.
var exportHints = map[audit.Fault]string{
	audit.Reformatted: "verify the output of `wardenctl audit export` as it was written, before a tool parsed it",
	audit.Untrusted: "if a manager was removed or the cluster recovered, `wardenctl audit key --all` lists this key. If it does not, " +
		"the file is forged or from another cluster",
	audit.Recovered: "keep both exports, and verify each in a file of its own",
	audit.Forked:    "keep the file as evidence, and check the cluster with `wardenctl audit verify`",
}

// verifyExport verifies the file at path, or standard input if path is "-".
func verifyExport(ctx context.Context, c *cli.Run, path string, keys []audit.Key, strict bool) error {
	op := "verifying " + path
	if path == "-" {
		op = "verifying standard input"
	}
	rank := func(key audit.Key) int {
		return slices.IndexFunc(keys, func(k audit.Key) bool { return k.String() == key.String() })
	}
	var result audit.Result
	done := make(chan error, 1)
	go func() { // A read can block for ever, so after an interrupt this ends with the process.
		var err error
		result, err = verifyPath(path, c.Stdin, audit.Options{Trust: func(k audit.Key) bool { return rank(k) >= 0 }})
		done <- err
	}()
	var err error
	select {
	case err = <-done:
	case <-ctx.Done():
		return warden.Errorf(warden.CodeUnavailable, op, "interrupted")
	}
	if p, ok := errors.AsType[*audit.Problem](err); ok {
		hint := cmp.Or(exportHints[p.Fault], "keep the file, and compare it with a new export: `wardenctl audit export`")
		if result.Last != nil && result.First <= result.Last.Size {
			c.Printf("Only records %d to %d are verified.\n", result.First, result.Last.Size)
		}
		return warden.Hint(warden.Wrap(op, err), hint)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return warden.Recode(warden.CodeNotFound, op, err)
	case err != nil:
		return warden.Recode(warden.CodeInvalid, op, err)
	}
	writeVerified(c.Stdout, result)
	c.Println("The manager had no later record at that time. Records after that time may have been cut off.")
	if rank(result.Last.Key) < rank(keys[len(keys)-1]) {
		return doubt(c, strict, "the file ends with a key that was replaced, and a former manager knows that key",
			fmt.Sprintf("to cover the file with the newest key, append `wardenctl audit export --from %d`", result.Last.Size+1))
	}
	return nil
}

func verifyPath(path string, stdin io.Reader, o audit.Options) (audit.Result, error) {
	if path == "-" {
		return audit.Verify(stdin, o)
	}
	file, err := os.Open(path)
	if err != nil {
		return audit.Result{}, err
	}
	defer file.Close()
	return audit.Verify(file, o)
}

// writeVerified prints what a successful verification has proved.
func writeVerified(w io.Writer, r audit.Result) {
	records := fmt.Sprintf("records %d to %d", r.First, r.Last.Size)
	if r.First > r.Last.Size {
		records = fmt.Sprintf("a checkpoint for record %d, without records,", r.Last.Size)
	}
	fmt.Fprintf(w, "Verified %s of cluster %s.\nRoot:   %s\nKey:    %s\nSigned: %s\n", records, r.Last.Key.Cluster(), r.Last.Root,
		r.Last.Key.Name(), warden.FormatTime(r.Last.Time))
}
