package nodes

import (
	"bytes"
	"context"
	"io"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/api"
	"warden/clusterhealth"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/ui"
)

// A report collects the output of "node rm" for managers and compromised nodes. In a pipe, it
// prints the output directly. At a terminal, it saves the output for "node report", and prints a
// summary.
type report struct {
	*ui.Console // takes the text
	summary

	c     *cli.Run
	cmd   *cobra.Command
	kept  *bytes.Buffer // the text so far; nil in a pipe
	began time.Time
	// asked is true once the command has asked for a value.
	asked bool
}

func newReport(c *cli.Run, cmd *cobra.Command, compromised bool) *report {
	r := &report{Console: &c.Console, c: c, cmd: cmd, began: time.Now(), summary: summary{compromised: compromised}}
	if ui.TerminalOf(c.Stdout.W) != nil {
		r.kept = &bytes.Buffer{}
		r.Console = &ui.Console{Stdout: &ui.CheckedWriter{W: r.kept}, Stderr: r.kept}
	}
	return r
}

// removed reports the removal of the node that the user has called ref.
func (r *report) removed(ref string, reply *api.RemoveNodeReply, rotates bool) error {
	out := &r.c.Console // The removal of an ordinary worker prints only a few lines.
	if r.compromised || reply.GetAllSecrets() {
		out = r.Console
		r.nodes = append(r.nodes, reply)
		r.warnings = append(r.warnings, reply.GetWarnings()...)
	}
	out.Silent(reply.GetSilentManagers())
	out.WarnAll(reply.GetWarnings())
	out.Println(ref)
	return WriteRemoval(out.Stdout, reply, r.compromised, rotates)
}

// counted reports the number of managers that the removals have left.
func (r *report) counted(count managerCount) {
	r.evenManagers = count.warning != ""
	if r.evenManagers {
		r.Warn("%s", count.warning)
	}
}

// listSecrets reads the secrets that the nodes had, and the jobs that make secrets.
func (r *report) listSecrets() error {
	secrets, err := allSecrets(r.c, r.cmd)
	if err == nil {
		r.makers, err = allMakers(r.c, r.cmd)
	}
	if err == nil {
		r.seen, r.listed = clusterhealth.SeenBy(r.nodes, secrets), true
	}
	return err
}

// printUsable prints what a thief can still use.
func (r *report) printUsable() {
	if err := r.c.With(func(ctx context.Context, d *cli.Daemon, _ []string) error {
		status, err := d.Control.Status(ctx, &api.StatusRequest{})
		ui.WriteLines(r.Stdout, "\nA thief can still use:", status.GetStolen())
		return err
	})(r.cmd, nil); err != nil {
		r.Warn("run `wardenctl status` to see what a thief can still use: %v", err)
	}
}

// save stores the text so far, followed by the errors in left. It returns their exit code.
func (r *report) save(left error) (exit int, err error) {
	text := bytes.NewBuffer(bytes.Clone(r.kept.Bytes()))
	exit = ui.Report(text, r.cmd, left)
	saved := savedReport{Time: r.began, Text: text.String()}
	for _, n := range r.nodes {
		saved.IDs, saved.Hostnames = append(saved.IDs, n.GetId()), append(saved.Hostnames, n.GetHostname())
	}
	return exit, saved.save()
}

// end finishes the report, and returns left, which has the errors of the rotation. After a summary,
// it returns one short error instead, with the same exit code.
func (r *report) end(left error) error {
	if r.kept == nil {
		return left
	}
	if len(r.nodes) == 0 {
		io.Copy(r.c.Stderr, r.kept) // at most a warning
		return left
	}
	exit, err := r.save(left)
	if err != nil {
		io.Copy(r.c.Stdout, r.kept)
		r.c.Note("this is the full report, because it could not be saved: %v", err)
		return left
	}
	r.failures = unexpected(left)
	r.c.Printf("%s", r.screen(ui.Columns(r.c.Stdout.W)))
	if left == nil {
		return nil
	}
	code := warden.CodeDenied
	if exit == ui.ExitFailed && len(r.failures) > 0 {
		code = warden.CodeOf(r.failures[0])
	}
	return ui.WithExit(warden.Errorf(code, "", "the removal has succeeded, but work is left"), exit)
}

// unexpected returns the errors in left, except those which only say that a secret keeps its value.
func unexpected(left error) (failures []error) {
	all, isSeveral := left.(ui.Several)
	if !isSeveral && left != nil {
		all = ui.Several{left}
	}
	for _, err := range all {
		if warden.CodeOf(err) != warden.CodeDenied {
			failures = append(failures, err)
		}
	}
	return failures
}
