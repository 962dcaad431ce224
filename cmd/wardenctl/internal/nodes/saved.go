package nodes

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"warden"
	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/opt"
	"warden/cmd/wardenctl/internal/ui"
	"warden/internal/durable"
	"warden/remote"
)

// This file keeps the full reports of "node rm" in the user's folder. The cluster could not write
// such a report again, because it forgets the node's tasks, its token and its removed secrets.

// savedReport is the content of a report's file.
type savedReport struct {
	Time           time.Time
	IDs, Hostnames []string
	Text           string
}

const (
	reportsFolder = "removals"
	// reportFileTime names a file, so that the order of the names is that of the removals.
	reportFileTime = "20060102T150405.000000000Z.json"
	reportBytesMax = 64 << 20
)

func reportCommand(c *cli.Run) *cobra.Command {
	return &cobra.Command{
		Use:   "report [NAME-OR-ID]",
		Short: "Show the full report of a node's removal",
		Long: `Show the full report of a node's removal, or of the last removal.

At a terminal, "node rm" prints a summary for a manager or a compromised node, and saves the full report in your folder for
settings. This command shows that report as it was written, and calls no daemon. The report has no secret values. "status" shows
what is still left to do, on any machine.`,
		Example: "  wardenctl node report\n  wardenctl node report worker-2",
		Args:    opt.Takes(0, 1), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(_ *cobra.Command, args []string) error {
			saved, err := findReport(strings.Join(args, ""))
			if err != nil {
				return err
			}
			c.Printf("Report of %s\n", warden.FormatTime(saved.Time))
			for line := range strings.Lines(saved.Text) {
				c.Println(ui.Clean(strings.TrimSuffix(line, "\n")))
			}
			return nil
		},
	}
}

// save writes the report, and replaces an earlier state of the same report.
func (s savedReport) save() error {
	folder := remote.UserFolder()
	if folder == "" {
		return warden.Errorf(warden.CodeNotFound, "", "neither HOME nor WARDEN_CONFIG is set")
	}
	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	dir := folder.Locate(reportsFolder)
	if err := durable.MkdirPrivate(dir); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, s.Time.UTC().Format(reportFileTime)), data, 0o600)
}

// isAbout reports whether ref is the name or the start of the ID of one of the report's nodes.
func (s savedReport) isAbout(ref string) bool {
	hasID := slices.ContainsFunc(s.IDs, func(id string) bool { return len(ref) >= warden.IDPrefixMin && strings.HasPrefix(id, ref) })
	return hasID || slices.ContainsFunc(s.Hostnames, func(name string) bool { return strings.EqualFold(name, ref) })
}

// findReport returns the newest report about the node, or about any node if ref is empty. Errors:
// CodeNotFound, CodeInvalid.
func findReport(ref string) (savedReport, error) {
	const op = "reading the report"
	folder := remote.UserFolder()
	dir := folder.Locate(reportsFolder)
	var files []fs.DirEntry
	var err error
	if folder != "" {
		files, err = os.ReadDir(dir)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return savedReport{}, durable.InputError(op, err)
	}
	for _, file := range slices.Backward(files) {
		data, err := ui.ReadFile(op, filepath.Join(dir, file.Name()), reportBytesMax)
		if err != nil {
			return savedReport{}, err
		}
		var saved savedReport
		if json.Unmarshal(data, &saved) == nil && (ref == "" || saved.isAbout(ref)) {
			return saved, nil
		}
	}
	return savedReport{}, warden.Hint(warden.Errorf(warden.CodeNotFound, op, "this user has no such report on this machine"),
		"run the command where `wardenctl node rm` ran at a terminal. `wardenctl status` shows what a thief can still use")
}
