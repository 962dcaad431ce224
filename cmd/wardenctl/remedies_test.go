package main

import (
	"cmp"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"warden/cmd/wardenctl/internal/cli"
	"warden/cmd/wardenctl/internal/clitest"
	"warden/internal/clients/finding"
)

// TestRemediesParse runs each remedy of a finding through the tree of commands, with all checks of
// flags and arguments, but without the command's action.
func TestRemediesParse(t *testing.T) {
	examples := map[string]string{"N": "3", "K": "2", "Duration": "1h", "Address": "192.0.2.1:2377", "Capability": "SYS_ADMIN",
		"Destination": "journald", "Token": clitest.Token, "Recipient": "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"}
	ofNoKind := &finding.Kind{Code: "the dashboard", Remedies: []finding.Remedy{finding.RollBack, finding.Continue}}
	for _, k := range append(finding.Kinds(), ofNoKind) {
		for _, r := range k.Remedies {
			words := strings.Fields(os.Expand(r.Command, func(name string) string { return cmp.Or(examples[name], "example") }))
			root, hasRun := newRoot(cli.New(nil, io.Discard, io.Discard)), false
			cmd, rest, err := root.Find(words[1:])
			if err != nil || words[0] != root.Name() || namesOnlyAGroup(cmd, rest) {
				t.Errorf("%s: %q names no command: %v", k.Code, r.Command, err)
				continue
			}
			cmd.RunE = func(*cobra.Command, []string) error { hasRun = true; return nil }
			root.SetArgs(words[1:])
			root.SetOut(io.Discard)
			if err := root.ExecuteContext(t.Context()); err != nil || !hasRun && !slices.Equal(rest, []string{"--help"}) {
				t.Errorf("%s: %q = %v, want it to parse", k.Code, r.Command, err)
			}
		}
	}
}

// namesOnlyAGroup reports whether cmd has subcommands, and does nothing itself with the arguments.
// A group that has flags of its own also has an action.
func namesOnlyAGroup(cmd *cobra.Command, args []string) bool {
	acts := cmd.HasAvailableLocalFlags()
	if len(args) > 0 {
		acts = strings.HasPrefix(args[0], "-")
	}
	return cmd.HasSubCommands() && !acts
}
