package audit

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"warden"
	"warden/api"
	"warden/audit"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/remote"
)

const (
	// followSilence is how long a followed export waits for a piece before it connects again. An
	// idle manager sends an empty piece every 5 seconds.
	followSilence = 20 * time.Second
	// The pause before another attempt grows from followPauseMin to followPauseMax.
	followPauseMin = 250 * time.Millisecond
	followPauseMax = 4 * time.Second
)

func exportCommand(c *cli.Run) *cobra.Command {
	request := &api.ExportAuditRequest{}
	cmd := &cobra.Command{
		Use:   "export",
		Short: "Print the audit log as JSON lines, with signed checkpoints",
		Long: `Print the audit log as JSON lines. Each line is a record or a signed checkpoint. "wardenctl audit verify FILE"
checks the output on any machine. The export itself gets a record.

With --follow, the command goes on with new records. If the manager is lost, it connects again and continues with the next record.
Without --follow, --timeout bounds each wait for the manager, not the whole export.`,
		Example: "  wardenctl audit export > audit.jsonl\n  wardenctl audit export --follow --from 1201 >> audit.jsonl",
		Args:    opt.Takes(0, 0),
		RunE: func(cmd *cobra.Command, args []string) error {
			if request.Follow {
				return c.Streaming(func(ctx context.Context, d *cli.Daemon, _ []string) error {
					return followAudit(ctx, c, d, request.From)
				})(cmd, args)
			}
			return c.Reading(func(ctx context.Context, d *cli.Daemon, _ []string) error {
				return exportAudit(ctx, d, request, c.Timeout, func(piece []byte) error {
					_, err := c.Stdout.Write(piece)
					return ui.WriteFailed(err)
				})
			})(cmd, args)
		},
	}
	cmd.Flags().Uint64Var(&request.From, "from", 0, "begin with the record that has this `NUMBER` (default: the oldest record that is kept)")
	cmd.Flags().BoolVarP(&request.Follow, "follow", "f", false, "go on with new records until interrupted")
	return cmd
}

// exportAudit passes the pieces of an export to take. patience bounds each wait for a piece, unless
// it is 0. The time that take needs does not count.
func exportAudit(ctx context.Context, d *cli.Daemon, r *api.ExportAuditRequest, patience time.Duration, take func([]byte) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silent := d.Silence(patience)
	var stream grpc.ServerStreamingClient[api.AuditLines]
	receive := func() (_ *api.AuditLines, err error) {
		if patience > 0 {
			defer time.AfterFunc(patience, func() { cancel(silent) }).Stop()
		}
		if stream == nil {
			if stream, err = d.Control.ExportAudit(ctx, r); err != nil {
				return nil, err
			}
		}
		return stream.Recv()
	}
	for {
		piece, err := receive()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil && context.Cause(ctx) == silent:
			return silent
		case err == nil && len(piece.Data) > 0:
			err = take(piece.Data)
		}
		if err != nil {
			return err
		}
	}
}

// followAudit prints the log until ctx ends. Once the export has begun, it survives the loss of the
// connection: it appends a new export that begins with the next record.
func followAudit(ctx context.Context, c *cli.Run, d *cli.Daemon, from uint64) error {
	var last *audit.Checkpoint // the last line that was printed
	var pause time.Duration    // 0 while the export runs
	attempt := func(d *cli.Daemon) error {
		return d.Explain(ctx, exportAudit(ctx, d, &api.ExportAuditRequest{From: from, Follow: true}, followSilence, func(piece []byte) error {
			lines := bytes.TrimSuffix(piece, []byte("\n"))
			now, err := audit.ParseCheckpoint(lines[bytes.LastIndexByte(lines, '\n')+1:])
			if err != nil {
				return warden.Recode(warden.CodeCorrupt, "reading the export from "+d.To.Name, err)
			}
			if last != nil && now.Serial == 0 {
				if err := continuesExport(last, now); err != nil {
					return err
				}
				if now.Key.String() != last.Key.String() {
					c.Warn("the cluster has a new audit key, %s; auditors need it to verify the records from %d on", now.Key.Name(), from)
				}
			}
			last, from, pause = now, now.Size+1, 0
			_, err = c.Stdout.Write(piece)
			return ui.WriteFailed(err)
		}))
	}
	if c.Host == "" { // A later `context use` must not change where the export continues.
		c.Context = cmp.Or(d.Context, remote.Default)
	}
	err := attempt(d)
	for last != nil && ctx.Err() == nil &&
		(err == nil || api.Transient(err) || warden.CodeOf(err) == warden.CodeLocked || warden.CodeOf(err) == warden.CodeLimited) {
		if pause == 0 {
			c.Warn("the export was interrupted (%v); trying again from record %d", err, from)
		}
		if pause = min(max(2*pause, followPauseMin), followPauseMax); !warden.Sleep(ctx, pause) {
			break
		}
		// A new connection, because the old one may lead to a manager that hangs.
		if d, err = c.Connect(); err != nil {
			return err
		}
		err = attempt(d)
		d.Close()
	}
	return err
}

// continuesExport checks that the export that begins with start has the same history as the export
// that ended with last. Errors: CodeCorrupt. Pure.
func continuesExport(last, start *audit.Checkpoint) error {
	op := fmt.Sprintf("continuing the export after record %d", last.Size)
	switch {
	case start.Key.Cluster() != last.Key.Cluster():
		return warden.Hint(warden.Errorf(warden.CodeCorrupt, op, "the manager now belongs to another cluster"),
			"export its log into a new file")
	case start.Size == last.Size && start.Root == last.Root:
		return nil
	case start.Key.Epoch() > last.Key.Epoch():
		return warden.Hint(warden.Errorf(warden.CodeCorrupt, op, "the cluster was recovered and has lost records that were already exported"),
			"keep the export, which is the only copy of these records, and export into a new file")
	}
	return warden.Hint(warden.Errorf(warden.CodeCorrupt, op, "the manager's log differs from the records that were already exported"),
		"keep the export as evidence, and compare the managers with `wardenctl audit verify`")
}
