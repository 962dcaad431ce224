package opt

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestARefusedFlagDoesNotRepeatALongValue(t *testing.T) {
	cmd := &cobra.Command{Use: "update"}
	cmd.Flags().Int("count", 0, "")
	err := FlagError(cmd, cmd.ParseFlags([]string{"--count", strings.Repeat("10.1.2.3\n", 1000)}))
	if text := err.Error(); len(text) > 300 || !strings.Contains(text, "--count") || !strings.Contains(text, "must be an integer") {
		t.Errorf("FlagError() = %s, want a short text with the flag and the cause", text)
	}
}
