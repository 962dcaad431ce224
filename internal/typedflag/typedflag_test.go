package typedflag

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"pgregory.net/rapid"
)

func command() *cobra.Command {
	cmd := &cobra.Command{Use: "x"}
	f := cmd.Flags()
	f.Int("int", 0, "")
	f.Uint16("short", 3, "")
	f.Uint64("long", 0, "")
	f.Bool("bool", false, "")
	f.Duration("duration", 0, "")
	f.StringSlice("zone", nil, "a `ZONE`")
	f.String("env", "", "a `KEY=VALUE`")
	f.String("key", "", "a `FILE`")
	return cmd
}

func TestFlagsKeepTheirMeaningAndHelp(t *testing.T) {
	old, cmd := command(), command()
	Adopt(cmd, func(string) {})
	// pflag adds [=true|false] only to its own switches. Warden's help never shows it.
	want := strings.Replace(old.UsageString(), "[=true|false]", "", 1)
	if got := cmd.UsageString(); !slices.Equal(strings.Fields(got), strings.Fields(want)) {
		t.Errorf("the help is\n%s\nwant\n%s", got, want)
	}
	texts := rapid.StringMatching(`[+-]?(0[xob]?)?\d{1,20}(_\d|e|\.\dh|ms)?|T|false`)
	for seed := range 3000 {
		text := texts.Example(seed)
		for _, name := range []string{"int", "short", "long", "bool", "duration"} {
			got, want := cmd.Flag(name).Value, old.Flag(name).Value
			if err := got.Set(text); want.Set(text) == nil && (err != nil || got.String() != want.String()) {
				t.Fatalf("--%s %s = %s, %v, want %s", name, text, got, err, want)
			} else if err != nil && strings.Contains(err.Error(), ": ") {
				t.Fatalf("--%s %s = %v, want no words of a library", name, text, err)
			}
		}
	}
}

func TestOnlyNamesAreTrimmed(t *testing.T) {
	cmd := command()
	Adopt(cmd, nil)
	for name, want := range map[string]string{"zone": "[a]", "env": "a\u200b\r", "key": "a\u200b\r"} {
		if err := cmd.Flags().Set(name, "a\u200b\r"); err != nil || cmd.Flag(name).Value.String() != want {
			t.Errorf("--%s = %q, %v, want %q", name, cmd.Flag(name).Value, err, want)
		}
	}
	for use, want := range map[string][]string{
		"rm SERVICE...": {"a", "b"}, "update [flags] SERVICE [-- COMMAND...]": {"a", "b\r"}, "install FILE...": {"a\r", "b\r"},
		"deploy -c FILE [flags] STACK": {"a", "b"}, "restore [--identity KEYFILE] [flags] VOLUME FILE|-": {"a", "b\r"},
	} {
		args := []string{"a\r", "b\r"}
		if trimArguments(use, args); !slices.Equal(args, want) {
			t.Errorf("trimArguments(%q) gives %q, want %q", use, args, want)
		}
	}
}
