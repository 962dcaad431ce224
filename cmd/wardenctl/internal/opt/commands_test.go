package opt

import (
	"errors"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestARefusedFlagDoesNotRepeatALongValue(t *testing.T) {
	cmd := &cobra.Command{Use: "update"}
	cmd.Flags().Var(&EachOf{Kind: "line", Take: func(string) error { return errors.New("line 7 is wrong") }}, "add", "")
	err := FlagError(cmd, cmd.ParseFlags([]string{"--add", strings.Repeat("10.1.2.3\n", 1000)}))
	if text := err.Error(); len(text) > 200 || !strings.Contains(text, "--add") || !strings.Contains(text, "line 7 is wrong") {
		t.Errorf("FlagError() = %s, want a short text with the flag and the cause", text)
	}
}
