package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

func TestFlagsOfTheSchedule(t *testing.T) {
	for args, want := range map[string]string{
		"--backup-dir /state-backups":                       "{/state-backups 1h0m0s 48}",
		"--backup-dir /b --backup-every 1m --backup-keep 1": "{/b 1m0s 1}",
		"--backup-dir /b --backup-every 59s":                "shorter than",
		"--backup-dir /b --backup-keep 0":                   "at least 1",
		"--backup-dir /state/b":                             "in the state directory",
		"--backup-keep 3":                                   "need --backup-dir",
	} {
		var o scheduleOptions
		flags := pflag.NewFlagSet("run", pflag.ContinueOnError)
		o.add(flags)
		if err := flags.Parse(strings.Fields(args)); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(o.plan(flags, "/state")); !strings.Contains(got, want) {
			t.Errorf("plan(%s) = %s, want %q", args, got, want)
		}
	}
}
