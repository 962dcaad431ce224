package main

import (
	"cmp"
	"fmt"
	"log/slog"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warden/internal/emptyflag"
)

// effectOfEmpty says what an empty value does to some flags. None is refused, because a daemon that
// has run with such a value must start again after an upgrade.
var effectOfEmpty = map[string]string{
	"state-dir":       "the working directory holds the node's keys and state",
	"backup-dir":      "this manager writes no backups",
	"metrics":         "no metrics are served",
	"crl":             "no revocation lists are served",
	"unlock-program":  "this manager does not unlock itself",
	"join-token-file": "this node does not join by itself",
	"seal":            "a sealed worker stays sealed, and any other node does not use its TPM",
	"tpm2-device":     "it names no TPM",
}

// warnOfEmpty warns of each empty flag among args, and of each empty variable that cmd reads in
// place of a flag.
func warnOfEmpty(cmd *cobra.Command, args []string) {
	isJSON := false
	if format := cmd.Flags().Lookup("log-format"); format != nil {
		_, value, _ := variableOf(format)
		isJSON = format.Value.String() == "json" || !format.Changed && value == "json"
	}
	warn := func(source, flag string) {
		text := source + " is empty, so " + cmp.Or(effectOfEmpty[flag], "it sets nothing")
		if isJSON {
			slog.New(slog.NewJSONHandler(cmd.ErrOrStderr(), nil)).Warn(text)
		} else {
			fmt.Fprintln(cmd.ErrOrStderr(), "warden: warning:", text)
		}
	}
	for _, e := range emptyflag.Find(cmd, args) {
		warn(e.String(), e.Flag)
	}
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		name, value, set := variableOf(f)
		if set && !f.Changed && strings.TrimSpace(value) == "" && (cmd.Name() == "run" || f.Name == "state-dir") {
			warn(name, f.Name)
		}
	})
}
